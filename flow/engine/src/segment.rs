//! The operators without state behind a source or a stateful operator. Any thread can take a chunk
//! of rows through all of them, and through the encoder of a sink, while it is in that thread's cache.
//!
//! Only rows go this way. Watermarks pass the same operators on the job's thread.

use std::any::Any;
use std::time::{Duration, Instant};

use flow_expr::{Context, Expr};
use flow_model::{Changelog, Row};
use flow_plan::{Node, Operator, Plan};

use crate::event::{Body, Event, Failure, events_bytes, shared_events_bytes};
use crate::operators::sink::{self, SharedTables};
use crate::operators::{Projection, stateless};
use crate::watermarks::time_and_delay;

/// So many rows stay in the processor's cache from one operator to the next.
pub const CHUNK_ROWS: usize = 128;

/// Rows in the form in which their sink takes them. Only that sink knows the type.
pub type Encoded = Box<dyn Any + Send>;

/// Encodes rows for one sink. It must not depend on the rows that it has seen before.
pub type Encoder = Box<dyn FnMut(Vec<Row>) -> Encoded + Send>;

/// What one thread needs to run segments.
pub(crate) struct Lane {
    pub(crate) context: Context,
    /// By sink.
    pub(crate) encoders: Vec<Option<Encoder>>,
    /// By node, since the engine has last taken them.
    counters: Vec<Counters>,
    /// About the memory of the rows that it has made, since this was last taken.
    made_bytes: usize,
    clock: Option<(fn() -> Instant, Instant)>,
}

/// What one thread has done in one operator.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) rows_in: u64,
    pub(crate) rows_out: u64,
    pub(crate) busy: Duration,
}

impl Lane {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            // No expression of a segment draws a random number.
            context: Context::new(plan.settings.zone, 0),
            encoders: plan.sinks.iter().map(|_| None).collect(),
            counters: vec![Counters::default(); plan.nodes.len()],
            made_bytes: 0,
            clock: None,
        }
    }

    /// Starts a task.
    pub(crate) fn begin(&mut self, now_ms: i64, clock: Option<fn() -> Instant>) {
        (self.context.now_ms, self.clock) = (now_ms, clock.map(|clock| (clock, clock())));
    }

    /// Takes the counters of all nodes, and the memory of the rows made since the last call.
    pub(crate) fn take_counts(&mut self) -> (Vec<Counters>, usize) {
        let counters = self.counters.iter_mut().map(std::mem::take).collect();
        (counters, std::mem::take(&mut self.made_bytes))
    }

    /// Counts rows for a node, and the time since the last call.
    fn count(&mut self, node: usize, rows_in: usize, rows_out: usize) {
        let counters = &mut self.counters[node];
        counters.rows_in += rows_in as u64;
        counters.rows_out += rows_out as u64;
        if let Some((clock, last)) = &mut self.clock {
            let now = clock();
            counters.busy += now - std::mem::replace(last, now);
        }
    }
}

/// What a chunk of rows gives at one end of a segment.
pub(crate) enum Outlet {
    /// For a node and its input.
    Events(usize, usize, Vec<Event>),
    /// For a sink without an encoder.
    Rows(usize, Vec<Row>),
    /// For a sink, with the number of rows.
    Encoded(usize, usize, Encoded),
}

/// A chunk of a source's rows behind its segment. Origins count from the start of the chunk.
pub(crate) struct Passed {
    pub(crate) rows: usize,
    /// The first row and each that raises the partition's watermark within the chunk, with that
    /// watermark.
    pub(crate) leaders: Vec<(usize, i64)>,
    pub(crate) outlets: Result<Vec<Outlet>, Failure>,
    /// About the memory of the rows that the segment has made of it.
    pub(crate) bytes: usize,
    /// The work of each node, which counts only if the chunk is pushed.
    pub(crate) counters: Vec<Counters>,
}

