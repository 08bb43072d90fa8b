//! Spreads the chunks of a batch over the job's threads, and puts their results back in order.

use flow_model::{Changelog, Row};
use flow_plan::{Node, Plan};

use super::{Engine, EngineError, source_node};
use crate::Activity;
use crate::crew::Crew;
use crate::event::{Event, Failure, touch};
use crate::operators::sink::SharedTables;
use crate::segment::{CHUNK_ROWS, Encoded, Encoder, Outlet, Prepared, Route, Segment, is_member};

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
    #[doc(hidden)]
    pub fn crew(&self) -> &Crew {
        &self.crew
    }

    /// Lets each thread encode rows for a sink, if `make` gives encoders. The caller then takes
    /// [those rows](Self::take_encoded) before the [others](Self::take_output).
    #[doc(hidden)]
    pub fn encode_with(&mut self, sink: usize, make: &dyn Fn() -> Option<Encoder>) {
        for lane in &mut self.lanes {
            lane.encoders[sink] = make();
        }
    }

    /// Takes the encoded chunks for a sink, each with its number of rows.
    #[doc(hidden)]
    pub fn take_encoded(&mut self, sink: usize) -> Vec<(usize, Encoded)> {
        std::mem::take(&mut self.encoded[sink])
    }

    /// Whether the rows of a source can be [prepared](Self::prepare).
    #[doc(hidden)]
    pub fn can_prepare(&self, source: usize) -> bool {
        let (node, watermark) = source_node(&self.plan, source);
        self.segments[node].is_some()
            && self.plan.sources[source].changelog == Changelog::Append
            && watermark.is_none_or(|it| it.is_isolated())
    }

    /// Calls `decode` for each task on some thread, with the one of `decoders` that this thread owns.
    /// The rows that it emits pass the operators without state at once, on the same thread.
    ///
    /// Returns the result of each task, and the chunks for [`Self::push_prepared`], which must be the
    /// next call and have the same `now_ms`.
    #[doc(hidden)]
    pub fn prepare<Decoder: Send, Task: Send, R: Send>(
        &mut self,
        (source, now_ms): (usize, i64),
        decoders: &mut [Decoder],
        tasks: Vec<Task>,
        decode: impl Fn(&mut Decoder, Task, &mut dyn FnMut(Vec<Row>)) -> R + Sync,
    ) -> (Vec<R>, Vec<Prepared>) {
        let segment = &self.segments[source_node(&self.plan, source).0];
        let route = Route {
            segment: segment.as_ref().expect("the source can be prepared"),
            plan: &self.plan,
            nodes: &self.nodes,
        };
        let (now_ms, clock) = (self.now_ms.map_or(now_ms, |it| it.max(now_ms)), self.clock);
        let mut owned = Vec::from_iter(self.lanes.iter_mut().zip(decoders));
        let done = self.crew.share(&mut owned, tasks, |(lane, decoder), task| {
            lane.begin(now_ms, clock);
            let mut chunks = Vec::new();
            let result = decode(decoder, task, &mut |rows| {
                if !rows.is_empty() {
                    chunks.push(route.prepare(lane, rows));
                }
            });
            (result, chunks)
        });
        let (results, chunks): (_, Vec<_>) = done.into_iter().unzip();
        (results, chunks.into_iter().flatten().collect())
    }

    /// Processes prepared rows of one partition, with the same results as [`Self::push`].
    #[doc(hidden)]
    pub fn push_prepared(
        &mut self,
        (source, now_ms): (usize, i64),
        partition: &str,
        chunks: Vec<Prepared>,
    ) -> Result<(), EngineError> {
        self.sources[source].set(partition, Activity::Active);
        self.advance(now_ms, self.budget_bytes(), self.slice_bytes)?;
        self.read_prepared(source, partition, chunks)
            .and_then(|()| self.run(self.budget_bytes(), usize::MAX))
            .map_err(|(row, message)| EngineError {
                row: Some(row),
                message,
            })
    }

    /// Makes the watermarks the output of the source's node, and hands the rows to the nodes behind
    /// its segment.
    fn read_prepared(
        &mut self,
        source: usize,
        partition: &str,
        chunks: Vec<Prepared>,
    ) -> Result<(), Failure> {
        let stage = &mut self.stages[source_node(&self.plan, source).0];
        let (source, rows) = (&mut self.sources[source], chunks.iter().map(|it| it.rows));
        let limit = source.begin_rows(partition, rows.sum(), stage.watermark);
        let own = &mut source.set(partition, Activity::Active).watermark;
        let (mut first, mut leading_row) = (0, None);
        for chunk in &chunks {
            for &(index, time) in &chunk.leaders {
                if time > *own {
                    (*own, leading_row) = (time, Some(first + index));
                }
                stage.raise_watermark(first + index, limit.min(*own));
            }
            first += chunk.rows;
        }
        source.end_rows(stage.watermark, leading_row);

        let mut first = 0;
        for chunk in chunks {
            let outlets = chunk.outlets.map_err(|(row, cause)| (first + row, cause))?;
            self.accept(outlets, first);
            first += chunk.rows;
        }
        self.collect_counters();
        Ok(())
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
        self.collect_counters();
        Ok(())
    }

    /// `first` is the origin of the chunk's first row.
    fn accept(&mut self, outlets: Vec<Outlet>, first: usize) {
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
    fn collect_counters(&mut self) {
        let threads = self.lanes.len() as u32;
        for lane in &mut self.lanes {
            for (stage, counters) in self.stages.iter_mut().zip(&mut lane.counters) {
                let counters = std::mem::take(counters);
                stage.rows_in += counters.rows_in;
                stage.rows_out += counters.rows_out;
                stage.busy += counters.busy / threads;
            }
        }
    }
}
