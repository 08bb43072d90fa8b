//! The thread that reads the database for a CDC table, and maintains the table's mirror.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::Thread;

use async_trait::async_trait;
use flow_connector_api::source::Positions;
use flow_connector_api::source_host::Writes;
use flow_connector_api::{Context, Result};
use flow_model::Row;
use flow_state::clock;
use tokio::sync::mpsc::Sender;

use super::options::Capture;
use super::rows::RowMaker;
use super::sent_rows::{Note, RowCodec};
use crate::capture::{
    Batch, Change, Consumer, Deletion, Layout, Mirror, Names, Origin, Policy, Request, Stage,
    tables_with_rows,
};
use crate::mirror::{self, Edit, Repair, Rows, Scan};

/// A batch whose changes have become rows, in the sizes that the engine takes.
pub(super) struct Delivery {
    pub(super) slices: Vec<Vec<Row>>,
    pub(super) batch: Batch,
    pub(super) writes: Writes,
    pub(super) is_in_snapshot: bool,
}

/// The state of the thread.
pub(super) struct Reader {
    pub(super) request: Request,
    pub(super) codec: RowCodec,
    pub(super) maker: RefCell<RowMaker>,
    pub(super) sent: RefCell<Rows>,
    pub(super) staged: RefCell<Option<Rows>>,
    /// The tables that may have stored rows.
    pub(super) shards: RefCell<BTreeSet<Names>>,
    pub(super) lag: Cell<u64>,
    /// Whether a table had yet to be read at the last [`Stage`].
    pub(super) is_in_snapshot: Cell<bool>,
    pub(super) slice_rows: usize,
    pub(super) sender: Sender<Result<Delivery>>,
    pub(super) job_thread: Thread,
}

impl Reader {
    pub(super) async fn run(
        self,
        capture: Capture,
        job: String,
        state: String,
        positions: Positions,
    ) {
        let context = Context {
            name: job.clone(),
            state,
            topic: String::new(),
            topic_id: String::new(),
            directory: Default::default(),
            secrets: Default::default(),
            continues_after_gap: false,
            logger: Box::new(move |message| {
                flow_state::log::relay(&format!("job '{job}': {message}"))
            }),
        };
        if let Err(error) = self.read(capture, &context, &positions).await {
            self.send(Err(error)).await;
        }
    }

    async fn read(&self, capture: Capture, context: &Context, positions: &Positions) -> Result<()> {
        tokio::select! {
            result = self.open_mirror(positions) => result?,
            () = self.closed() => return Ok(()),
        }
        let (request, mirror) = (
            &self.request,
            self.has_mirror().then_some(self as &dyn Mirror),
        );
        match capture {
            Capture::MySql(capture, ignored) => {
                capture
                    .read(request, context, positions, self, mirror, &ignored)
                    .await
            }
            Capture::Postgres(capture, failover) => {
                capture
                    .read(request, context, positions, self, mirror, failover)
                    .await
            }
        }
    }

    fn has_mirror(&self) -> bool {
        self.request.policy == Policy::Snapshot
    }

    /// Discards the stored rows unless they are those that the job has.
    async fn open_mirror(&self, positions: &Positions) -> Result<()> {
        self.shards
            .replace(BTreeSet::from_iter(tables_with_rows(positions)?));
        let signature: String = self.sent.borrow().note(&Names::default())?;
        if self.has_mirror() && mirror::is_stamped(positions) && signature == self.codec.signature {
            return Ok(());
        }
        let mut scan = Scan::all();
        while self.sent.borrow_mut().clear_some(&mut scan)? {
            self.deliver_part(Vec::new()).await?;
        }
        if self.has_mirror() {
            for table in tables_with_rows(positions)? {
                self.set_partial(&table, true)?;
            }
            self.sent
                .borrow_mut()
                .set_note(&Names::default(), &self.codec.signature)?;
        }
        Ok(())
    }

    fn set_partial(&self, table: &Names, is_partial: bool) -> Result<()> {
        let mut sent = self.sent.borrow_mut();
        let note = Note {
            is_partial,
            ..sent.note(table)?
        };
        sent.set_note(table, &note)
    }

    /// Converts changes, and applies them to the staged rows or else to the sent ones.
    fn apply(&self, changes: Vec<Change>, mut staged: Option<&mut Rows>) -> Result<Vec<Change>> {
        let (mut maker, mut sent) = (self.maker.borrow_mut(), self.sent.borrow_mut());
        let (mut applied, mut is_stored) = (Vec::<Change>::with_capacity(changes.len()), false);
        for mut change in changes {
            if maker.skips(&change) {
                continue;
            }
            if self.has_mirror()
                && applied
                    .last()
                    .is_none_or(|it| !Arc::ptr_eq(&it.layout, &change.layout))
            {
                let note = self.codec.check_columns(&change.layout, &mut sent)?;
                self.shards.borrow_mut().insert(change.layout.names.clone());
                is_stored = staged.is_some() || !note.is_partial;
            }
            maker.convert(&mut change)?;
            if is_stored {
                if !self.codec.can_find(&change) {
                    maker.check_complete(&change)?;
                }
                let rows = staged.as_deref_mut().unwrap_or(&mut *sent);
                applied.extend(self.codec.apply(&mut change, rows)?);
            }
            applied.push(change);
        }
        Ok(applied)
    }

