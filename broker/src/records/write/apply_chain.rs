//! Applies a topic's `produce.transforms` chain to a batch before it is stored. Runs on a transform
//! thread.

use std::borrow::Cow;

use thalweg_model::batch::{
    BatchBuilder, BatchOptions, CheckedBatch, NewRecord, ProducerStamp, Unpacked,
};
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_smartmodule_host::{Cause, Fault, Item, OnRefusal, Refused, Session, Tally};

use super::rejection::Rejection;
use super::sequences::sequence_before;
use crate::cluster::TopicRules;

/// The topic's requirements for the output batch.
#[derive(Clone, Debug)]
pub(super) struct OutputOptions {
    pub(super) rules: TopicRules,
    /// The time that the broker stamped on the records, if it did.
    pub(super) log_append_time: Option<Timestamp>,
    pub(super) on_refusal: OnRefusal,
}

/// A rejected record for the dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DeadLetter {
    pub(super) timestamp: Timestamp,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The step that refused it.
    pub(super) step: String,
    pub(super) reason: String,
}

/// The result of transforming a batch.
#[derive(Debug)]
pub(super) struct Transformed {
    /// The output to store, or why the batch is rejected.
    pub(super) batch: Result<Output, Rejection>,
    /// Records that were left out because a step refused them.
    pub(super) dead_letters: Vec<DeadLetter>,
    /// How often a module failed.
    pub(super) faults: usize,
    /// What the chain did with the records, if the batch is not rejected.
    pub(super) tally: Tally,
}

impl Transformed {
    /// The result for a batch that no step has worked on.
    pub(super) fn new(batch: Result<Output, Rejection>) -> Self {
        Self {
            batch,
            dead_letters: Vec::new(),
            faults: 0,
            tally: Tally::default(),
        }
    }
}

/// The chain's output for a batch.
#[derive(Debug)]
pub(super) enum Output {
    /// No record passed.
    Empty,
    /// Every record has the same index as in the produced batch.
    Aligned(CheckedBatch),
    /// Records were dropped or added, so the indexes differ from the produced batch.
    Renumbered(CheckedBatch),
}

