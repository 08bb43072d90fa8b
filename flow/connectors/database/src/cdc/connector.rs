//! What the registry calls for tables of `mysql-cdc` and `postgres-cdc`.

use flow_connector_api::table::{
    Capabilities, ConsoleAccess, Context, Output, Source, TableConnector, wait,
};
use flow_model::{Changelog, DataType, Options};
use flow_plan::{Plan, Table};
use flow_state::{Checkpoints, Result};

use super::options::CdcTable;
use super::shards::unchecked_copies;
use super::source::CdcSource;
use super::{Database, MYSQL, Metadata, POSTGRES, cdc_table};
use crate::sources::postgres::PostgresCapture;

/// Reads the rows of database tables, and then their changes.
pub struct CdcConnector;

impl TableConnector for CdcConnector {
    fn names(&self) -> &'static [&'static str] {
        &[MYSQL, POSTGRES]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Refused,
            has_lookups: false,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, table: &Table) -> Result<Changelog, String> {
        Ok(CdcTable::parse(table, Database::of(&table.options))?.changelog)
    }

    fn check_sink(&self, _: &Table) -> Result<Changelog, String> {
        Err(
            "the connectors 'mysql-cdc' and 'postgres-cdc' cannot be written; use 'jdbc'"
                .to_owned(),
        )
    }

    fn location(&self, options: &Options) -> String {
        // The host is left out, because it changes in a failover.
        let keys = ["database-name", "schema-name", "table-name"];
        let names: Vec<_> = keys.iter().filter_map(|key| options.get(key)).collect();
        format!(
            "{} '{}'",
            options.get("connector").unwrap_or_default(),
            names.join(".")
        )
    }

    fn can_be_read_again(&self, table: &Table) -> bool {
        !self.skips_snapshot(table)
    }

    fn can_go_back(&self) -> bool {
        false
    }

    fn open_source(
        &self,
        source: &flow_plan::Source,
        context: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Box<dyn Source>> {
        let database = Database::of(&source.table.options);
        let opened = CdcSource::open(source, database, context, checkpoints)?;
        Ok(Box::new(opened))
    }

    fn metadata(&self, options: &Options, key: &str, _: bool) -> Result<DataType, String> {
        Ok(Metadata::parse(key, Database::of(options))?.data_type())
    }

    fn shard_metadata(&self, table: &Table) -> Vec<&'static str> {
        cdc_table(table).map_or_else(Vec::new, |it| it.shard_metadata)
    }

    fn skips_snapshot(&self, table: &Table) -> bool {
        cdc_table(table).is_some_and(|it| it.skips_snapshot())
    }

    fn warnings(&self, plan: &Plan) -> Vec<String> {
        let warning = |table: &Table| {
            format!(
                "`{}` has no snapshot, so a deletion in one shard deletes the key in the sink \
                 even if another shard has it; add the shards' names to the sink's key, or set \
                 'shard-keys' = 'distinct' if no key is in two shards",
                table.name
            )
        };
        unchecked_copies(plan).map(warning).collect()
    }

    fn leftover(&self, name: &str, job: &str) -> Option<String> {
        (name == POSTGRES).then(|| PostgresCapture::leftover(job))
    }

    fn release(&self, options: &Options, job: &str) -> Result<()> {
        Ok(wait(super::options::postgres(options)?.release(job))?)
    }
}
