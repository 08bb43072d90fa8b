//! Uses every public item of releases 0.4.0 and 0.5.0. Compiling this file is the test.

/// Stands for an argument whose type is inferred.
fn any<T>() -> T {
    unreachable!()
}

include!("items/flow_cdc.in");
include!("items/flow_connect.in");
include!("items/flow_connector_api.in");
include!("items/flow_database.in");
include!("items/flow_dataflow.in");
include!("items/flow_engine.in");
include!("items/flow_expr.in");
include!("items/flow_files.in");
include!("items/flow_format.in");
include!("items/flow_generators.in");
include!("items/flow_guest.in");
include!("items/flow_iceberg.in");
include!("items/flow_kafka.in");
include!("items/flow_model.in");
include!("items/flow_plan.in");
include!("items/flow_query.in");
include!("items/flow_runtime.in");
include!("items/flow_search.in");
include!("items/flow_services.in");
include!("items/flow_sql.in");
include!("items/flow_state.in");
include!("items/flow_transforms.in");
include!("items/flow_udf.in");
include!("items/flow_worker.in");
include!("items/flow_yaml.in");
include!("items/thalweg_api.in");
include!("items/thalweg_cli.in");
include!("items/thalweg_client.in");
include!("items/thalweg_cluster.in");
include!("items/thalweg_compat.in");
include!("items/thalweg_consensus.in");
include!("items/thalweg_coordinator.in");
include!("items/thalweg_credentials.in");
include!("items/thalweg_fuzz.in");
include!("items/thalweg_kerberos.in");
include!("items/thalweg_link.in");
include!("items/thalweg_log.in");
include!("items/thalweg_metadata.in");
include!("items/thalweg_model.in");
include!("items/thalweg_planner.in");
include!("items/thalweg_registry.in");
include!("items/thalweg_replica.in");
include!("items/thalweg_sim.in");
include!("items/thalweg_smartmodule_host.in");
include!("items/thalweg_testkit.in");
include!("items/thalweg_tiering.in");
include!("items/thalweg_wire.in");
include!("items/thalweg_wire_json.in");
