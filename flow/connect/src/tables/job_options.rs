//! What Flink's connectors take from the cluster's configuration and from the JVM. Tables get it
//! as further options once their script is planned.

use flow_connector_api::table::{CHECKPOINT_INTERVAL, MACHINE_ZONE};
use flow_files::s3::setting_name as s3_setting;
use flow_model::Options;
use flow_plan::{Operator, Plan, Settings};

use super::capabilities;

/// Adds the settings that connectors use, unless the table has its own.
pub(super) fn add_settings(options: &mut Options, settings: &Settings) {
    let own = Vec::from_iter(options.iter().filter_map(|(key, _)| s3_setting(key)));
    for (key, value) in &settings.all {
        if key == CHECKPOINT_INTERVAL || s3_setting(key).is_some_and(|it| !own.contains(&it)) {
            options.set(key, value);
        }
    }
}

/// `zone` is that of the machine on which the script was read.
pub fn add_to_tables(plan: &mut Plan, zone: &str) {
    let sources = plan.sources.iter_mut().map(|source| &mut source.table);
    let sinks = plan.sinks.iter_mut().map(|sink| &mut sink.table);
    let lookups = plan
        .nodes
        .iter_mut()
        .filter_map(|node| match &mut node.operator {
            Operator::Lookup(lookup) => Some(&mut lookup.table),
            _ => None,
        });

    for table in sources.chain(sinks).chain(lookups) {
        if !capabilities(table).is_some_and(|it| it.takes_job_settings) {
            continue;
        }
        let options = &mut table.options;
        options.set(MACHINE_ZONE, zone);
        add_settings(options, &plan.settings);
    }
}

/// The options of a table without those that [`add_to_tables`] has added, which Flink would reject.
pub fn declared(options: &Options, plan: &Plan) -> Options {
    let is_added = |key: &str| {
        let is_setting = key == CHECKPOINT_INTERVAL || s3_setting(key).is_some();
        key == MACHINE_ZONE || (is_setting && plan.settings.all.contains_key(key))
    };
    options.iter().filter(|(key, _)| !is_added(key)).collect()
}
