//! PostgreSQL for the reader of chunks and changes, which serves `postgres-cdc` tables. It shares
//! the decoder of the stream and the watch over the catalog with `postgres-source`.

mod database;
mod publication;
mod snapshot;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use flow_connector_api::source::{Positions, position, queue};
use flow_connector_api::{Context, Result, external_name};
use tokio::time::timeout;

use super::session::Session;
use super::session::failover::Failover;
use super::{NAME_BYTES_MAX, POSITION, PREFIX, Position};
use crate::capture::{self, Consumer, Mirror, Progress, Request, stable_hash};
use crate::postgres::Server;
use crate::sources::topics::Publisher;
use database::{Committed, Postgres};

/// The stored names of the slot and the publication.
const NAMES: &str = "names";
/// Starts the name of a slot and a publication that end with the server process that it names.
const TEMPORARY_PREFIX: &str = "thalweg_temporary_";
/// Two hashes, each after an underscore.
const SUFFIX_BYTES: usize = 18;
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads tables of PostgreSQL.
pub struct PostgresCapture {
    /// The database.
    pub server: Server,
    /// A part of the slot's name. A slot with just this name may be another reader's.
    pub slot: String,
    /// A publication to use if it has all the tables.
    pub publication: Option<String>,
    /// Whether the reader may create its own otherwise.
    pub creates_publication: bool,
    /// Whether no position is stored, so that the slot ends with the reader.
    pub is_temporary: bool,
}

impl PostgresCapture {
    /// Accepts a name that a slot or a publication can have.
    pub fn check_name(key: &str, name: &str) -> Result<(), String> {
        super::check_name(key, name)
    }

    /// What a job leaves in the database, and how to remove it.
    pub fn leftover(job: &str) -> String {
        format!(
            "PostgreSQL keeps any publications with the names of the job's slots, and keeps all new WAL until you run: \
             SELECT slot_name, pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name LIKE '{PREFIX}%_{:08x}'",
            job_hash(job)
        )
    }

    /// Drops the slots and the publications that a job has created.
    pub(crate) async fn release(&self, job: &str) -> Result<()> {
        let names = format!("^{PREFIX}.*_[0-9a-f]{{8}}_{:08x}$", job_hash(job));
        super::session::removal::remove(&self.server, &names, true).await
    }

    /// Sends what follows `positions`, until the request's extent ends or the consumer closes.
    /// `failover` says whether standbys copy the slot.
    pub(crate) async fn read(
        self,
        request: &Request,
        context: &Context,
        positions: &Positions,
        consumer: &dyn Consumer,
        mirror: Option<&dyn Mirror>,
        failover: Option<bool>,
    ) -> Result<()> {
        let connecting = Box::pin(async {
            let client = self.server.connect_unpooled().await?;
            let row = super::check_server(&client).await?;
            let [slot, publication] = match position(positions, NAMES)? {
                Some(names) => names,
                None => {
                    let slot = self.slot_name(request, context, row.get("process"));
                    let chosen = publication::choose(&client, request, &self).await?;
                    [slot.clone(), chosen.unwrap_or(slot)]
                }
            };
            Result::<_>::Ok((client, row, slot, publication))
        });
        let (client, row, slot, publication) = tokio::select! {
            connected = connecting => connected?,
            () = consumer.closed() => return Ok(()),
        };

        let (unused, _) = queue();
        let publisher = Publisher::plain(context, &unused);
        let session = Session {
            client,
            server: self.server,
            user: row.get("user"),
            context,
            publisher: &publisher,
            has_mirror: mirror.is_some(),
            names: [context.name.clone(), row.get("database")],
            slot,
            publication,
            tables: &[],
            exclusions: Default::default(),
            request: Some(request),
            policy: request.policy,
            failover: Failover::new(failover),
            resolves_domains_in_keys: true,
        };
        let committed = Arc::<Committed>::default();
        let reading = Box::pin(async {
            if capture::is_finished(request, positions) {
                committed.is_finished.store(true, Relaxed);
                return consumer.take(capture::Batch::last()).await;
            }
            let mut progress = Progress::new(request, context, positions, mirror)?;
            let (none, mut positions) = (Positions::new(), positions);
            if let Some(stored) = position::<Position>(positions, POSITION)?
                && let Some(cause) = session.find_gap(stored.lsn, stored.extent()).await?
            {
                progress.on_lost_log(positions, &cause);
                positions = &none;
            }
            let opening =
                Postgres::open(&session, request, positions, self.is_temporary, &committed);
            capture::read(&mut opening.await?, progress, consumer).await
        });
        let result = tokio::select! {
            result = reading => result,
            () = consumer.closed() => Ok(()),
        };

        if result.is_ok() {
            consumer.closed().await;
        }
        if (self.is_temporary || committed.is_finished.load(Relaxed))
            && !matches!(
                timeout(CLEAN_UP_TIMEOUT, clean_up(&session)).await,
                Ok(Ok(()))
            )
        {
            session.warn(format_args!(
                "could not drop the slot and the publication '{}'",
                session.slot
            ));
        }
        result
    }

    fn slot_name(&self, request: &Request, context: &Context, process: i32) -> String {
        if self.is_temporary {
            return format!("{TEMPORARY_PREFIX}{process}");
        }
        let (reader, job) = (stable_hash(&request.id), job_hash(&context.name));
        let length = NAME_BYTES_MAX - PREFIX.len() - SUFFIX_BYTES;
        format!("{PREFIX}{:.length$}_{reader:08x}_{job:08x}", self.slot)
    }
}

/// Returns the number that ends the names of a job's slots. Jobs of two pools can have one name.
fn job_hash(job: &str) -> u32 {
    stable_hash(&external_name(job))
}

async fn clean_up(session: &Session<'_>) -> Result<()> {
    // The reader may have been cancelled in a transaction.
    session.client.batch_execute("ROLLBACK").await?;
    session.await_slot().await?;
    session.drop_slot().await?;
    publication::remove(&session.client, &session.slot).await
}
