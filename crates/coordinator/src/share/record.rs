//! The records of `__share_group_state` in Kafka's format: snapshots, with updates between them.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::Timestamp;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_wire::codec::EncodeError;
use thalweg_wire::messages::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, share_snapshot_value,
    share_update_value,
};
use thalweg_wire::record::{
    RecordError, decode_key, decode_value, encode_key, encode_value, key_type,
};
use thalweg_wire::{RecordKey, Str};

use super::state::{DeliveryRange, DeliveryState, ShareChanges, ShareKey, ShareState, StoredShare};
use crate::runtime::{self, BatchError};

/// The schema version of all values.
const VERSION: i16 = 0;

/// One change of a coordinator's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRecord {
    /// A partition's whole state. `None` deletes it.
    Snapshot(ShareKey, Option<Arc<ShareState>>),
    /// The changes since the previous snapshot or update.
    Update(ShareKey, ShareUpdate),
}

/// The changes since the previous snapshot or update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareUpdate {
    /// The epoch of the snapshot that the update applies to.
    pub snapshot: i32,
    /// Epoch of the partition's leader.
    pub leader_epoch: i32,
    /// The changes.
    pub changes: ShareChanges,
}

impl ShareRecord {
    /// The share partition that the record belongs to.
    #[must_use]
    pub fn key(&self) -> &ShareKey {
        match self {
            Self::Snapshot(key, _) | Self::Update(key, _) => key,
        }
    }

    /// Encodes the key and value. A `None` value is a tombstone.
    ///
    /// # Errors
    /// A name is too long for the format.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let group_id = Str::from(self.key().group.as_str());
        let (topic_id, partition) = (self.key().topic, self.key().partition);

        match self {
            Self::Snapshot(_, state) => {
                let key = ShareSnapshotKey {
                    group_id,
                    topic_id,
                    partition,
                };
                let value = state.as_ref().map(|state| snapshot_to_wire(state));
                let value = value.map(|value| encode_value(&value, VERSION));
                Ok((encode_key(&key)?, value.transpose()?))
            }
            Self::Update(_, update) => {
                let key = ShareUpdateKey {
                    group_id,
                    topic_id,
                    partition,
                };
                let value = encode_value(&update_to_wire(update), VERSION)?;
                Ok((encode_key(&key)?, Some(value)))
            }
        }
    }

    /// Decodes a record. Returns `None` for an unknown key type.
    ///
    /// # Errors
    /// The key is missing, or the key or value is malformed.
    pub fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Option<Self>, RecordError> {
        let key = Bytes::copy_from_slice(key.unwrap_or_default());
        let value = value.map(Bytes::copy_from_slice);

        match key_type(&key)? {
            ShareSnapshotKey::TYPE => {
                let wire: ShareSnapshotKey = decode_key(&key)?;
                let key = ShareKey {
                    group: wire.group_id.as_str().into(),
                    topic: wire.topic_id,
                    partition: wire.partition,
                };
                let value = value.as_ref().map(decode_value).transpose()?;
                let state = value.map(|value| Arc::new(snapshot_from_wire(value)));
                Ok(Some(Self::Snapshot(key, state)))
            }
            ShareUpdateKey::TYPE => {
                let wire: ShareUpdateKey = decode_key(&key)?;
                let key = ShareKey {
                    group: wire.group_id.as_str().into(),
                    topic: wire.topic_id,
                    partition: wire.partition,
                };
                let value = value.as_ref().map(decode_value).transpose()?;
                Ok(value.map(|value| Self::Update(key, update_from_wire(value))))
            }
            _ => Ok(None),
        }
    }

    /// The batch of records that are committed together.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn to_batch(records: &[Self], at: Timestamp) -> Result<CheckedBatch, EncodeError> {
        runtime::build(records.iter().map(Self::encode), None, at)
    }

    /// Calls `visit` with each record of a batch, and with an error for corrupt data.
    pub fn for_each_in_batch(batch: &StoredBatch, visit: impl FnMut(Result<&Self, BatchError>)) {
        runtime::for_each_record(batch, Self::decode, visit);
    }
}

fn snapshot_to_wire(state: &ShareState) -> ShareSnapshotValue {
    let delivered = state.share.delivered.iter();
    ShareSnapshotValue {
        snapshot_epoch: state.snapshot,
        state_epoch: state.epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.share.start,
        delivery_complete_count: to_count(state.share.over),
        create_timestamp: state.created_at.0,
        write_timestamp: state.written_at.0,
        state_batches: delivered
            .map(|range| share_snapshot_value::StateBatch {
                first_offset: range.first,
                last_offset: range.last,
                delivery_state: range.state.code(),
                delivery_count: range.count,
            })
            .collect(),
    }
}

fn snapshot_from_wire(value: ShareSnapshotValue) -> ShareState {
    let delivered = value.state_batches.into_iter().map(|wire| DeliveryRange {
        first: wire.first_offset,
        last: wire.last_offset,
        state: DeliveryState::from_code(wire.delivery_state),
        count: wire.delivery_count,
    });
    ShareState {
        epoch: value.state_epoch,
        leader_epoch: value.leader_epoch,
        snapshot: value.snapshot_epoch,
        updates: 0,
        created_at: Timestamp(value.create_timestamp),
        written_at: Timestamp(value.write_timestamp),
        share: StoredShare {
            start: value.start_offset,
            over: from_count(value.delivery_complete_count),
            delivered: delivered.collect(),
        },
    }
}

fn update_to_wire(update: &ShareUpdate) -> ShareUpdateValue {
    let delivered = update.changes.delivered.iter();
    ShareUpdateValue {
        snapshot_epoch: update.snapshot,
        leader_epoch: update.leader_epoch,
        start_offset: update.changes.start,
        delivery_complete_count: to_count(update.changes.over),
        state_batches: delivered
            .map(|range| share_update_value::StateBatch {
                first_offset: range.first,
                last_offset: range.last,
                delivery_state: range.state.code(),
                delivery_count: range.count,
            })
            .collect(),
    }
}

fn update_from_wire(value: ShareUpdateValue) -> ShareUpdate {
    let delivered = value.state_batches.into_iter().map(|wire| DeliveryRange {
        first: wire.first_offset,
        last: wire.last_offset,
        state: DeliveryState::from_code(wire.delivery_state),
        count: wire.delivery_count,
    });
    ShareUpdate {
        snapshot: value.snapshot_epoch,
        leader_epoch: value.leader_epoch,
        changes: ShareChanges {
            start: value.start_offset,
            over: from_count(value.delivery_complete_count),
            delivered: delivered.collect(),
        },
    }
}

fn to_count(complete: u64) -> i32 {
    i32::try_from(complete).unwrap_or(i32::MAX)
}

/// The count is negative if it was written by a version of Kafka that does not track it.
fn from_count(count: i32) -> u64 {
    u64::try_from(count).unwrap_or(0)
}
