//! What the registry calls for tables of `kafka` and `upsert-kafka`.

use flow_connector_api::table::{
    Capabilities, ConsoleAccess, Context, Output, Sink, Source, TableConnector,
};
use flow_model::{Changelog, DataType, Options};
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use flow_state::{Checkpoints, Result};

use super::layout::metadata_type;
use super::sink::KafkaSink;
use super::source::KafkaSource;
use super::{KafkaTable, PLAIN, UPSERT};

/// Reads and writes the topics of any Kafka cluster.
pub struct KafkaConnector;

impl TableConnector for KafkaConnector {
    fn names(&self) -> &'static [&'static str] {
        &[PLAIN, UPSERT]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Stored,
            has_lookups: false,
            has_periodic_watermark: true,
            can_be_read_back: true,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Topics,
        }
    }

    fn check_source(&self, table: &Table) -> Result<Changelog, String> {
        KafkaTable::parse(table)?.check_source()
    }

    fn check_sink(&self, table: &Table) -> Result<Changelog, String> {
        KafkaTable::parse(table)?.check_sink()
    }

    fn open_source(
        &self,
        source: &flow_plan::Source,
        context: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Box<dyn Source>> {
        Ok(Box::new(KafkaSource::open(source, context, checkpoints)?))
    }

    fn open_sink(
        &self,
        table: &Table,
        context: &Context,
        _: &Checkpoints,
    ) -> Result<Box<dyn Sink>> {
        Ok(Box::new(KafkaSink::open(table, context)?))
    }

    fn guarantee(&self, table: &Table, home: &ClusterConfig) -> Result<&'static str, String> {
        Ok(KafkaTable::parse(table)?.guarantee(home))
    }

    fn metadata(&self, options: &Options, key: &str, write: bool) -> Result<DataType, String> {
        metadata_type(options, key, write)
    }

    fn misses_writes(&self, source: &Table, sink: &Table) -> bool {
        match [source, sink].map(KafkaTable::parse) {
            [Ok(source), Ok(sink)] => source.misses_writes(&sink),
            _ => false,
        }
    }
}
