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
use super::stream::{Replica, Stream, free_server_id};
use super::{MySqlStart, coverage};
use crate::capture::{
    self, Batch, Chunk, Consumer, Database, Events, Key, Names, Progress, Request, stored,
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
    pub async fn read(
        &self,
        request: &Request,
        context: &Context,
        positions: &Positions,
        consumer: &dyn Consumer,
    ) -> Result<()> {
        if capture::is_finished(request, positions) {
            return consumer.take(Batch::last()).await;
        }
        let reading = Box::pin(async {
            let mut database = self.open(request, context, positions).await?;
            capture::read(&mut database, request, context, positions, consumer).await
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
    ) -> Result<MySql<'a>> {
        let (mut session, mut replication) = (
            Session::open(&self.server).await?,
            Session::open(&self.server).await?,
        );
        session.check_settings()?;
        if session.identity() != replication.identity() {
            return Err(Error::Unavailable(format!(
                "{} leads to more than one server",
                self.server.address()
            )));
        }
        let has_warned = coverage::check_replication(&mut session, request, context).await?;
        coverage::check_filters(&mut session, request, context).await?;

        let mut catalog = Catalog::new(session, request, context);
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
                    .await?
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

/// The connections and the decoder through which a capture reads MySQL or MariaDB.
struct MySql<'a> {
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
        loop {
            events.notices.append(&mut decoder.catalog.notices);
            let is_reached = |mark: &mut Place| {
                decoder.is_between_transactions() && !decoder.position.place.is_before(mark)
            };
            if self.mark.take_if(is_reached).is_some() || events.is_complete() {
                break;
            }
            let Some(event) = self.stream.next(std::mem::take(&mut wait)).await? else {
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

    async fn is_visible(&mut self) -> Result<bool> {
        let Decoder {
            position, catalog, ..
        } = &mut self.decoder;
        position.is_visible(&mut catalog.session).await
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
