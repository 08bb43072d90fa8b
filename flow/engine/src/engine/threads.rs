//! Spreads the chunks of a batch over the job's threads, and puts their results back in order.

use flow_plan::{Node, Plan};

use super::Engine;
use crate::crew::Crew;
use crate::event::{Event, Failure, touch};
use crate::operators::sink::SharedTables;
use crate::segment::{CHUNK_ROWS, Counters, Encoded, Encoder, Outlet, Route, Segment, is_member};

/// Fewer rows are done before another thread has woken up.
const SHARED_ROWS_MIN: usize = 3 * CHUNK_ROWS;

/// Returns the segment behind each node at which one starts. One thread needs none.
pub(super) fn segments(
    plan: &Plan,
    nodes: &[Node],
    shared: &SharedTables,
    threads: usize,
) -> Vec<Option<Segment>> {
    let behind = |(index, node): (usize, &Node)| {
        // Of the readers of one node, some may end in sinks although others have state.
        let has_sibling = || {
            nodes
                .iter()
                .filter(|it| it.inputs.contains(&node.inputs[0]))
                .count()
                > 1
        };
        let is_root = || !is_member(plan, node, shared, index) || has_sibling();
        (threads > 1 && !plan.is_dataflow() && is_root())
            .then(|| Segment::behind(index, plan, nodes, shared))
    };
    nodes.iter().enumerate().map(behind).collect()
}

/// Puts each watermark behind the rows of its origin.
pub(super) fn with_watermarks(rows: Vec<Event>, watermarks: Vec<Event>) -> Vec<Event> {
    if watermarks.is_empty() {
        return rows;
    }
    let mut events = Vec::with_capacity(rows.len() + watermarks.len());
    let mut watermarks = watermarks.into_iter().peekable();
    for row in rows {
        while let Some(watermark) = watermarks.next_if(|it| it.origin < row.origin) {
            events.push(watermark);
        }
        events.push(row);
    }
    events.extend(watermarks);
    events
}

impl Engine {
    /// Returns the job's threads.
    pub fn crew(&self) -> &Crew {
        &self.crew
    }

    /// Lets each thread encode rows for a sink, if `make` gives encoders. The caller then takes
    /// [those rows](Self::take_encoded) before the [others](Self::take_output).
    pub fn encode_with(&mut self, sink: usize, make: &dyn Fn() -> Option<Encoder>) {
        for lane in &mut self.lanes {
            lane.encoders[sink] = make();
        }
    }

    /// Takes the encoded chunks for a sink, each with its number of rows.
    pub fn take_encoded(&mut self, sink: usize) -> Vec<(usize, Encoded)> {
        std::mem::take(&mut self.encoded[sink])
    }

    /// Takes the rows of a node's output to the sinks, if there are many and nothing on their way has
    /// state.
    pub(super) fn finish_on_threads(&mut self, node: usize) -> Result<(), Failure> {
        let stage = &mut self.stages[node];
        let segment = self.segments[node].as_ref();
        let Some(segment) =
            segment.filter(|it| it.is_final && stage.output.len() >= SHARED_ROWS_MIN)
        else {
            return Ok(());
        };
        let route = Route {
            segment,
            plan: &self.plan,
            nodes: &self.nodes,
        };
        let (now_ms, clock) = (stage.context.now_ms, self.clock);
        let chunks = segment.cut(&mut stage.output);
        let done = self.crew.share(&mut self.lanes, chunks, |lane, events| {
            lane.begin(now_ms, clock);
            touch(&events);
            route.run(lane, events)
        });
        for outlets in done {
            self.accept(outlets?, 0);
        }
        for lane in 0..self.lanes.len() {
            let (counters, bytes) = self.lanes[lane].take_counts();
            self.add_counters(&counters);
            self.made_bytes += bytes;
        }
        Ok(())
    }

    /// `first` is the origin of the chunk's first row.
    pub(super) fn accept(&mut self, outlets: Vec<Outlet>, first: usize) {
        for outlet in outlets {
            match outlet {
                Outlet::Events(node, side, events) => {
                    let events = events.into_iter().map(|event| Event {
                        origin: first + event.origin,
                        ..event
                    });
                    self.stages[node].arrived[side].extend(events);
                }
                Outlet::Rows(sink, rows) => self.outputs[sink].extend(rows),
                Outlet::Encoded(sink, count, encoded) => {
                    let earlier = std::mem::take(&mut self.outputs[sink]);
                    if !earlier.is_empty() {
                        let encode = self.lanes[0].encoders[sink].as_mut();
                        let encode = encode.expect("all threads have the same encoders");
                        self.encoded[sink].push((earlier.len(), encode(earlier)));
                    }
                    self.encoded[sink].push((count, encoded));
                }
            }
        }
    }

    /// An operator is as busy as the threads are on average.
    pub(super) fn add_counters(&mut self, by_node: &[Counters]) {
        let threads = self.lanes.len() as u32;
        for (stage, counters) in self.stages.iter_mut().zip(by_node) {
            stage.rows_in += counters.rows_in;
            stage.rows_out += counters.rows_out;
            stage.busy += counters.busy / threads;
        }
    }
}
