//! What the registry calls for tables with the option `connector.type`.

use flow_connector_api::table::{
    Capabilities, ConsoleAccess, Context, Output, Sink, Source, TableConnector,
};
use flow_engine::LookupTable;
use flow_model::{Changelog, Options};
use flow_plan::{Lookup, Plan, Position, Table};
use flow_state::cluster::ClusterConfig;
use flow_state::{Checkpoints, Result};

use super::lookup::FileLookup;
use super::scan::CsvScan;
use super::sink::{CsvSink, check_parallelism, check_sink};
use super::{LegacyCsv, is_legacy_csv, share_files};
use crate::filesystem::UPDATE_ADVICE;

/// Reads, writes and looks up one CSV file.
pub struct LegacyCsvConnector;

impl TableConnector for LegacyCsvConnector {
    fn names(&self) -> &'static [&'static str] {
        &[]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Stored,
            has_lookups: true,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, table: &Table) -> Result<Changelog, String> {
        LegacyCsv::parse(table).map(|_| Changelog::Append)
    }

    fn check_sink(&self, table: &Table) -> Result<Changelog, String> {
        check_sink(table)
    }

    fn serves(&self, options: &Options) -> bool {
        is_legacy_csv(options)
    }

    fn can_be_read_again(&self, _: &Table) -> bool {
        true
    }

    fn open_source(
        &self,
        source: &flow_plan::Source,
        _: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Box<dyn Source>> {
        Ok(Box::new(CsvScan::open(&source.table, &checkpoints)?))
    }

    fn open_sink(&self, table: &Table, _: &Context, _: &Checkpoints) -> Result<Box<dyn Sink>> {
        Ok(Box::new(CsvSink::open(table)?))
    }

    fn open_lookup(&self, lookup: &Lookup, _: &Context) -> Result<Box<dyn LookupTable>> {
        Ok(Box::new(FileLookup::open(lookup)?))
    }

    fn guarantee(&self, _: &Table, _: &ClusterConfig) -> Result<&'static str, String> {
        Ok(self.guarantee_without_state())
    }

    fn guarantee_without_state(&self) -> &'static str {
        "by one run; a restart fails because the file exists"
    }

    fn advice_for_updates(&self, _: &Table) -> Option<&'static str> {
        Some(UPDATE_ADVICE)
    }

    fn misses_writes(&self, source: &Table, sink: &Table) -> bool {
        share_files(source, sink)
    }

    fn check_plan(&self, plan: &Plan) -> Result<(), (Position, String)> {
        check_parallelism(plan)
    }
}