/// A node that reads the rows of a segment, with those that read its own.
struct Branch {
    node: usize,
    step: Step,
    readers: Vec<Branch>,
}

enum Step {
    Project(Projection),
    Stateless,
    Sink(usize),
    /// The node is not part of the segment, and gets the rows on this input.
    Exit(usize),
}

/// The operators behind one node for which neither the order of rows nor the thread matters.
pub(crate) struct Segment {
    root: usize,
    readers: Vec<Branch>,
    /// Whether all its rows end in sinks.
    pub(crate) is_final: bool,
    /// Whether a sink compares the rows of one origin, which must then be in one chunk.
    compares_rows: bool,
}

/// Whether a node can be part of the segment of its input.
pub(crate) fn is_member(plan: &Plan, node: &Node, shared: &SharedTables, index: usize) -> bool {
    let is_stateless = match &node.operator {
        Operator::Project(exprs) => exprs.iter().all(Expr::is_isolated),
        Operator::Filter(expr) | Operator::Unnest(expr, _) => expr.is_isolated(),
        Operator::Union | Operator::Windows(..) => true,
        Operator::Sink(sink) => !shared.shares(*sink),
        _ => false,
    };
    is_stateless && !plan.is_in_view(index) && plan.skipped_null_times(index) == [None]
}

fn branches(plan: &Plan, nodes: &[Node], shared: &SharedTables, input: usize) -> Vec<Branch> {
    let mut found = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        for side in (0..node.inputs.len()).filter(|side| node.inputs[*side] == input) {
            let (step, readers) = if !is_member(plan, node, shared, index) {
                (Step::Exit(side), Vec::new())
            } else if let Operator::Sink(sink) = node.operator {
                (Step::Sink(sink), Vec::new())
            } else {
                let step = stateless::prepare(nodes, index).map_or(Step::Stateless, Step::Project);
                (step, branches(plan, nodes, shared, index))
            };
            found.push(Branch {
                node: index,
                step,
                readers,
            });
        }
    }
    found
}

fn any(branches: &[Branch], test: &dyn Fn(&Branch) -> bool) -> bool {
    (branches.iter()).any(|branch| test(branch) || any(&branch.readers, test))
}

impl Segment {
    /// `nodes` are those of the plan as they run.
    pub(crate) fn behind(root: usize, plan: &Plan, nodes: &[Node], shared: &SharedTables) -> Self {
        let readers = branches(plan, nodes, shared, root);
        let compares = |branch: &Branch| {
            matches!(branch.step, Step::Sink(sink) if plan.sinks[sink].changelog == Changelog::Upsert)
                && nodes[branch.node].updates
        };
        Self {
            root,
            is_final: !any(&readers, &|branch| matches!(branch.step, Step::Exit(_))),
            compares_rows: any(&readers, &compares),
            readers,
        }
    }

    /// Moves the rows among `events` into chunks, and leaves the watermarks.
    pub(crate) fn cut(&self, events: &mut Vec<Event>) -> Vec<Vec<Event>> {
        let (mut chunks, mut chunk) = (Vec::new(), Vec::<Event>::with_capacity(CHUNK_ROWS));
        for event in std::mem::take(events) {
            if matches!(event.body, Body::Watermark(_)) {
                events.push(event);
                continue;
            }
            if chunk.len() >= CHUNK_ROWS
                && !(self.compares_rows && chunk[chunk.len() - 1].origin == event.origin)
            {
                chunks.push(std::mem::replace(
                    &mut chunk,
                    Vec::with_capacity(CHUNK_ROWS),
                ));
            }
            chunk.push(event);
        }
        chunks.push(chunk);
        chunks
    }
}

/// A segment with the plan to which it belongs.
#[derive(Clone, Copy)]
pub(crate) struct Route<'a> {
    pub(crate) segment: &'a Segment,
    pub(crate) plan: &'a Plan,
    pub(crate) nodes: &'a [Node],
}

