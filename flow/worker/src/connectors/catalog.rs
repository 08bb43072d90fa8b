//! What the worker knows of Iceberg catalogs even if it is built without their connector.

use flow_model::Options;

/// Part of the error for an undeclared table whose catalog cannot be reached.
pub(crate) const CATALOG_UNREACHABLE: &str = "it is not declared, and its catalog does not respond";

/// Describes a table by its name in its catalog. The text is part of stored keys.
pub(crate) fn catalog_location(options: &Options) -> String {
    let keys = [
        "catalog-name",
        "base-namespace",
        "catalog-database",
        "catalog-table",
    ];
    let parts = Vec::from_iter(keys.iter().filter_map(|key| options.get(key)));
    format!("Iceberg table '{}'", parts.join("."))
}
