//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use thalweg_model::batch::StoredBatch;
use thalweg_model::{ErrorCode, Now, Tick, Uuid};

use crate::GroupId;
use crate::effects::{Effects, ReplyToken};
use crate::runtime::BatchError;
use crate::shard::GroupShard;
use crate::share::{
    InitializedTopics, SharePartition, ShareRecord, ShareStateEffects, ShareStateShard,
};
use crate::stored::Record;
use crate::transaction::TransactionRecord;

impl GroupShard {
    #[doc(hidden)]
    pub fn read_by_nobody(&self, id: &GroupId) -> Result<InitializedTopics, (ErrorCode, String)> {
        self.empty_share_group_topics(id)
    }

    #[doc(hidden)]
    pub fn move_share_group(
        &mut self,
        now: Now,
        token: ReplyToken,
        id: &GroupId,
        added: InitializedTopics,
    ) -> Effects {
        self.add_share_group_topics(now, token, id, added)
    }

    #[doc(hidden)]
    pub fn set_read(
        &mut self,
        now: Now,
        token: ReplyToken,
        id: &GroupId,
        initialized: InitializedTopics,
    ) -> Effects {
        self.set_share_group_topics(now, token, id, initialized)
    }
}

impl ShareStateShard {
    #[doc(hidden)]
    pub fn forget_topics(
        &mut self,
        now: Now,
        is_deleted: impl Fn(Uuid) -> bool,
    ) -> ShareStateEffects {
        self.delete_topics(now, is_deleted)
    }
}

impl SharePartition {
    #[doc(hidden)]
    pub fn next_unlock(&self) -> Option<Tick> {
        self.next_lock_expiry()
    }

    #[doc(hidden)]
    pub fn log_starts_at(&mut self, offset: i64) {
        self.update_log_start_offset(offset);
    }
}

impl ShareRecord {
    #[doc(hidden)]
    pub fn each_in_batch(batch: &StoredBatch, visit: impl FnMut(Result<&Self, BatchError>)) {
        Self::for_each_in_batch(batch, visit);
    }
}

impl Record {
    #[doc(hidden)]
    pub fn each_in_batch(batch: &StoredBatch, visit: impl FnMut(Result<&Self, BatchError>)) {
        Self::for_each_in_batch(batch, visit);
    }
}

impl TransactionRecord {
    #[doc(hidden)]
    pub fn each_in_batch(batch: &StoredBatch, visit: impl FnMut(Result<&Self, BatchError>)) {
        Self::for_each_in_batch(batch, visit);
    }
}
