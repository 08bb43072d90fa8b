//! MySQL and MariaDB for the reader of chunks and changes.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::source::{Positions, position};
use flow_connector_api::{Context, Error, Result};
use tokio::time::Instant;

use super::catalog::Catalog;
use super::decoder::Decoder;
use super::position::{End, Place, Position};
use super::session::Session;
use super::snapshot::{self, Placeholders};
use super::stream::{Replica, Stream, find_gap, free_server_id};
use super::{IgnoredTables, MySqlStart, coverage};
use crate::capture::{
    self, Batch, Chunk, Consumer, Database, Events, Key, Mirror, Names, Pages, Progress, Request,
    stored,
};
use crate::mysql::Server;

const POSITION: &str = "binlog";
const LAG_INTERVAL: Duration = Duration::from_secs(2);

/// Reads tables of MySQL or MariaDB.
pub struct MySqlCapture {
    /// The server.
    pub server: Server,
    /// The ids of which the reader takes one as a replica; none to derive it from the job.
    pub server_ids: Option<RangeInclusive<u32>>,
    /// Where to start without stored positions.
    pub start: MySqlStart,
}

impl MySqlCapture {
    /// Sends what follows `positions`, until the request's extent ends or the consumer closes.
    pub(crate) async fn read(
        &self,
        request: &Request,
        context: &Context,
        positions: &Positions,
        consumer: &dyn Consumer,
        mirror: Option<&dyn Mirror>,
        ignored: &IgnoredTables,
    ) -> Result<()> {
        if capture::is_finished(request, positions) {
            return consumer.take(Batch::last()).await;
        }
        let reading = Box::pin(async {
            let mut progress = Progress::new(request, context, positions, mirror)?;
            let (none, mut positions) = (Positions::new(), positions);
            if let Some(stored) = mirror.and(position(positions, POSITION)?)
                && let Some(cause) = find_gap(&self.server, stored, context).await?
            {
                progress.on_lost_log(positions, &cause);
                positions = &none;
            }
            let mut database = self
                .open(request, context, positions, mirror, ignored)
                .await?;
            capture::read(&mut database, progress, consumer).await
        });
        tokio::select! {
            result = reading => result,
            () = consumer.closed() => Ok(()),
        }
    }

    async fn open<'a>(
        &self,
        request: &'a Request,
        context: &'a Context,
        positions: &Positions,
        mirror: Option<&'a dyn Mirror>,
        ignored: &'a IgnoredTables,
    ) -> Result<MySql<'a>> {
        let (mut session, mut replication) = (
            Session::open(&self.server).await?,
            Session::open(&self.server).await?,
        );
        session.check_settings()?;
        check_same_server(&self.server, [&session, &replication])?;
        let has_warned = coverage::check_replication(&mut session, request, context).await?;
        coverage::check_filters(&mut session, request, context).await?;

        let mut catalog = Catalog::new(session, request, context, mirror, ignored);
        let stored = position::<Position>(positions, POSITION)?;
        let mut position = match &stored {
            Some(stored) => stored.clone(),
            None => {
                Position::first(&mut catalog.session, &self.server, &self.start, context).await?
            }
        };
        position.move_to(&mut catalog.session).await?;
        match &stored {
            Some(stored) => {
                catalog
                    .restore(positions, stored.server == position.server)
                    .await?;
                if request.is_for_topic() {
                    catalog.discover_added(stored.partial.is_some()).await?;
                }
            }
            None => catalog.discover(self.start == MySqlStart::Latest).await?,
        }

        let mut replica = Replica::of(context, &request.id);
        if let Some(ids) = &self.server_ids {
            match free_server_id(&mut replication, ids).await? {
                Some(id) => replica.server_id = id,
                None => context.log(format_args!(
                    "no id of `server-id` is free, so the reader takes {}",
                    replica.server_id
                )),
            }
        }
        Ok(MySql {
            server: self.server.clone(),
            frozen: None,
            stream: Stream::open(replication, &position, replica).await?,
            decoder: Decoder::new(catalog, position),
            stored,
            mark: None,
            placeholders: Vec::new(),
            lag: 0,
            lag_due: Instant::now(),
            has_warned,
        })
    }
}

fn check_same_server(server: &Server, [first, second]: [&Session; 2]) -> Result<()> {
    if first.identity() == second.identity() {
        return Ok(());
    }
    let address = server.address();
    Err(Error::Unavailable(format!(
        "{address} leads to more than one server"
    )))
}

/// The connections and the decoder through which a capture reads MySQL or MariaDB.
struct MySql<'a> {
    server: Server,
    /// The connection whose transaction sees a table without a key.
    frozen: Option<Session>,
    stream: Stream,
    decoder: Decoder<'a>,
    stored: Option<Position>,
    /// The place in the log that the reader waits for; `None` once it is reached.
    mark: Option<Place>,
    /// The key placeholders of the table that is being read, from before the last events, which may
    /// drop it.
    placeholders: Placeholders,
    lag: u64,
    lag_due: Instant,
    /// Whether the job has warned that the server does not log what it replicates.
    has_warned: bool,
}

