//! Offers the runtime to a connector that writes a table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use flow_connect::{ErrorPolicy, iceberg};
use flow_connector_api::source::Positions;
use flow_connector_api::table::TableStatus;
use flow_connector_api::table_job::{Interruption, TableJob, Transforms};
use flow_connector_api::table_sink::{RecordFormat, StoredTable, TableSink};
use flow_connector_api::{Error, Record, Result};
use flow_kafka::client::Start;
use flow_model::Field;
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use flow_state::epoch::Epoch;
use serde_json::Value;
use thalweg_client::Client;

use super::Runtime;
use super::chain::Chain;
use super::table_rows::{has_key, hidden_key};
use crate::catalog::contents::{self, Contents};
use crate::job::Phase;

/// Returns a column under its name in Iceberg, which reserves that of a hidden key.
fn stored_field(table: &Table, at: usize) -> Field {
    let mut field = table.columns[at].field();
    if hidden_key(table).is_some_and(|it| it == field.name) {
        "_row_key".clone_into(&mut field.name);
        while table.columns.iter().any(|it| it.name == field.name) {
            field.name.push('_');
        }
    }
    field
}

/// Runs the connector, with what the stored definition of its topic adds to its section.
pub(super) async fn run(
    runtime: &mut Runtime<'_>,
    section: &TableSink,
) -> Result<Phase, Interruption> {
    let (context, mut section) = (runtime.context, section.clone());
    runtime.contents = runtime.read_contents().await?;
    section.names_start = runtime.file.meta.names_start();
    runtime.has_rows = section.format.is_debezium() || !section.key().is_empty();
    let has_rows = section.format != RecordFormat::Raw && !section.format.is_debezium();
    if runtime.holds_table() && has_rows {
        match &runtime.contents {
            Contents::Rows(table) => {
                let key = Vec::from_iter(
                    table
                        .primary_key
                        .iter()
                        .map(|at| stored_field(table, *at).name),
                );
                if section.key.is_none() && has_key(table)? {
                    section.key = Some(key.clone());
                }
                // Transforms, another key and the declared types of JSON are about the records.
                let takes_rows = runtime.file.transforms.is_empty()
                    && (section.key().is_empty() || section.key() == key)
                    && (section.format != RecordFormat::Json || section.columns.is_empty());
                let stored =
                    (0..table.columns.len()).filter(|at| table.columns[*at].metadata.is_none());
                section.stored = Some(StoredTable {
                    columns: stored.map(|at| stored_field(table, at)).collect(),
                    definition: takes_rows.then(|| (**table).clone()),
                });
            }
            _ if section.key.is_some() => {}
            Contents::Records
                if !runtime.positions.contains_key(flow_kafka::client::TOPIC_ID)
                    && contents::is_compacted(&runtime.claim.client, &context.topic).await? =>
            {
                return Err(Error::from(format!(
                    "topic '{}' is compacted, so its records replace each other; name their key's columns in `key`, \
                     or write `key: []` to keep every version",
                    context.topic
                ))
                .into());
            }
            Contents::Records => section.awaits_key = true,
            Contents::Captured { .. } => {}
        }
    }
    section.is_captured = runtime.holds_table()
        && section.format.is_debezium()
        && matches!(runtime.contents, Contents::Captured { .. });
    if runtime.can_follow && (section.stored.is_some() || section.is_captured) {
        runtime.set_following();
        runtime.check_topic().await?;
        // The writer's first commit from the new topic replaces the earlier rows.
        if runtime.is_replaced()? {
            runtime.start_over();
        }
    }
    let options = runtime.file.meta.reader_options(Start::FromBeginning(0));
    iceberg::write_topic(runtime, context, &section, options).await?;
    Ok(Phase::Stopped)
}

#[async_trait(?Send)]
impl TableJob for Runtime<'_> {
    fn client(&self) -> &Arc<Client> {
        &self.claim.client
    }

    fn cluster(&self) -> &ClusterConfig {
        &self.environment.cluster
    }

    fn memory_bytes(&self) -> usize {
        self.environment.memory.table_writer()
    }

    fn should_stop(&self) -> bool {
        self.control.should_stop()
    }

    fn positions(&self) -> &Positions {
        &self.positions
    }

    fn set_position(&mut self, name: String, value: Option<Value>) {
        Runtime::set_position(self, name, value);
    }

    async fn commit_offsets(&mut self, offsets: &BTreeMap<i32, i64>) -> flow_state::Result<()> {
        Runtime::commit_offsets(self, offsets, Epoch::default()).await
    }

    async fn check_definition(&self) -> Result<(), Interruption> {
        if matches!(self.contents, Contents::Rows(_)) && self.has_new_definition().await? {
            let cause = "the table in its topic has a new definition".to_owned();
            return Err(Error::Unavailable(cause).into());
        }
        Ok(())
    }

    fn has_transforms(&self) -> bool {
        !self.file.transforms.is_empty()
    }

    async fn load_transforms(&self, read: &Positions) -> Result<Box<dyn Transforms>> {
        Ok(Box::new(Chain::load(self, read).await?))
    }

    fn transform(
        &mut self,
        transforms: &mut dyn Transforms,
        record: &Record,
    ) -> Result<Result<Vec<Record>, String>> {
        transforms.apply(record, &mut self.graph.counter())
    }

    fn stops_at_bad_records(&self) -> bool {
        self.file.meta.error_policy() == ErrorPolicy::Stop
    }

    fn stop_at(&self, origin: &str, record: &Record, cause: &str) -> Error {
        Runtime::stop_at(self, origin, record, cause)
    }

    fn set_aside(&mut self, origin: &str, record: &Record, cause: &str) -> flow_state::Result<()> {
        Runtime::set_aside(self, origin, record, cause)
    }

    fn has_dead_letters(&self) -> bool {
        Runtime::has_dead_letters(self)
    }

    fn set_running(&self) {
        Runtime::set_running(self);
    }

    fn count_input(&mut self) {
        self.rows_in += 1;
    }

    fn count_output(&mut self, rows: u64, time: Duration) {
        self.graph.wrote(time);
        self.rows_out += rows;
    }

    fn report_table(&mut self, table: TableStatus) {
        self.report(table.lag.unwrap_or(0));
        self.control
            .status
            .send_modify(|status| status.tables = vec![table]);
    }

    fn forget_lag(&self) {
        let status = &self.control.status;
        status.send_modify(|status| status.tables.iter_mut().for_each(|it| it.lag = None));
    }
}