/// Runs a chain over a batch whose records were checked.
pub(super) fn run(
    session: &mut Session,
    batch: CheckedBatch,
    options: &OutputOptions,
) -> Transformed {
    let refuse = |rejection| Transformed::new(Err(rejection));
    let unreadable = |reason: String| refuse(Rejection::text(ErrorCode::InvalidRecord, reason));
    let unpacked = match Unpacked::from_checked(&batch) {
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
    let outcome = session.run_keeping_refused(items.collect(), options.on_refusal);
    let tally = session.take_tally();
    let (result, refused_records) = match outcome {
        Ok(result) => result,
        Err(fault) => {
            session.undo();
            let is_module_fault = !fault.cause.is_temporary();
            return Transformed {
                faults: usize::from(is_module_fault),
                ..refuse(reject_fault(&fault))
            };
        }
    };

    let faults = result.refused.iter().filter(|refused| refused.is_fault);
    let faults = faults.count();
    if options.on_refusal == OnRefusal::Stop
        && let Some(first) = result.refused.first()
    {
        session.undo();
        // The text is also logged and kept, while the record's own error only goes to its producer.
        let rejection = Rejection {
            text: reject_record(first.index, first.discreetly()).text,
            ..reject_record(first.index, first.to_string())
        };
        return Transformed {
            faults,
            ..refuse(rejection)
        };
    }

    let dead_letters = result
        .refused
        .iter()
        .zip(&refused_records)
        .map(|(refused, record)| dead_letter(record, refused));
    let dead_letters = dead_letters.collect();
    let items = &result.items;
    let mut indexes = 0..;
    let is_aligned =
        items.len() == records.len() && items.iter().all(|item| Some(item.index) == indexes.next());
    let output = if items.is_empty() {
        Ok(Output::Empty)
    } else if is_aligned && items.iter().all(Item::is_unchanged) {
        Ok(Output::Aligned(batch))
    } else {
        let built = build(&batch, items, options);
        built.map(if is_aligned {
            Output::Aligned
        } else {
            Output::Renumbered
        })
    };
    if output.is_err() {
        session.undo();
    }

    Transformed {
        batch: output,
        dead_letters,
        faults,
        tally,
    }
}

/// Rejects the batch because of one record.
fn reject_record(index: u32, reason: String) -> Rejection {
    let index = i32::try_from(index).unwrap_or(i32::MAX);
    let text = format!("record {index}: {reason}");
    Rejection {
        records: vec![(index, Some(reason))],
        ..Rejection::text(ErrorCode::InvalidRecord, text)
    }
}

fn reject_fault(fault: &Fault) -> Rejection {
    match (&fault.cause, fault.index) {
        // Clients of both protocols try again.
        (Cause::NoRegistry(_), _) => {
            Rejection::text(ErrorCode::NotEnoughReplicas, fault.to_string())
        }
        // The client tries again.
        (Cause::NoInstance(_), _) => {
            Rejection::text(ErrorCode::KafkaStorageError, fault.to_string())
        }
        (_, Some(index)) => reject_record(index, fault.to_string()),
        (_, None) => Rejection::text(ErrorCode::InvalidRecord, fault.to_string()),
    }
}

fn dead_letter(record: &Item<'_>, refused: &Refused) -> DeadLetter {
    let owned = |field: Option<&[u8]>| field.map(<[u8]>::to_vec);
    // A mask that does not fit the schema leaves JSON, which must not be read with that schema.
    let became_json = matches!(&record.value, Some(Cow::Owned(value))
        if value.starts_with(b"{") && serde_json::from_slice::<serde_json::Value>(value).is_ok());
    DeadLetter {
        timestamp: record.timestamp,
        key: owned(record.key.as_deref()),
        value: owned(record.value.as_deref()),
        headers: record
            .headers
            .into_iter()
            .flatten()
            .filter(|header| {
                !(became_json || refused.is_withheld) || header.key != b"__value_schema_id"
            })
            .map(|header| (header.key.to_vec(), owned(header.value)))
            .collect(),
        step: refused.step.clone(),
        reason: if refused.is_withheld {
            format!(
                "{}; the value is left out, because it may hold what the transforms hide",
                refused.discreet_text
            )
        } else {
            refused.discreet_text.clone()
        },
    }
}

/// Builds the output batch from the transformed records.
fn build(
    batch: &CheckedBatch,
    items: &[Item<'_>],
    options: &OutputOptions,
) -> Result<CheckedBatch, Rejection> {
    if options.rules.compacted
        && let Some(item) = items.iter().find(|item| item.key.is_none())
    {
        let reason = "Compacted topic cannot accept message without key".to_owned();
        return Err(reject_record(item.index, reason));
    }

    let header = batch.header();
    let producer = header.producer().map(|stamp| ProducerStamp {
        base_sequence: sequence_before(header.last_sequence(), items.len() - 1),
        ..stamp
    });
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: batch.compression(),
        level: options.rules.compression_level,
        producer,
        transactional: header.attributes.is_transactional(),
        control: false,
    });

    let mut headers = Vec::new();
    for item in items {
        headers.clear();
        let record_headers = item.headers.into_iter().flatten();
        headers.extend(record_headers.map(|header| (header.key, header.value)));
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
            options.rules.max_message_bytes,
            ErrorCode::MessageTooLarge,
        ),
        (
            "segment.bytes",
            options.rules.segment_bytes,
            ErrorCode::RecordListTooLarge,
        ),
    ];
    let exceeded = limits.into_iter().find(|(_, max, _)| built.len() > *max);
    if let Some((setting, bytes_max, error)) = exceeded {
        let reason = format!(
            "The record batch has {} bytes after the topic's produce.transforms: {setting} is {bytes_max}.",
            built.len()
        );
        return Err(Rejection::text(error, reason));
    }

    if let Some(now) = options.log_append_time {
        built.stamp_log_append_time(now);
    }
    Ok(built)
}

#[cfg(test)]
mod tests {
    use thalweg_model::batch::Headers;

    use super::*;

    #[test]
    fn a_dead_letter_that_became_json_loses_its_schema_header() {
        let mut buffer = Vec::new();
        let header = (&b"__value_schema_id"[..], Some(&b"\0\0\0\0\x01"[..]));
        let headers = Headers::encode([header].into_iter(), &mut buffer);
        let refused = Refused {
            index: 0,
            offset: 0,
            step: "mask-json".to_owned(),
            text: String::new(),
            discreet_text: String::new(),
            is_unbound: false,
            is_withheld: false,
            is_fault: false,
            is_misfit: false,
        };
        for (value, kept) in [
            (Cow::Owned(b"{}".to_vec()), 0),
            (Cow::Owned(b"\x04**".to_vec()), 1),
            (Cow::Borrowed(&b"{}"[..]), 1),
        ] {
            let record = Item {
                index: 0,
                offset: 0,
                timestamp: Timestamp(0),
                key: None,
                value: Some(value),
                headers: Some(headers),
            };
            assert_eq!(dead_letter(&record, &refused).headers.len(), kept);
        }
    }
}
