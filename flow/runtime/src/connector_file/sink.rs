//! Reads a topic into a sink. An offset is committed after the sink has everything before it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flow_connect::ErrorPolicy;
use flow_connector_api::sink::{Batch, Batching, ByKey, Deletions, Sink, TableRows, Writer};
use flow_connector_api::source::{Positions, position};
use flow_connector_api::table_job::{Interruption, TICK, Transforms};
use flow_connector_api::{Error, Record};
use flow_kafka::client::{Polled, Start, TOPIC_ID, TopicReader, epoch_position};
use flow_state::epoch::Epoch;
use thalweg_client::{LeaderEpochs, TopicPartition};
use tokio::time::{Instant, timeout};

use super::Runtime;
use super::chain::Chain;
use super::deletions::DeletionWatch;
use super::order::{Order, Pending};
use super::repair::Repair;
use super::replacement::ROWS_WRITTEN;
use super::table_rows::{CapturedKeys, Conversion, is_plain_row};
use super::written_keys::WrittenKeys;
use crate::catalog::contents::{self, Contents};
use crate::job::Phase;

/// While a slow sink works through what was read, so that a crash repeats little.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// How long a sink that stops waits for its destination to store a note.
const NOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// Stands for the partition of records that are in no topic.
const NO_PARTITION: i32 = -1;
/// The position that says whether a topic without a definition is a compacted one of JSON rows. Its first
/// record with a value decides that.
const HAS_PLAIN_ROWS: &str = "has plain rows";

/// The state of the loop that moves records from the topic to a sink.
struct Pump<'a, 'b> {
    runtime: &'a mut Runtime<'b>,
    writer: Box<dyn Writer + 'a>,
    batching: Batching,
    chain: Chain,
    /// Set if the topic's stored definition decides how its records are converted.
    form: Option<TableRows>,
    deletions: Option<DeletionWatch>,
    /// The keys of the converted rows, and how to find those, if the table is not a captured one.
    row_keys: Option<(WrittenKeys, Box<dyn Deletions>)>,
    is_compacted: bool,
    /// The rows that it has written, if it follows a table without a key.
    rows_written: Option<u64>,
    /// From the first change of a row on, if the sink reads several partitions.
    order: Option<Order>,
    /// For each partition, the offset before which the sink has everything.
    offsets: BTreeMap<i32, i64>,
    /// The leader epochs of each partition's latest response.
    epochs: BTreeMap<i32, LeaderEpochs>,
    committed_at: Instant,
    lag: u64,
}

