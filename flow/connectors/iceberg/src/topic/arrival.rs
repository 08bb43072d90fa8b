//! Where a record is in its topic, as far as the sink needs to know.

use flow_connector_api::Record;

/// Where a record is in its topic.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    /// Its partition.
    pub partition: i32,
    /// Whether it is in order with the records of all other keys.
    pub is_only_partition: bool,
    /// Whether compaction may have removed an unread record of its key.
    pub may_replace_unread: bool,
    /// Whether it was in the topic at the connector's first start.
    pub is_in_backfill: bool,
    /// Whether only its key and timestamp are noted, and nothing is staged.
    pub is_recalled: bool,
    /// Records that follow it, which help to choose the types of new columns.
    pub later: &'a [Record],
}
