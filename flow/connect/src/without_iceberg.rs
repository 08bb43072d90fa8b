//! Takes the place of the connector `iceberg` in a build without that feature.

use flow_connector_api::table::{
    Capabilities, ConsoleAccess, Output, TableConnector, catalog_location,
};
use flow_connector_api::table_job::{Interruption, TableJob};
use flow_connector_api::table_sink::TableSink;
use flow_kafka::client::ReaderOptions;
use flow_model::{Changelog, Options};
use flow_plan::Table;
use flow_state::Result;

/// Refuses each Iceberg table with a message that names the missing feature.
pub struct IcebergConnector;

impl TableConnector for IcebergConnector {
    fn names(&self) -> &'static [&'static str] {
        &["iceberg"]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Refused,
            has_lookups: false,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: true,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, _: &Table) -> Result<Changelog, String> {
        refuse()
    }

    fn check_sink(&self, _: &Table) -> Result<Changelog, String> {
        refuse()
    }

    fn location(&self, options: &Options) -> String {
        catalog_location(options)
    }
}

fn refuse<T, E: From<String>>() -> Result<T, E> {
    Err("this worker was built without the feature `iceberg`"
        .to_owned()
        .into())
}

/// Refuses `CREATE CATALOG`.
pub fn check_catalog(_: &Options) -> Result<(), String> {
    refuse()
}

/// Refuses to look up a stored table.
pub fn declaration(_: &Options) -> Result<Option<String>, flow_sql::LookupError> {
    refuse()
}

/// Refuses the section of an `iceberg-sink`.
pub fn check_section(_: &TableSink) -> Result<(), String> {
    refuse()
}

/// Refuses to run an `iceberg-sink`.
pub async fn write_topic(
    _: &mut dyn TableJob,
    _: &flow_connector_api::Context,
    _: &TableSink,
    _: ReaderOptions,
) -> Result<(), Interruption> {
    refuse().map_err(Interruption::Job)
}