pub(super) async fn run<'a>(
    runtime: &'a mut Runtime<'_>,
    sink: &'a dyn Sink,
) -> Result<Phase, Interruption> {
    let (file, context, client) = (runtime.file, runtime.context, runtime.claim.client.clone());
    let is_new = runtime.positions.is_empty();
    runtime.contents = runtime.read_contents().await?;
    // A copy of a table needs all its rows. Fluvio's sinks start at the end of a plain topic.
    let is_table = runtime.contents != Contents::Records
        || (is_new
            && !file.meta.names_start()
            && contents::has_changes(&client, &runtime.environment.cluster, &context.topic)
                .await?);
    let options = file.meta.reader_options(match is_table {
        true => Start::FromBeginning(0),
        false => Start::FromEnd(0),
    });
    let (is_replaced, none) = (runtime.is_replaced()?, Positions::new());
    let mut reader = TopicReader::open(
        &client,
        &context.topic,
        &options,
        if is_replaced {
            &none
        } else {
            &runtime.positions
        },
        Default::default(),
    )
    .await?;
    let form = sink
        .table_rows()
        .filter(|_| runtime.holds_table() && file.transforms.is_empty());
    if is_new && options.start == Start::FromEnd(0) {
        context.log("starts at the end of its topic; `meta.consumer.offset.start: beginning` would read earlier records too");
    }
    let followed = form.filter(|_| runtime.can_follow && runtime.contents != Contents::Records);
    if followed.is_some() {
        runtime.set_following();
        runtime.check_topic().await?;
    }
    if !is_replaced {
        // The start is fixed before the sink is reached, which may take long.
        runtime.set_position(TOPIC_ID.to_owned(), Some(reader.id.clone().into()));
        for (partition, offset) in &reader.starts {
            runtime.set_position(partition.to_string(), Some((*offset).into()));
        }
        runtime.commit(Vec::new(), Epoch::default()).await?;
    } else if followed.is_none() {
        let cause = format!(
            "topic '{}' was created again; empty the destination, and use --reset",
            context.topic
        );
        return Err(Error::from(cause).into());
    }
    let is_compacted = form.is_some() && contents::is_compacted(&client, &context.topic).await?;
    runtime.has_rows |= is_compacted;

    let conversion = form
        .map(|it| Conversion::new(&runtime.contents, it))
        .transpose()?
        .flatten();
    let (mut writer, mut offsets) = (sink.open(context).await?, reader.starts.clone());
    let has_plain_rows = form.is_some()
        && runtime.contents == Contents::Records
        && position(&runtime.positions, HAS_PLAIN_ROWS)? == Some(true);
    if has_plain_rows {
        writer.take_plain_rows();
    } else if conversion.as_ref().is_some_and(Conversion::has_key) {
        writer.replace_by_key();
    }
    writer.fence_with(runtime.owner());
    // The watch sees the records before they are converted.
    let (format, row_format): (Option<Box<dyn Deletions>>, _) = match &conversion {
        Some(Conversion::Captured) => (Some(Box::new(CapturedKeys)), None),
        Some(rows) if rows.has_key() => (Some(Box::new(ByKey)), writer.deletions()),
        Some(_) => (None, None),
        None => (writer.deletions(), None),
    };
    let mut chain = Chain::default();
    chain.conversion = conversion;
    if let Some(form) = followed {
        let repair = Repair {
            runtime,
            writer: &mut *writer,
            chain: &mut chain,
            // The offsets that the destination has may be those of an earlier topic.
            offsets: &BTreeMap::from([(NO_PARTITION, 0)]),
            records_max: sink.batching().records_max,
        };
        if Box::pin(repair.follow((form, &sink.destination()), &reader)).await? {
            return Ok(Phase::Starting);
        }
    }
    for (partition, offset) in &mut offsets {
        *offset = writer.resume(*partition, *offset).await?;
        reader.seek(*partition, *offset);
    }
    let epochs = offsets.keys().map(|at| (*at, reader.stored_epochs(*at)));
    let mut deletions = None;
    if let Some(format) = format {
        let watch = DeletionWatch::new(runtime, format, [&reader.starts, &offsets], is_new);
        deletions.insert(watch.await?).checkpoint(runtime, &offsets);
    }
    for (partition, offset) in &offsets {
        runtime.set_position(partition.to_string(), Some((*offset).into()));
    }
    if !file.transforms.is_empty() {
        chain = Chain::load(runtime, &runtime.positions).await?;
    }
    let rows_written = position(&runtime.positions, ROWS_WRITTEN)?.unwrap_or(0);
    let is_appending = chain.conversion.as_ref().is_some_and(|it| !it.has_key());
    let mut pump = Pump {
        rows_written: (followed.is_some() && is_appending).then_some(rows_written),
        form,
        deletions,
        row_keys: row_format.map(|it| (WrittenKeys::of_rows(runtime.checkpoints.clone()), it)),
        is_compacted,
        order: None,
        epochs: epochs.collect(),
        chain,
        runtime,
        writer,
        batching: sink.batching(),
        offsets,
        committed_at: Instant::now(),
        lag: 0,
    };
    pump.runtime.set_running();
    let result = pump.run(reader).await;
    if !matches!(result, Err(Interruption::Job(_))) {
        pump.commit().await?;
    }
    if followed.is_some() && matches!(result, Ok(Phase::Stopped)) {
        // Without the note, a later sink asks the user to empty the destination.
        let _ = timeout(NOTE_TIMEOUT, Box::pin(pump.repair().note_own_rows())).await;
    }
    result
}