impl Route<'_> {
    /// Takes insertions of the source at the root through the segment.
    pub(crate) fn prepare(self, lane: &mut Lane, rows: Vec<Row>) -> Passed {
        let (count, mut leaders) = (rows.len(), vec![(0, i64::MIN)]);
        let found = self.find_leaders(lane, &rows, &mut leaders);
        let events = rows.into_iter().enumerate();
        let events = Vec::from_iter(events.map(|(origin, row)| Event::new(origin, Body::Row(row))));
        lane.count(self.segment.root, count, count);
        let outlets = found.and_then(|()| self.run(lane, events));
        let (counters, bytes) = lane.take_counts();
        Passed {
            rows: count,
            leaders,
            outlets,
            bytes,
            counters,
        }
    }

    fn find_leaders(
        self,
        lane: &mut Lane,
        rows: &[Row],
        leaders: &mut Vec<(usize, i64)>,
    ) -> Result<(), Failure> {
        let Operator::Source(_, Some(watermark)) = &self.nodes[self.segment.root].operator else {
            return Ok(());
        };
        let (watermark, mut highest) = (time_and_delay(watermark), i64::MIN);
        for (index, row) in rows.iter().enumerate() {
            let time = crate::watermarks::of_row(watermark, row, &mut lane.context);
            let time = time.map_err(|cause| (index, cause))?;
            if time > highest {
                highest = time;
                leaders.pop_if(|_| index == 0);
                leaders.push((index, time));
            }
        }
        Ok(())
    }

    /// Takes rows that the root has emitted through the segment.
    pub(crate) fn run(self, lane: &mut Lane, events: Vec<Event>) -> Result<Vec<Outlet>, Failure> {
        let mut outlets = Vec::new();
        self.feed(&self.segment.readers, lane, events, &mut outlets)?;
        Ok(outlets)
    }

    fn feed(
        self,
        readers: &[Branch],
        lane: &mut Lane,
        mut shared: Vec<Event>,
        outlets: &mut Vec<Outlet>,
    ) -> Result<(), Failure> {
        let (count, zone) = (shared.len(), self.plan.settings.zone);
        for (position, branch) in readers.iter().enumerate().filter(|_| count > 0) {
            let (node, is_last) = (&self.nodes[branch.node], position + 1 == readers.len());
            if matches!(branch.step, Step::Exit(_) | Step::Sink(_)) {
                lane.made_bytes += events_bytes(&shared);
            }
            let mut input = || match is_last {
                true => std::mem::take(&mut shared),
                false => shared.clone(),
            };
            let output = match (&branch.step, &node.operator) {
                (Step::Exit(side), _) => {
                    outlets.push(Outlet::Events(branch.node, *side, input()));
                    continue;
                }
                (Step::Sink(index), _) => {
                    let mut rows = Vec::new();
                    sink::write(
                        &self.plan.sinks[*index],
                        node.updates,
                        input(),
                        &mut rows,
                        None,
                    )?;
                    let written = rows.len();
                    outlets.push(match &mut lane.encoders[*index] {
                        Some(encode) => Outlet::Encoded(*index, written, encode(rows)),
                        None => Outlet::Rows(*index, rows),
                    });
                    lane.count(branch.node, count, written);
                    continue;
                }
                (Step::Project(projection), _) => {
                    let mut events = input();
                    projection.process(&mut events, &mut lane.context)?;
                    events
                }
                (Step::Stateless, Operator::Filter(condition)) if !is_last => {
                    stateless::select(condition, &shared, &mut lane.context)?
                }
                (Step::Stateless, _) => stateless::process(node, input(), &mut lane.context, zone)?,
            };
            // A later filter may drop these rows, but until then they all take memory.
            lane.made_bytes += shared_events_bytes(output.get(count..).unwrap_or_default());
            lane.count(branch.node, count, output.len());
            self.feed(&branch.readers, lane, output, outlets)?;
        }
        Ok(())
    }
}
