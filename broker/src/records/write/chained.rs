//! What a chain makes of a batch that is about to be stored. Runs on a thread of the chains.

use thalweg_model::batch::{
    BatchBuilder, BatchOptions, CheckedBatch, NewRecord, ProducerStamp, Unpacked,
};
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_smartmodule_host::{Cause, Fault, Item, OnRefusal, Refused, Session};

use super::rejection::Rejection;
use super::sequences::sequence_before;
use crate::cluster::TopicRules;

/// What the topic asks of the batch that is left.
#[derive(Clone, Debug)]
pub(super) struct Form {
    pub(super) rules: TopicRules,
    /// The time that the broker stamped on the records, if it did.
    pub(super) log_append_time: Option<Timestamp>,
    pub(super) on_refusal: OnRefusal,
}

/// A record that was refused, for those who look after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DeadLetter {
    pub(super) timestamp: Timestamp,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The step that refused it.
    pub(super) step: String,
    pub(super) why: String,
}

/// What became of a batch.
#[derive(Debug)]
pub(super) struct Chained {
    /// What is to be stored, or why nothing is.
    pub(super) batch: Result<Left, Rejection>,
    /// Records that were left out because a step refused them.
    pub(super) dead_letters: Vec<DeadLetter>,
    /// How often a module failed.
    pub(super) faults: usize,
}

/// What is left of a batch.
#[derive(Debug)]
pub(super) enum Left {
    /// No record passed.
    Nothing,
    /// Each record has the place in it that it was sent with.
    All(CheckedBatch),
    /// Others stand in their places.
    Some(CheckedBatch),
}

/// Runs a chain over a batch whose records were checked.
pub(super) fn run(session: &mut Session, batch: CheckedBatch, form: &Form) -> Chained {
    let refuse = |batch| Chained {
        batch: Err(batch),
        dead_letters: Vec::new(),
        faults: 0,
    };
    let unreadable = |why: String| refuse(Rejection::text(ErrorCode::InvalidRecord, why));
    let unpacked = match Unpacked::of_checked(&batch) {
        Ok(unpacked) => unpacked,
        Err(error) => return unreadable(error.to_string()),
    };
    let records: Result<Vec<_>, _> = unpacked.records().collect();
    let records = match records {
        Ok(records) => records,
        Err(error) => return unreadable(error.to_string()),
    };
    let items = (0..)
        .zip(&records)
        .map(|(index, record)| Item::new(index, record));
    let (done, refused_records) =
        match session.run_keeping_refused(items.collect(), form.on_refusal) {
            Ok(done) => done,
            Err(fault) => {
                session.undo();
                let is_modules = !matches!(fault.cause, Cause::NoInstance(_));
                return Chained {
                    faults: usize::from(is_modules),
                    ..refuse(failed(&fault))
                };
            }
        };
    let faults = done.refused.iter().filter(|refused| refused.is_fault);
    let faults = faults.count();
    if form.on_refusal == OnRefusal::Stop
        && let Some(first) = done.refused.first()
    {
        session.undo();
        return Chained {
            faults,
            ..refuse(at_record(first.index, first.to_string()))
        };
    }
    let dead_letters = done
        .refused
        .iter()
        .zip(&refused_records)
        .map(|(refused, record)| dead_letter(record, refused));
    let dead_letters = dead_letters.collect();
    let items = &done.items;
    let mut places = 0..;
    let is_whole =
        items.len() == records.len() && items.iter().all(|item| Some(item.index) == places.next());
    let left = if items.is_empty() {
        Ok(Left::Nothing)
    } else if is_whole && items.iter().all(Item::is_unchanged) {
        Ok(Left::All(batch))
    } else {
        let built = build(&batch, items, form);
        built.map(if is_whole { Left::All } else { Left::Some })
    };
    if left.is_err() {
        session.undo();
    }
    Chained {
        batch: left,
        dead_letters,
        faults,
    }
}

/// The one record is at fault for which the batch is refused.
fn at_record(index: u32, why: String) -> Rejection {
    let index = i32::try_from(index).unwrap_or(i32::MAX);
    let text = format!("record {index}: {why}");
    Rejection {
        records: vec![(index, Some(why))],
        ..Rejection::text(ErrorCode::InvalidRecord, text)
    }
}

fn failed(fault: &Fault) -> Rejection {
    match (&fault.cause, fault.index) {
        // The client tries again.
        (Cause::NoInstance(_), _) => {
            Rejection::text(ErrorCode::KafkaStorageError, fault.to_string())
        }
        (_, Some(index)) => at_record(index, fault.to_string()),
        (_, None) => Rejection::text(ErrorCode::InvalidRecord, fault.to_string()),
    }
}

fn dead_letter(record: &Item<'_>, refused: &Refused) -> DeadLetter {
    let owned = |field: Option<&[u8]>| field.map(<[u8]>::to_vec);
    DeadLetter {
        timestamp: record.timestamp,
        key: owned(record.key.as_deref()),
        value: owned(record.value.as_deref()),
        headers: record
            .headers
            .into_iter()
            .flatten()
            .map(|header| (header.key.to_vec(), owned(header.value)))
            .collect(),
        step: refused.step.clone(),
        why: refused.text.clone(),
    }
}

/// The batch with these records.
fn build(batch: &CheckedBatch, items: &[Item<'_>], form: &Form) -> Result<CheckedBatch, Rejection> {
    if form.rules.compacted
        && let Some(item) = items.iter().find(|item| item.key.is_none())
    {
        let why = "Compacted topic cannot accept message without key".to_owned();
        return Err(at_record(item.index, why));
    }
    let header = batch.header();
    let producer = header.producer().map(|stamp| ProducerStamp {
        base_sequence: sequence_before(header.last_sequence(), items.len() - 1),
        ..stamp
    });
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: batch.compression(),
        level: form.rules.compression_level,
        producer,
        transactional: header.attributes.is_transactional(),
        control: false,
    });
    let mut headers = Vec::new();
    for item in items {
        headers.clear();
        let own = item.headers.into_iter().flatten();
        headers.extend(own.map(|header| (header.key, header.value)));
        builder.push(&NewRecord {
            timestamp: item.timestamp,
            key: item.key.as_deref(),
            value: item.value.as_deref(),
            headers: &headers,
        });
    }
    let mut built = builder
        .finish()
        .map_err(|error| Rejection::text(ErrorCode::InvalidRecord, error.to_string()))?;
    let limits = [
        (
            "max.message.bytes",
            form.rules.max_message_bytes,
            ErrorCode::MessageTooLarge,
        ),
        (
            "segment.bytes",
            form.rules.segment_bytes,
            ErrorCode::RecordListTooLarge,
        ),
    ];
    let exceeded = limits.into_iter().find(|(_, max, _)| built.len() > *max);
    if let Some((setting, bytes_max, error)) = exceeded {
        let why = format!(
            "The record batch has {} bytes after the topic's produce.transforms: {setting} is {bytes_max}.",
            built.len()
        );
        return Err(Rejection::text(error, why));
    }
    if let Some(now) = form.log_append_time {
        built.stamp_log_append_time(now);
    }
    Ok(built)
}
