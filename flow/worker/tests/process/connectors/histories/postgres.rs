//! Two schemas of PostgreSQL, as the source of a history or as its copy.

use std::sync::Arc;

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::generate::{History, Publication};
use super::replay::{Comparison, Origin};
use crate::harness::wait_until;

pub(super) struct Schemas<'a> {
    runtime: &'a Runtime,
    url: String,
    name: String,
    client: Client,
    overlapping: Arc<Client>,
    overlap: Option<JoinHandle<()>>,
}

impl<'a> Schemas<'a> {
    pub(super) fn create(runtime: &'a Runtime, url: String, name: &str) -> Self {
        let connect = || {
            let connected = runtime.block_on(tokio_postgres::connect(&url, NoTls));
            let (client, connection) = connected.unwrap();
            runtime.spawn(connection);

            let settings = format!("SET search_path = {name}, {name}_parts");
            runtime.block_on(client.batch_execute(&settings)).unwrap();
            client
        };
        let schemas = Self {
            runtime,
            name: name.to_owned(),
            client: connect(),
            overlapping: Arc::new(connect()),
            overlap: None,
            url,
        };
        schemas
            .run("CREATE SCHEMA $name; CREATE SCHEMA $name_parts")
            .unwrap();
        schemas
    }

    /// The first column of the result.
    pub(super) fn run(&self, sql: &str) -> Result<Vec<String>, tokio_postgres::Error> {
        let sql = sql.replace("$name", &self.name);
        let messages = self.runtime.block_on(self.client.simple_query(&sql))?;
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) if !row.is_empty() => row.get(0).map(str::to_owned),
            _ => None,
        });
        Ok(rows.collect())
    }
}

impl Origin for Schemas<'_> {
    fn prepare(&self, history: &History) -> [String; 2] {
        self.run(&history.source_schema).unwrap();

        let Self { name, url, .. } = self;
        let tables = match history.publication {
            Publication::Connector => {
                format!("tables: [{name}.marks, {name}.plain, {name}.pair, {name}.parted]")
            }
            Publication::Tables | Publication::Schema => format!("publication: {name}"),
        };
        ["postgres".to_owned(), format!("url: '{url}', {tables}")]
    }

    fn attempt(&self, sql: &str) {
        let script = match sql.starts_with("VACUUM") {
            true => sql.to_owned(),
            false => format!("BEGIN; {sql}; COMMIT"),
        };
        if let Err(error) = self.run(&script) {
            let state = error.as_db_error().unwrap().code().code();
            assert_ne!(state, "42601", "a syntax error in {sql}");
            self.run("ROLLBACK").unwrap();
        }
    }

    fn start_overlap(&mut self, sql: &str) {
        let client = Arc::clone(&self.overlapping);
        let script = format!("BEGIN; {sql}; SELECT pg_sleep(0.3); COMMIT");
        self.overlap = Some(self.runtime.spawn(async move {
            if client.batch_execute(&script).await.is_err() {
                client.batch_execute("ROLLBACK").await.unwrap();
            }
        }));
    }

    fn finish_overlap(&mut self) {
        if let Some(overlap) = self.overlap.take() {
            self.runtime.block_on(overlap).unwrap();
        }
    }

    fn disconnect(&self) {
        self.attempt("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = 'thalweg_$name_source'");
    }

    fn comparisons(&self) -> Vec<Comparison> {
        // The connector's own publication has to include all that inherits from its tables.
        let tables = "SELECT tablename FROM pg_publication_tables WHERE pubname = '$name'
            UNION SELECT relname FROM pg_class, pg_publication WHERE pubname = 'thalweg_$name_source'
                AND relnamespace = '$name'::regnamespace AND relkind IN ('r', 'p')";
        let compare = |table: String| {
            let columns = format!(
                "SELECT CASE attname WHEN 'big' THEN 'md5(big)' ELSE attname END FROM pg_attribute
                WHERE attrelid = '{table}'::regclass AND attnum > 0 AND NOT attisdropped"
            );
            let columns = self.run(&columns).unwrap().join(", ");
            let only = if table == "parted" { "" } else { "ONLY" };
            let query = format!("SELECT ROW({columns})::text FROM {only} {table} ORDER BY 1");
            let expected = self.run(&query).unwrap();
            Comparison { query, expected }
        };
        self.run(tables).unwrap().into_iter().map(compare).collect()
    }

    fn clean_up(&self) {
        let slot = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
            WHERE slot_name = 'thalweg_$name_source'";
        wait_until("the slot is dropped", || self.run(slot).is_ok());
        let drop = "DROP PUBLICATION IF EXISTS $name, thalweg_$name_source; DROP SCHEMA $name, $name_parts CASCADE";
        self.run(drop).unwrap();
    }
}
