//! Snapshots of a simulated table that is written before and after every query.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use fastrand::Rng;
use flow_connector_api::Context;
use flow_connector_api::source::Positions;
use flow_model::Value;

use super::*;

/// A row has this many large values, and then its id.
const WIDTH: usize = 2;
const FULL_IDENTITY: &str = "set REPLICA IDENTITY FULL";
const FEWER_WRITES: &str = "a moment with fewer writes";

/// A statement. It does nothing if its row is missing or its new key is taken.
#[derive(Clone, Copy)]
enum Write {
    Insert(i64),
    /// Changes the large value with this index, if there is one.
    Update(i64, usize),
    Move(i64, i64),
    Delete(i64),
}

/// Returns the writes that precede and that follow the query with this number.
type Writer = Box<dyn FnMut(i64) -> [Vec<Write>; 2]>;

/// A table and its log. As in PostgreSQL, an update lacks the large values that it does not change.
struct Server {
    layout: Arc<Layout>,
    rows: BTreeMap<i64, Vec<Value>>,
    last_value: i64,
    padding_bytes: usize,
    log: Events,
    /// The reader's messages, whose advice the server's operator follows at once.
    messages: Rc<RefCell<String>>,
    writer: Writer,
    queries: i64,
    queries_max: i64,
}

fn image(id: i64, values: &[Value]) -> Image {
    Image {
        key: vec![KeyPart::Signed(id)],
        ..Image::new([values, &[Value::Int(id)]].concat())
    }
}

fn id(row: &Image) -> i64 {
    row.values.last().unwrap().as_int()
}

impl Server {
    fn new(ids: impl IntoIterator<Item = i64>, queries_max: i64, writer: Writer) -> Self {
        let names = ["public", "t"].map(str::to_owned);
        let mut server = Self {
            layout: Arc::new(Layout {
                names: names.clone(),
                columns: Vec::new(),
                key: Vec::new(),
                zone: None,
            }),
            rows: BTreeMap::new(),
            last_value: 0,
            padding_bytes: 0,
            log: Events::default(),
            messages: Rc::default(),
            writer,
            queries: 0,
            queries_max,
        };
        server.run(ids.into_iter().map(Write::Insert));
        server.log = Events {
            notices: vec![(names, Notice::Appeared)],
            ..Events::default()
        };
        server
    }

    fn was_told(&self, advice: &str) -> bool {
        self.messages.borrow().contains(advice)
    }

    fn run(&mut self, writes: impl IntoIterator<Item = Write>) {
        if self.was_told(FEWER_WRITES) {
            return;
        }
        for write in writes {
            match write {
                Write::Insert(id) => self.change(None, Some(id), &[0, 1]),
                Write::Update(id, at) => self.change(Some(id), Some(id), &[at]),
                Write::Move(old, new) => self.change(Some(old), Some(new), &[]),
                Write::Delete(id) => self.change(Some(id), None, &[]),
            }
        }
    }

    fn change(&mut self, old: Option<i64>, new: Option<i64>, changed: &[usize]) {
        let exists = |id: i64| self.rows.contains_key(&id);
        if !old.is_none_or(exists) || (new != old && new.is_some_and(exists)) {
            return;
        }
        let stored = old.and_then(|id| self.rows.remove(&id));
        let mut values = stored.unwrap_or(vec![Value::Null; WIDTH]);
        let mut logged = vec![Value::Null; WIDTH];
        let mut unknown = Vec::new();
        for at in 0..WIDTH {
            if changed.contains(&at) {
                self.last_value += 1;
                let padding = " ".repeat(self.padding_bytes);
                values[at] = Value::string(format!("{}{padding}", self.last_value));
            }
            match changed.contains(&at) || self.was_told(FULL_IDENTITY) {
                true => logged[at] = values[at].clone(),
                false => unknown.push(at),
            }
        }
        self.rows.extend(new.map(|id| (id, values)));
        self.log.changes.push(Change {
            layout: Arc::clone(&self.layout),
            before: old.map(|id| image(id, &[])),
            after: new.map(|id| Image {
                unknown,
                ..image(id, &logged)
            }),
            origin: Origin::Log(0),
        });
    }
}

#[async_trait(?Send)]
impl Database for Server {
    async fn read_log(&mut self, _: &Progress<'_>) -> Result<Events> {
        Ok(std::mem::take(&mut self.log))
    }

    async fn mark(&mut self) -> Result<()> {
        Ok(())
    }

    fn is_before_mark(&self) -> bool {
        false
    }

    async fn is_visible(&mut self) -> Result<bool> {
        Ok(true)
    }

    async fn prepare(&mut self, _: &Names, _: bool) -> Result<bool> {
        Ok(false)
    }

