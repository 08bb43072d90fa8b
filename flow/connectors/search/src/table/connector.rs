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
