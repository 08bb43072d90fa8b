//! Takes the place of the connector `iceberg` in a build without that feature.

use flow_connect::kafka::ReaderOptions;
use flow_connect::table::TableSink;
use flow_model::{Changelog, Options};
use flow_plan::Table;

use crate::Result;
use crate::connect::table_job::{Interruption, TableJob};
use crate::connectors::{Capabilities, ConsoleAccess, Output, TableConnector, catalog_location};

/// Refuses each Iceberg table with a message that names the missing feature.
pub(crate) struct IcebergConnector;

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

pub(super) fn check_catalog(_: &Options) -> Result<(), String> {
    refuse()
}

pub(crate) fn declaration(_: &Options) -> Result<Option<String>, String> {
    refuse()
}

pub(crate) fn check_section(_: &TableSink) -> Result<(), String> {
    refuse()
}

pub(crate) async fn write_topic(
    _: &mut dyn TableJob,
    _: &flow_connect::Context,
    _: &TableSink,
    _: ReaderOptions,
) -> Result<(), Interruption> {
    refuse().map_err(Interruption::Job)
}