    async fn freeze(&mut self, _: &Names) -> Result<Chunk> {
        unreachable!("the table has a key")
    }

    async fn scan(&mut self, _: &Names, _: &mut Pages<'_>) -> Result<()> {
        unreachable!("the table has a key")
    }

    fn thaw(&mut self) {}

    async fn select(&mut self, _: &Names, after: Option<&Key>, rows: usize) -> Result<Chunk> {
        assert!(self.queries < self.queries_max, "the snapshot does not end");
        let [earlier, later] = (self.writer)(self.queries);
        self.queries += 1;
        self.run(earlier);
        let mut chunk = Chunk::new(Arc::clone(&self.layout), true, rows);
        let table = self.rows.iter().map(|(id, values)| image(*id, values));
        for row in table.filter(|row| Some(&row.key) > after) {
            chunk.push(row)?;
        }
        self.run(later);
        Ok(chunk)
    }

    async fn compare(&mut self, _: &Names, _: &[&Key], _: &Key) -> Result<Vec<bool>> {
        unreachable!("the key is an integer")
    }

    fn complete(&mut self, _: &mut Batch) {}
}

/// The consumer's rows. One that has moved in from above the cursor has NULL for its large values.
/// A job would leave it out until it has read the table again, or stop.
#[derive(Default)]
struct Received(RefCell<BTreeMap<i64, Image>>);

#[async_trait(?Send)]
impl Consumer for Received {
    async fn take(&self, batch: Batch) -> Result<()> {
        self.apply(batch.changes);
        Ok(())
    }
}

impl Received {
    fn apply(&self, changes: Vec<Change>) {
        let mut rows = self.0.borrow_mut();
        for change in changes {
            let old = change.before.map(|it| rows.remove(&id(&it)).unwrap());
            let Some(mut new) = change.after else {
                continue;
            };
            assert!(change.origin != Origin::Snapshot || !new.values.contains(&Value::Null));
            old.inspect(|old| new.fill_from(&old.values));
            assert!(rows.insert(id(&new), new).is_none());
        }
    }

    /// Compares the rows with the table. Returns the ids of those that lack values.
    fn compare(&self, server: &Server) -> Vec<i64> {
        let rows = self.0.borrow();
        assert!(rows.keys().eq(server.rows.keys()));
        for (id, row) in &*rows {
            for (value, expected) in row.values.iter().zip(&server.rows[id]) {
                assert!(value == expected || *value == Value::Null, "row {id}");
            }
        }
        self.incomplete()
    }

    fn incomplete(&self) -> Vec<i64> {
        let rows = self.0.borrow();
        let incomplete = rows
            .values()
            .filter(|row| row.values.contains(&Value::Null));
        incomplete.map(id).collect()
    }
}

/// A consumer that stores its rows. It fails if one lacks values while the table passes for read.
#[derive(Default)]
struct Mirrored {
    sent: Received,
    staged: Received,
}

#[async_trait(?Send)]
impl Consumer for Mirrored {
    async fn take(&self, batch: Batch) -> Result<()> {
        self.sent.take(batch).await
    }

    async fn take_at(&self, batch: Batch, stage: Stage) -> Result<()> {
        self.take(batch).await?;
        assert!(stage.is_in_snapshot || self.sent.incomplete().is_empty());
        Ok(())
    }
}

#[async_trait(?Send)]
impl Mirror for Mirrored {
    fn is_partial(&self, _: &Names) -> Result<bool> {
        Ok(false)
    }

    fn has_rows(&self, _: &Names) -> Result<bool> {
        Ok(!self.sent.0.borrow().is_empty())
    }

    fn begin(&self) -> Result<()> {
        Ok(())
    }

    fn stage(&self, changes: Vec<Change>) -> Result<()> {
        self.staged.apply(changes);
        Ok(())
    }

    fn abandon(&self) {
        self.staged.0.take();
    }

    async fn finish(&self, _: &Names, _: bool) -> Result<()> {
        self.sent.0.swap(&self.staged.0);
        Ok(())
    }

    async fn delete(&self, _: &Names, _: &Deletion) -> Result<()> {
        unreachable!("the log has each deletion")
    }
}