    async fn repair(&self, table: &Names, mut repair: Repair, is_silent: bool) -> Result<()> {
        let layout = layout_of(table);
        loop {
            let Some(edits) = repair.step(&mut self.sent.borrow_mut())? else {
                return Ok(());
            };
            let (mut changes, origin) = (Vec::new(), Origin::Log(clock::now_ms()));
            for mut edit in edits.into_iter().filter(|_| !is_silent) {
                let moved = self.find_in_other_shard(table, &edit)?;
                let mut push = |layout, old, new| {
                    let (before, after) = (self.codec.decode(old)?, self.codec.decode(new)?);
                    changes.push(Change {
                        layout,
                        before,
                        after,
                        origin,
                    });
                    Result::<()>::Ok(())
                };
                // The repair of a row's former shard would otherwise delete it later.
                if let Some((shard, _)) = moved.as_ref().filter(|_| edit.old.is_none()) {
                    edit.old = self.sent.borrow_mut().remove(shard, &edit.key)?;
                }
                let survivor = moved.filter(|_| edit.new.is_none());
                push(Arc::clone(&layout), edit.old, edit.new)?;
                // A sink with this key has just lost the row of its new shard too.
                if let Some((shard, row)) = survivor {
                    push(layout_of(&shard), Some(row.clone()), None)?;
                    push(layout_of(&shard), None, Some(row))?;
                }
            }
            self.deliver_part(changes).await?;
        }
    }

    /// Returns the shard that an inserted row has come from or a deleted one has gone to, and the
    /// row that is stored for it.
    fn find_in_other_shard(&self, table: &Names, edit: &Edit) -> Result<Option<(Names, Vec<u8>)>> {
        if self.codec.has_global_keys && (edit.old.is_none() || edit.new.is_none()) {
            for shard in self.shards.borrow().iter().filter(|it| *it != table) {
                if let Some(row) = self.sent.borrow().get(shard, &edit.key)? {
                    return Ok(Some((shard.clone(), row)));
                }
            }
        }
        Ok(None)
    }

    /// Delivers changes that do not advance a position.
    async fn deliver_part(&self, changes: Vec<Change>) -> Result<()> {
        tokio::task::yield_now().await;
        let batch = Batch {
            changes,
            lag: self.lag.get(),
            is_behind: true,
            ..Batch::default()
        };
        self.deliver(batch).await
    }

    async fn deliver(&self, mut batch: Batch) -> Result<()> {
        let (mut slices, mut rows) = (Vec::new(), Vec::new());
        for change in std::mem::take(&mut batch.changes) {
            self.maker.borrow().push(change, &mut rows)?;
            if rows.len() >= self.slice_rows {
                slices.push(std::mem::take(&mut rows));
            }
        }
        slices.extend((!rows.is_empty()).then_some(rows));

        let writes = self.sent.borrow_mut().take_writes();
        self.send(Ok(Delivery {
            slices,
            batch,
            writes,
            is_in_snapshot: self.is_in_snapshot.get(),
        }))
        .await;
        Ok(())
    }

    async fn send(&self, delivery: Result<Delivery>) {
        // If the job has ended, the reader is about to be cancelled.
        if self.sender.send(delivery).await.is_ok() {
            self.job_thread.unpark();
        }
    }
}

/// Returns the layout of rows from the mirror, which need no conversion.
fn layout_of(table: &Names) -> Arc<Layout> {
    Arc::new(Layout {
        names: table.clone(),
        columns: Vec::new(),
        key: Vec::new(),
        zone: None,
    })
}

#[async_trait(?Send)]
impl Consumer for Reader {
    async fn take(&self, mut batch: Batch) -> Result<()> {
        self.lag.set(batch.lag);
        if self.has_mirror() {
            mirror::stamp(&mut batch.positions);
        }
        batch.changes = self.apply(batch.changes, None)?;
        self.deliver(batch).await
    }

    async fn take_at(&self, batch: Batch, stage: Stage) -> Result<()> {
        self.is_in_snapshot.set(stage.is_in_snapshot);
        self.take(batch).await
    }

    async fn closed(&self) {
        self.sender.closed().await;
    }
}

#[async_trait(?Send)]
impl Mirror for Reader {
    fn is_partial(&self, table: &Names) -> Result<bool> {
        Ok(self.sent.borrow().note::<Note>(table)?.is_partial)
    }

    fn has_rows(&self, table: &Names) -> Result<bool> {
        self.sent.borrow().has_rows(table)
    }

    fn begin(&self) -> Result<()> {
        self.staged.replace(Some(self.sent.borrow().temporary()?));
        Ok(())
    }

    fn stage(&self, changes: Vec<Change>) -> Result<()> {
        let mut staged = self.staged.borrow_mut();
        self.apply(changes, Some(staged.as_mut().expect("staging has begun")))
            .map(drop)
    }

    fn abandon(&self) {
        self.staged.take();
    }

    async fn finish(&self, table: &Names, is_baseline: bool) -> Result<()> {
        let staged = self.staged.take().expect("staging has begun");
        self.repair(table, Repair::towards(table, staged), is_baseline)
            .await?;
        self.set_partial(table, false)
    }

    async fn delete(&self, table: &Names, rows: &Deletion) -> Result<()> {
        if let Some(staged) = &mut *self.staged.borrow_mut() {
            Repair::deleting(table, rows).complete(staged)?;
        }
        self.repair(table, Repair::deleting(table, rows), false)
            .await
    }
}
