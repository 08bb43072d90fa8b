//! The expected contents of a disk image, and the check after recovering from it.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use thalweg_log::disk::SimDisk;
use thalweg_model::TopicPartition;
use thalweg_model::batch::StoredBatch;
use thalweg_replica::PartitionSpec;

use super::driver::journal_options;
use crate::oracle::same_bytes;
use crate::request::validate_batch;
use crate::sequential_node::SequentialNode;
use crate::violation::Violation;

/// A batch as it was sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) bytes: Bytes,
    pub(super) records: i64,
}

impl Sent {
    pub(super) fn new(bytes: Bytes) -> Self {
        let records = i64::from(validate_batch(&bytes).record_count());
        Self { bytes, records }
    }
}

/// The expected contents of one partition.
#[derive(Clone, Debug)]
pub(super) struct Expected {
    /// Acknowledged batches by base offset.
    pub(super) batches: BTreeMap<i64, Sent>,
    pub(super) next: i64,
    pub(super) log_start: i64,
}

impl Expected {
    pub(super) const EMPTY: Self = Self {
        batches: BTreeMap::new(),
        next: 0,
        log_start: 0,
    };
}

/// The operation that the power loss interrupted, which may or may not have taken effect.
#[derive(Clone)]
pub(super) enum InFlight {
    Nothing,
    Append(usize, Bytes),
    Delete(usize, i64),
    Remove(usize),
}

impl fmt::Debug for InFlight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("a checkpoint"),
            Self::Append(index, bytes) => write!(f, "{} bytes to topic{index}", bytes.len()),
            Self::Delete(index, up_to) => write!(f, "deletion in topic{index} up to {up_to}"),
            Self::Remove(index) => write!(f, "another topic{index}"),
        }
    }
}

/// Recovers from an image, and checks that it has all acknowledged batches and at most the one in
/// flight besides. Returns the number of batches read.
pub(super) fn recover_and_check(
    disk: &SimDisk,
    specs: &[PartitionSpec],
    before: &[Expected],
    in_flight: &InFlight,
) -> Result<u64, Violation> {
    // If a topic was being recreated, the metadata already has its new id.
    let mut node = SequentialNode::open(disk, journal_options(), specs)?;

    let empty = Expected::EMPTY;
    let mut batches_read = 0;
    for (index, spec) in specs.iter().enumerate() {
        let expected = match in_flight {
            InFlight::Remove(target) if *target == index => &empty,
            InFlight::Append(..) | InFlight::Delete(..) | InFlight::Remove(_) => &before[index],
            InFlight::Nothing => &before[index],
        };
        let (mut low, mut unacknowledged) = (expected.log_start, None);
        match in_flight {
            InFlight::Append(target, bytes) if *target == index => unacknowledged = Some(bytes),
            InFlight::Delete(target, up_to) if *target == index => low = *up_to,
            InFlight::Append(..) | InFlight::Delete(..) | InFlight::Remove(_) => {}
            InFlight::Nothing => {}
        }
        let range = expected.log_start..=low.max(expected.log_start);
        let partition = spec.topic_partition();
        let (start, batches) = node.read_all(partition, expected.log_start)?;
        if !range.contains(&start) {
            let detail = format!("{partition} begins at {start}, not in {range:?}");
            return Err(Violation::new("only what was deleted goes", detail));
        }
        compare_batches(partition, start, expected, unacknowledged, &batches)?;
        node.check_derived_files(partition)?;
        if let Some((&base, last)) = expected.batches.last_key_value() {
            let retried = node.append(partition, &last.bytes)?;
            if retried.value() != base {
                let detail = format!("{partition}: the batch at {base} is also at {retried}");
                return Err(Violation::new("nothing is there twice", detail));
            }
        }
        batches_read += u64::try_from(batches.len()).unwrap_or(u64::MAX);
    }

    Ok(batches_read)
}

fn compare_batches(
    partition: TopicPartition,
    start: i64,
    expected: &Expected,
    unacknowledged: Option<&Bytes>,
    found: &[StoredBatch],
) -> Result<(), Violation> {
    let required = expected
        .batches
        .iter()
        .filter(|(base, sent)| **base + sent.records > start);
    let mut found = found.iter();
    for (base, sent) in required {
        let batch = found.next();
        let same = batch.is_some_and(|batch| {
            batch.header().base_offset == *base && same_bytes(&sent.bytes, batch.bytes())
        });
        if !same {
            let header = batch.map(|batch| *batch.header());
            let detail = format!("{partition} at {base}: {header:?}");
            return Err(Violation::new("nothing acknowledged is lost", detail));
        }
    }

    match (found.next(), unacknowledged) {
        (None, _) => Ok(()),
        (Some(batch), Some(bytes))
            if batch.header().base_offset == expected.next
                && same_bytes(bytes, batch.bytes())
                && found.next().is_none() =>
        {
            Ok(())
        }
        (Some(batch), _) => {
            let detail = format!("{partition}: {:?}", batch.header());
            Err(Violation::new("nobody reads what nobody sent", detail))
        }
    }
}