async fn read_table(
    server: &mut Server,
    chunk_rows: usize,
    consumer: &dyn Consumer,
    mirror: Option<&dyn Mirror>,
) {
    let request = Request {
        id: String::new(),
        tables: TableFilter::listed(vec![server.layout.names.clone()]),
        tells_apart: [true; 2],
        columns: None,
        numeric_columns: Vec::new(),
        excluded: Vec::new(),
        extent: Extent::Snapshot,
        chunk_rows,
        policy: Policy::Stop,
        truncation: Truncation::Sent,
    };
    let messages = Rc::clone(&server.messages);
    let context = Context {
        name: String::new(),
        state: String::new(),
        topic: String::new(),
        topic_id: String::new(),
        directory: Default::default(),
        secrets: Default::default(),
        continues_after_gap: false,
        logger: Box::new(move |message| messages.borrow_mut().push_str(message)),
    };
    let progress = Progress::new(&request, &context, &Positions::new(), mirror).unwrap();
    read(server, progress, consumer).await.unwrap();
}

/// Reads the table without a mirror, and [compares](Received::compare) the result.
async fn snapshot(server: &mut Server, chunk_rows: usize) -> Vec<i64> {
    let received = Received::default();
    read_table(server, chunk_rows, &received, None).await;
    received.compare(server)
}

#[tokio::test]
async fn a_snapshot_lasts_until_a_row_that_has_moved_below_the_cursor_is_whole() {
    // Each of the first two readings misses a row.
    let writer = |query| match query {
        1 => [vec![Write::Move(50, 1)], vec![]],
        4 => [vec![Write::Move(40, 2)], vec![]],
        _ => Default::default(),
    };
    let mut server = Server::new([10, 20, 30, 40, 50], 9, Box::new(writer));
    let copy = Mirrored::default();
    read_table(&mut server, 2, &copy, Some(&copy)).await;
    assert_eq!(copy.sent.compare(&server), [0; 0]);
    assert_eq!(server.queries, 9);
}

#[tokio::test]
async fn a_busy_queue_is_read_without_a_retry() {
    // Each query comes too late for a row that was updated and then deleted.
    let writer = |query| {
        let (done, next) = (100 + query, 101 + query);
        let update = Write::Update(done, 0);
        [
            vec![update, Write::Delete(done), Write::Insert(next)],
            vec![],
        ]
    };
    let mut server = Server::new([1, 2, 100], 1, Box::new(writer));
    assert_eq!(snapshot(&mut server, 10).await, [0; 0]);
}

#[tokio::test]
async fn a_row_that_passes_through_a_chunk_causes_no_retry() {
    let writer = |query| match 10 * query + 1 {
        id @ ..30 => [vec![Write::Move(99, id)], vec![Write::Move(id, 99)]],
        // The row stays in the last chunk, which therefore needs a moment without a move.
        _ => Default::default(),
    };
    let mut server = Server::new([10, 20, 30, 99], 4, Box::new(writer));
    assert_eq!(snapshot(&mut server, 2).await, [0; 0]);
}

#[tokio::test]
async fn a_key_that_never_rests_gets_advice_that_ends_the_snapshot() {
    // The row is in the first chunk, or in the second.
    let cases = [0, 256].map(|rows_before| async move {
        let writer = |query| [vec![], vec![Write::Move(1000 - query, 999 - query)]];
        let ids = (0..rows_before).chain([1000]);
        let mut server = Server::new(ids, 12, Box::new(writer));
        assert_eq!(snapshot(&mut server, Request::CHUNK_ROWS).await, [0; 0]);
        assert!(server.was_told(FULL_IDENTITY) && !server.was_told(FEWER_WRITES));
    });
    futures::future::join_all(cases).await;
}

#[tokio::test]
async fn changes_that_exceed_every_chunk_get_advice_that_ends_the_snapshot() {
    let writer = |_| [vec![Write::Insert(3)], vec![Write::Update(3, WIDTH); 100]];
    let mut server = Server::new([1, 2], 13, Box::new(writer));
    server.padding_bytes = 1 << 20;
    assert_eq!(snapshot(&mut server, 2).await, [0; 0]);
    assert!(server.was_told(FEWER_WRITES) && !server.was_told(FULL_IDENTITY));
}

#[tokio::test]
async fn random_writes_give_no_row_the_values_of_another() {
    let seeds = (0..2000).map(|seed| async move {
        let mut random = Rng::with_seed(seed);
        let chunk_rows = random.usize(1..6);
        let mut write = move || {
            let (id, other) = (random.i64(0..6), random.i64(0..6));
            match random.u8(..8) {
                0 | 1 => Write::Insert(id),
                2..=4 => Write::Update(id, random.usize(..=WIDTH)),
                5 | 6 => Write::Move(id, other),
                _ => Write::Delete(id),
            }
        };
        let writer = move |query| {
            let count = if query < 4 { 8 } else { 0 };
            [(); 2].map(|()| (0..count).map(|_| write()).collect())
        };
        snapshot(&mut Server::new(0..4, 12, Box::new(writer)), chunk_rows).await;
    });
    futures::future::join_all(seeds).await;
}
