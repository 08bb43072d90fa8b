//! What the registry calls for tables of Elasticsearch and OpenSearch.

use flow_connector_api::table::{
    Capabilities, ConsoleAccess, Context, Output, Sink, TableConnector,
};
use flow_model::{Changelog, Options};
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use flow_state::{Checkpoints, Result};

use super::SearchTable;
use super::sink::SearchSink;

/// Writes rows as documents of an index.
pub struct SearchConnector;

impl TableConnector for SearchConnector {
    fn names(&self) -> &'static [&'static str] {
        &[
            "elasticsearch-7",
            "elasticsearch-8",
            "opensearch",
            "opensearch-2",
        ]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Stored,
            has_lookups: false,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, _: &Table) -> Result<Changelog, String> {
        Err("Elasticsearch and OpenSearch tables can only be written".to_owned())
    }

    fn check_sink(&self, table: &Table) -> Result<Changelog, String> {
        Ok(SearchTable::parse(table)?.changelog())
    }

    fn open_sink(
        &self,
        table: &Table,
        context: &Context,
        _: &Checkpoints,
    ) -> Result<Box<dyn Sink>> {
        Ok(Box::new(SearchSink::open(table, context)?))
    }

    fn guarantee(&self, table: &Table, _: &ClusterConfig) -> Result<&'static str, String> {
        Ok(SearchTable::parse(table)?.guarantee())
    }

    fn advice_for_updates(&self, table: &Table) -> Option<&'static str> {
        Some(match table.primary_key.is_empty() {
            true => "give it a PRIMARY KEY",
            false => "remove now() from 'index'",
        })
    }
}

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;
    use flow_model::DataType;

    use super::*;

    fn table(more: &[(&str, &str)]) -> Table {
        let columns = [("id", DataType::Int), ("name", DataType::String)];
        let options = [
            ("connector", "opensearch"),
            ("hosts", "http://search:9200"),
            ("index", "orders"),
        ];
        declare(&columns, &[&options, more].concat())
    }

    #[test]
    fn a_primary_key_makes_a_sink_take_upserts() {
        let mut table = table(&[]);
        assert_eq!(SearchConnector.check_sink(&table), Ok(Changelog::Append));
        table.primary_key = vec![0];
        table.columns[0].nullable = false;
        assert_eq!(SearchConnector.check_sink(&table), Ok(Changelog::Upsert));
    }

    #[test]
    fn wrong_options_are_refused_with_their_cause() {
        for (key, value, cause) in [
            ("username", "ann", "needs 'password'"),
            ("index", "a-{day}", "no column `day`"),
            ("sink.delivery-guarantee", "exactly-once", "PRIMARY KEY"),
        ] {
            let error = SearchConnector
                .check_sink(&table(&[(key, value)]))
                .unwrap_err();
            assert!(error.contains(cause), "{key}: {error}");
        }
    }
}