#[async_trait(?Send)]
impl Database for MySql<'_> {
    async fn read_log(&mut self, progress: &Progress<'_>) -> Result<Events> {
        let decoder = &mut self.decoder;
        if let Some(placeholders) = progress
            .unread()
            .and_then(|it| decoder.catalog.placeholders(it))
        {
            self.placeholders.clone_from(placeholders);
        }

        let (mut events, mut wait) = (Events::default(), Events::WAIT);
        // Under a steady load, no other stretch might end between two transactions.
        let ends_with_transaction = !decoder.is_between_transactions();
        loop {
            events.notices.append(&mut decoder.catalog.notices);
            let is_reached = |mark: &mut Place| {
                decoder.is_between_transactions() && !decoder.position.place.is_before(mark)
            };
            if self.mark.take_if(is_reached).is_some()
                || events.is_complete()
                || (ends_with_transaction && decoder.is_between_transactions())
            {
                break;
            }
            let next = self.stream.next(std::mem::take(&mut wait)).await;
            if let Some(cause) = decoder.catalog.mirror.and(self.stream.refusal.take()) {
                // The next start finds out whether the log is lost.
                return Err(Error::Unavailable(cause));
            }
            let Some(event) = next? else {
                break;
            };
            events.bytes += event.data().len();
            decoder
                .on_event(&event, progress, &mut events.changes)
                .await?;
        }

        if Instant::now() >= self.lag_due {
            let Catalog {
                session,
                request,
                context,
                ..
            } = &mut decoder.catalog;
            self.lag = decoder.position.lag(session).await?;
            // The server can become a replica at any time.
            self.has_warned =
                self.has_warned || coverage::check_replication(session, request, context).await?;
            self.lag_due = Instant::now() + LAG_INTERVAL;
        }
        Ok(events)
    }

    async fn mark(&mut self) -> Result<()> {
        self.mark = Some(End::read(&mut self.decoder.catalog.session).await?.place);
        Ok(())
    }

    fn is_before_mark(&self) -> bool {
        self.mark.is_some()
    }

    fn is_in_transaction(&self) -> bool {
        !self.decoder.is_between_transactions()
    }

    async fn is_visible(&mut self) -> Result<bool> {
        let Decoder {
            position, catalog, ..
        } = &mut self.decoder;
        position.is_visible(&mut catalog.session).await
    }

    async fn prepare(&mut self, table: &Names, is_live: bool) -> Result<bool> {
        self.decoder.forget_tables();
        let catalog = &mut self.decoder.catalog;
        let indexed = catalog.indexed(table);
        let has_key = catalog.prepare(table, is_live).await?;
        if catalog.indexed(table) != indexed {
            // The rows of prepared transactions lack the new parents.
            self.decoder.undecided = Default::default();
        }
        let projection = catalog.projection(table).await?;
        Ok(!has_key && snapshot::can_scan(&mut catalog.session, &projection).await?)
    }

    async fn freeze(&mut self, table: &Names) -> Result<Chunk> {
        let catalog = &mut self.decoder.catalog;
        let session = match &mut self.frozen {
            Some(session) => session,
            closed => closed.insert(Session::open(&self.server).await?),
        };
        check_same_server(&self.server, [&*session, &catalog.session])?;
        let layout = catalog.projection(table).await?.layout;
        session
            .value("START TRANSACTION WITH CONSISTENT SNAPSHOT", &[])
            .await?;
        Ok(Chunk::new(layout, false, 0))
    }

    async fn scan(&mut self, table: &Names, pages: &mut Pages<'_>) -> Result<()> {
        let projection = self.decoder.catalog.projection(table).await?;
        let session = self.frozen.as_mut().expect("the table is frozen");
        snapshot::scan(session, &projection, pages).await
    }

    fn thaw(&mut self) {
        self.frozen = None;
    }

    async fn select(&mut self, table: &Names, after: Option<&Key>, rows: usize) -> Result<Chunk> {
        self.decoder.forget_tables();
        self.decoder.catalog.select(table, after, rows).await
    }

    async fn compare(&mut self, _: &Names, keys: &[&Key], bound: &Key) -> Result<Vec<bool>> {
        snapshot::compare(
            &mut self.decoder.catalog.session,
            &self.placeholders,
            keys,
            bound,
        )
        .await
    }

    fn complete(&mut self, batch: &mut Batch) {
        let Decoder {
            position, catalog, ..
        } = &mut self.decoder;
        catalog.advance(&position.place);
        batch.positions.extend(catalog.take_positions());
        if self.stored.as_ref() != Some(&*position) {
            batch
                .positions
                .push((POSITION.to_owned(), Some(stored(position))));
            self.stored = Some(position.clone());
        }
        batch.lag = self.lag;
    }
}