impl<'b> Pump<'_, 'b> {
    fn repair(&mut self) -> Repair<'_, 'b> {
        Repair {
            runtime: self.runtime,
            writer: &mut *self.writer,
            chain: &mut self.chain,
            offsets: &self.offsets,
            records_max: self.batching.records_max,
        }
    }

    async fn run(&mut self, mut reader: TopicReader) -> Result<Phase, Interruption> {
        let (mut pending, mut bytes, mut due) = (Pending::new(), 0, None);
        loop {
            let is_last = self.runtime.control.should_stop();
            let polled = timeout(TICK, reader.poll()).await;
            for polled in polled.unwrap_or(Ok(Vec::new()))? {
                bytes += polled.records.iter().map(Record::bytes).sum::<usize>();
                self.receive(polled, &mut reader, &mut pending).await?;
            }
            while let Some((order, watch)) = self.order.as_mut().zip(self.deletions.as_ref())
                && let filled = order.fill(self.runtime, &*watch.format, &mut reader, &mut pending)
                && filled.await?
            {
                if self.needs_reopening(&pending).await? {
                    return Ok(Phase::Starting);
                } else if !self.write(&mut pending, &reader).await?
                    || self.runtime.control.should_stop()
                {
                    return Ok(Phase::Stopped);
                }
            }

            let waiting = pending.values().map(|polled| polled.records.len() as u64);
            let held = self.order.as_ref().map_or(0, |it| it.merge.held);
            self.lag = reader.lag() + held + waiting.sum::<u64>();
            self.runtime.report(self.lag);
            if !pending.is_empty() {
                let at = *due.get_or_insert(Instant::now() + self.batching.linger);
                if is_last || bytes >= self.batching.bytes || at <= Instant::now() {
                    (bytes, due) = (0, None);
                    if self.needs_reopening(&pending).await? {
                        return Ok(Phase::Starting);
                    } else if !self.write(&mut pending, &reader).await? {
                        return Ok(Phase::Stopped);
                    }
                    self.commit().await?;
                }
            }
            if is_last {
                return Ok(Phase::Stopped);
            } else if pending.is_empty() {
                self.on_written(&reader).await?;
            }
        }
    }

    async fn receive(
        &mut self,
        mut polled: Polled,
        reader: &mut TopicReader,
        pending: &mut Pending,
    ) -> Result<(), Error> {
        if let Some(watch) = self.deletions.as_ref().filter(|_| self.order.is_none()) {
            let mut records = polled.records.iter();
            if self.offsets.len() == 1 {
                if records.any(|it| watch.format.is_truncation(it)) {
                    reader.check_partitions().await?;
                }
            } else if records.any(|it| it.key.is_some() || watch.format.is_truncation(it))
                || polled
                    .records
                    .first()
                    .is_some_and(|it| watch.format.is_change(it))
            {
                let mut offsets = self.offsets.clone();
                offsets.extend(pending.iter().map(|(at, it)| (*at, it.next_offset)));
                self.order = Some(Order::new(self.runtime, reader, &offsets).await?);
            }
        }
        if let Some(order) = &mut self.order {
            order.merge.receive(polled, reader);
            return Ok(());
        }
        if let Some(mut earlier) = pending.remove(&polled.partition) {
            earlier.records.append(&mut polled.records);
            polled.records = earlier.records;
        }
        pending.insert(polled.partition, polled);
        Ok(())
    }

    /// Whether the pending records are of another kind than the sink was opened for.
    async fn needs_reopening(&mut self, pending: &Pending) -> Result<bool, Interruption> {
        if self.form.is_none() {
            return Ok(false);
        } else if self.runtime.has_new_definition().await? {
            return Ok(true);
        }
        let mut records = pending.values().flat_map(|it| &it.records);
        if self.runtime.contents == Contents::Records
            && !self.runtime.positions.contains_key(HAS_PLAIN_ROWS)
            && let Some(first) = records.find(|it| it.value.is_some())
        {
            let is_plain = self.is_compacted && is_plain_row(first);
            self.runtime
                .set_position(HAS_PLAIN_ROWS.to_owned(), Some(is_plain.into()));
            return Ok(is_plain);
        }
        Ok(false)
    }

    /// Writes the pending records. Returns false if a stop has left some of them unwritten.
    async fn write(
        &mut self,
        pending: &mut Pending,
        reader: &TopicReader,
    ) -> Result<bool, Interruption> {
        // After a crash, a sink resumes at the offset in its destination, which is ahead of the
        // checkpoint. So new leader epochs, doubts and keys are committed before their records.
        let (mut has_changed, mut keys, mut deleted) = (false, Epoch::default(), Vec::new());
        for (partition, polled) in &*pending {
            let earlier = self.epochs.insert(*partition, polled.leader_epochs.clone());
            has_changed |= earlier.as_ref() != Some(&polled.leader_epochs);
            if let Some(watch) = &mut self.deletions {
                let lacks_from =
                    Some(self.offsets[partition]).filter(|it| *it < reader.holes_end(*partition));
                has_changed |= watch.check(self.runtime, polled, lacks_from).await?;
                self.runtime.has_rows |= watch.has_changes;
            }
        }
        if let Some(watch) = self.deletions.as_mut().filter(|it| it.has_changes)
            && let Some(written) = &mut watch.keys
        {
            let records = pending.values().flat_map(|it| &it.records);
            (keys, deleted) = written.plan(&*watch.format, records)?;
        }
        if has_changed || !keys.is_empty() {
            self.commit_with(keys).await?;
        }

        for polled in std::mem::take(pending).into_values() {
            if !self.deliver_with_truncations(polled).await? {
                return Ok(false);
            }
        }
        if let Some(written) = self.deletions.as_mut().and_then(|it| it.keys.as_mut()) {
            written.remove(deleted);
        }
        Ok(true)
    }

    /// Runs when the destination has all records before the offsets, and none is pending.
    async fn on_written(&mut self, reader: &TopicReader) -> Result<(), Interruption> {
        let Some(watch) = &mut self.deletions else {
            return Ok(());
        };
        let is_caught_up = self.order.as_ref().is_none_or(|it| it.merge.is_empty())
            && !self.offsets.keys().any(|at| reader.is_behind(*at));
        if let Some(order) = self.order.as_mut().filter(|_| is_caught_up) {
            order.on_caught_up();
        }
        let repair = Repair {
            runtime: self.runtime,
            writer: &mut *self.writer,
            chain: &mut self.chain,
            offsets: &self.offsets,
            records_max: self.batching.records_max,
        };
        if watch.advance(repair, is_caught_up).await? {
            self.commit().await?;
        }
        Ok(())
    }

    /// As [`Self::deliver`]. A sink of documents has no statement for a TRUNCATE, so it deletes each one.
    async fn deliver_with_truncations(&mut self, mut polled: Polled) -> Result<bool, Interruption> {
        while matches!(self.chain.conversion, Some(Conversion::Captured))
            && let Some(at) = polled
                .records
                .iter()
                .position(|it| CapturedKeys.is_truncation(it))
        {
            let earlier = Polled {
                partition: polled.partition,
                next_offset: polled.records[at].offset.unwrap_or_default(),
                records: polled.records.drain(..at).collect(),
                leader_epochs: polled.leader_epochs.clone(),
            };
            if !self.deliver(earlier).await? {
                return Ok(false);
            }
            polled.records.remove(0);

            // The later records overwrite or delete the documents of their keys.
            let later =
                BTreeSet::from_iter(polled.records.iter().filter_map(|it| it.key.as_deref()));
            let mut repair = Repair {
                runtime: self.runtime,
                writer: &mut *self.writer,
                chain: &mut self.chain,
                offsets: &self.offsets,
                records_max: self.batching.records_max,
            };
            let watch = self.deletions.as_mut().expect("the table has a key");
            let keys = watch.recall_keys(&mut repair).await?;
            let (stored, _) = keys.plan(&CapturedKeys, polled.records.iter())?;
            repair.runtime.commit(Vec::new(), stored).await?;
            Box::pin(repair.delete_all_but(keys, |key| Ok(later.contains(key)))).await?;
        }
        self.deliver(polled).await
    }

    /// Returns false if a stop has left some of the records unwritten.
    async fn deliver(&mut self, polled: Polled) -> Result<bool, Interruption> {
        let (partition, inputs) = (polled.partition, &polled.records);
        let origin = TopicPartition::new(&*self.runtime.context.topic, partition);
        let origin = format!("{origin} offset");
        let stops = self.runtime.file.meta.error_policy() == ErrorPolicy::Stop;
        // A record that a transform refuses is set aside before its offset can be committed. This
        // position keeps a retry from doing so again.
        let mark = format!("bad {partition}");
        let marked: Option<i64> = position(&self.runtime.positions, &mark)?;

        // The outputs of input `n` are those from `starts[n]` to `starts[n + 1]`.
        let (mut outputs, mut starts, mut failure) = (Vec::new(), vec![0], None);
        let from = self.offsets[&partition];
        for (index, input) in inputs.iter().enumerate() {
            if let Some(watch) = &mut self.deletions {
                let restored = watch.restore(self.runtime, &mut self.chain, &polled, index, from);
                outputs.extend(restored.await?);
            }
            let checked = self
                .chain
                .apply(input, &mut self.runtime.graph.counter())?
                .and_then(|records| {
                    records
                        .iter()
                        .try_for_each(|record| self.writer.check(record))?;
                    Ok(records)
                });
            match checked {
                Ok(records) => outputs.extend(records),
                Err(cause) if stops => {
                    failure = Some(self.runtime.stop_at(&origin, input, &cause));
                    break;
                }
                Err(cause) if input.offset > marked => {
                    self.set_aside(&origin, input, &cause)?;
                    self.runtime
                        .set_position(mark.clone(), Some(input.offset.into()));
                }
                Err(_) => {}
            }
            starts.push(outputs.len());
        }

        let mut deleted = Vec::new();
        if let Some((keys, format)) = &mut self.row_keys {
            let stored;
            (stored, deleted) = keys.plan(&**format, outputs.iter())?;
            if !stored.is_empty() {
                self.commit_with(stored).await?;
            }
        }

        let (count, size) = (starts.len() - 1, self.batching.records_max);
        let firsts = (0..count.max(1)).step_by(size).rev();
        let mut ranges: Vec<_> = firsts
            .map(|first| first..count.min(first.saturating_add(size)))
            .collect();
        while let Some(range) = ranges.pop() {
            if self.runtime.has_dead_letters() || self.committed_at.elapsed() >= COMMIT_INTERVAL {
                self.commit().await?;
            }
            let to = inputs.get(range.end).and_then(|next| next.offset);
            let to = to.unwrap_or(polled.next_offset);
            let records = &outputs[starts[range.start]..starts[range.end]];
            let batch = Batch {
                partition,
                from: self.offsets[&partition],
                to,
                records,
            };
            let started = Instant::now();
            let written = match records {
                [] => Ok(()),
                _ => self.writer.write(batch).await,
            };
            self.runtime.graph.wrote(started.elapsed());
            match written {
                Ok(()) => {
                    self.runtime.rows_out += records.len() as u64;
                    self.rows_written = self.rows_written.map(|it| it + records.len() as u64);
                }
                Err(Error::Rejected(_)) if range.len() > 1 => {
                    let middle = range.start.midpoint(range.end);
                    ranges.extend([middle..range.end, range.start..middle]);
                    continue;
                }
                Err(Error::Rejected(cause)) if stops => {
                    return Err(self
                        .runtime
                        .stop_at(&origin, &inputs[range.start], &cause)
                        .into());
                }
                Err(Error::Rejected(cause)) => {
                    self.set_aside(&origin, &inputs[range.start], &cause)?
                }
                Err(error) => return Err(error.into()),
            }
            self.offsets.insert(partition, to);
            self.runtime.rows_in += range.len() as u64;
            self.lag = self.lag.saturating_sub(range.len() as u64);
            if !ranges.is_empty() && self.runtime.control.should_stop() {
                return Ok(false);
            }
        }
        if let Some((keys, _)) = &mut self.row_keys {
            keys.remove(deleted);
        }
        failure.map_or(Ok(true), |error| Err(error.into()))
    }

    fn set_aside(&mut self, origin: &str, input: &Record, cause: &str) -> Result<(), Interruption> {
        let mut letter = input.clone();
        self.chain.conceal(&mut letter)?;
        Ok(self.runtime.set_aside(origin, &letter, cause)?)
    }

    async fn commit(&mut self) -> Result<(), Interruption> {
        self.commit_with(Epoch::default()).await
    }

    async fn commit_with(&mut self, mut state: Epoch) -> Result<(), Interruption> {
        for (partition, offset) in &self.offsets {
            self.runtime
                .set_position(partition.to_string(), Some((*offset).into()));
            if let Some(epochs) = self.epochs.get(partition) {
                let (name, value) = epoch_position(*partition, *offset, epochs);
                self.runtime.set_position(name, value);
            }
        }
        if let Some(rows) = self.rows_written {
            self.runtime
                .set_position(ROWS_WRITTEN.to_owned(), Some(rows.into()));
        }
        if let Some(watch) = &mut self.deletions {
            watch.checkpoint(self.runtime, &self.offsets);
            let removals = watch.keys.iter_mut().map(|it| it.take_removals());
            state
                .checkpoints
                .extend(removals.flat_map(|it| it.checkpoints));
        }
        if let Some((keys, _)) = &mut self.row_keys {
            state.checkpoints.extend(keys.take_removals().checkpoints);
        }
        if let Some(order) = &self.order {
            order.checkpoint(self.runtime);
        }
        self.runtime.commit_offsets(&self.offsets, state).await?;
        self.runtime.report(self.lag);
        self.committed_at = Instant::now();
        Ok(())
    }
}
