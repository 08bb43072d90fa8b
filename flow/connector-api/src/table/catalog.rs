//! What the worker knows of Iceberg catalogs even if it is built without their connector.

use flow_model::Options;

/// Describes a table by its name in its catalog. The text is part of stored keys.
pub fn catalog_location(options: &Options) -> String {
    let keys = [
        "catalog-name",
        "base-namespace",
        "catalog-database",
        "catalog-table",
    ];
    let parts = Vec::from_iter(keys.iter().filter_map(|key| options.get(key)));
    format!("Iceberg table '{}'", parts.join("."))
}

/// Waits for the network in code that is not async, such as the planner. The runtime must have
/// several threads.
pub fn wait<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work))
}
