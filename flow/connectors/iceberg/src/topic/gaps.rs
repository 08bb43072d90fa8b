//! Reports the records that cannot stand in for those which compaction has removed before them.

use std::cell::Cell;

use flow_connector_api::{Context, Result};
use flow_kafka::reconcile::{Consumer, Obstacle};

use super::Origin;

/// Reports the gaps that single records reveal, without repeating its warnings.
pub(super) struct Gaps<'a> {
    pub(super) context: &'a Context,
    has_warned: Cell<bool>,
    has_noted_key: Cell<bool>,
    /// Whether the key of a recalled record does not name its row.
    pub(super) has_recalled_other_key: Cell<bool>,
}

impl<'a> Gaps<'a> {
    pub(super) fn new(context: &'a Context) -> Self {
        Self {
            context,
            has_warned: Cell::new(false),
            has_noted_key: Cell::new(false),
            has_recalled_other_key: Cell::new(false),
        }
    }

    pub(super) fn note_unreadable_key(&self) {
        if !self.has_noted_key.replace(true) {
            self.context.log(format_args!(
                "warning: the keys of topic '{}' cannot be read as the table's key; unless each \
                 stands for one row, compaction has removed changes that the table needs",
                self.context.topic
            ));
        }
    }

    /// Reports a gap if a record that cannot stand in for earlier ones may have replaced some.
    pub(super) fn needs_all_changes(&self, origin: Origin<'_>, obstacle: &Obstacle) -> Result<()> {
        if origin.is_recalled {
            self.has_recalled_other_key.set(true);
            return Ok(());
        }
        if !origin.may_replace_unread || self.has_warned.replace(true) {
            return Ok(());
        }
        Consumer::Iceberg.report_proven(self.context, obstacle)
    }
}
