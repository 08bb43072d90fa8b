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

impl KafkaConnector {
    /// Opens the sink of a table outside a job.
    pub fn sink(table: &Table, context: &Context) -> Result<KafkaSink> {
        KafkaSink::open(table, context)
    }
}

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

    fn ends_reads_early(&self) -> bool {
        true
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

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;

    use super::*;

    fn table(more: &[(&str, &str)]) -> Table {
        let columns = [("id", DataType::Int), ("name", DataType::String)];
        let options = [
            ("connector", "kafka"),
            ("topic", "orders"),
            ("format", "json"),
            ("properties.bootstrap.servers", "a:9092"),
        ];
        declare(&columns, &[&options, more].concat())
    }

    #[test]
    fn wrong_options_are_refused_with_their_cause() {
        for (key, value, cause) in [
            ("topic", "a;b", "a single"),
            ("topic", "a b", "not a topic name"),
            ("sink.semantic", "twice", "exactly-once"),
            ("properties.partitioner.class", "X", "Java class"),
        ] {
            let error = KafkaConnector
                .check_sink(&table(&[(key, value)]))
                .unwrap_err();
            assert!(error.contains(cause), "{key}: {error}");
        }
    }

    #[test]
    fn the_format_decides_the_kinds_of_change() {
        for (format, changelog) in [
            ("json", Changelog::Append),
            ("debezium-json", Changelog::Retract),
        ] {
            let table = table(&[("format", format), ("properties.group.id", "g")]);
            assert_eq!(KafkaConnector.check_source(&table), Ok(changelog));
        }
    }

    #[test]
    fn only_the_cluster_of_the_state_is_written_exactly_once() {
        let home = crate::table::cluster_config(&table(&[]).options).unwrap();
        let guarantee = |more| KafkaConnector.guarantee(&table(more), &home).unwrap();
        assert_eq!(guarantee(&[]), "exactly once");
        assert!(guarantee(&[("properties.bootstrap.servers", "b:9092")]).starts_with("at least"));
    }
}
