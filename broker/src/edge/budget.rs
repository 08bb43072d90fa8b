//! Keeps the forwarded topics of an edge node within the disk budget, and saves how far they are.

use std::rc::Rc;

use thalweg_link::edge::budget::{Usage, fit};
use thalweg_metadata::start::WhenFull;
use thalweg_model::Tick;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::outbox::{Key, Outbox, Slot};
use super::saved::{File, Positions};
use crate::limits::{EDGE_BUDGET_EVERY, EDGE_SAVE_EVERY};
use crate::records::write::Writer;

pub(super) async fn keep(outbox: Rc<Outbox>, writer: Rc<Writer>, file: Rc<Mutex<File>>) {
    let mut save_at = Tick(0);
    loop {
        let mut file = file.lock().await;
        outbox.follow_topics(&file.positions);
        let (room, has_deleted) = outbox.trim();
        writer.edge_room.set(room);
        outbox.save_if_needed(&mut file).await;
        let now = outbox.clock.tick();
        if (has_deleted || now >= save_at) && outbox.save(&mut file).await {
            save_at = now.after(EDGE_SAVE_EVERY);
        }
        drop(file);
        sleep(EDGE_BUDGET_EVERY).await;
    }
}

impl Outbox {
    /// Returns the room for further records, and whether segments were deleted.
    fn trim(&self) -> (u64, bool) {
        let (mut groups, mut usages) = (Vec::new(), Vec::new());
        self.for_each(|_, slot, marks| {
            let sent = slot.progress.next();
            let Ok((segments, unsent_bytes)) = self.partitions.usage(slot.group, sent) else {
                return;
            };
            slot.backlog_bytes = unsent_bytes;
            // Old records of a topic that is only compacted are still current. They count only until they are forwarded, or other
            // topics would lose their records at once.
            let is_deletable = slot.route.rules.deletable;
            let deletable = segments.iter().filter(|of| {
                is_deletable && of.bytes > 0 && of.next_offset <= marks.high_watermark
            });
            groups.push(slot.group);
            usages.push(Usage {
                segments: deletable.map(|of| (of.next_offset, of.bytes)).collect(),
                bytes: if is_deletable {
                    segments.iter().map(|of| of.bytes).sum()
                } else {
                    unsent_bytes
                },
                unsent_bytes,
                sent,
                new_start: None,
            });
        });
        let drops = self.settings.when_full == WhenFull::Drop;
        let room = fit(&mut usages, self.settings.budget_bytes, drops);
        let mut has_deleted = false;
        for (group, usage) in groups.into_iter().zip(usages) {
            has_deleted |= usage.new_start.is_some()
                && self
                    .partitions
                    .delete_records(group, usage.new_start)
                    .is_ok();
        }
        if has_deleted {
            self.partitions.schedule_cleanup();
        }
        (room, has_deleted)
    }

    /// Saves what must not wait: a restart needs it to tell a restored log from one that has sent more.
    pub(super) async fn save_if_needed(&self, file: &mut File) {
        if self.must_save.take() {
            self.save(file).await;
        }
    }

    /// Retention gets only what the file calls forwarded, so that a restart does not count it as dropped. Returns whether there
    /// was anything to write.
    async fn save(&self, file: &mut File) -> bool {
        let saved = |(&key, slot): (&Key, &Slot)| (key, slot.progress.saved());
        let positions: Positions = self.slots.borrow().iter().map(saved).collect();
        let has_changed = positions != file.positions;
        if has_changed && let Err(error) = file.save(positions).await {
            tracing::warn!(%error, "cannot save the progress of forwarding");
        }
        self.for_each(|key, slot, _| {
            let saved = file.positions.get(&key).copied().unwrap_or_default();
            self.partitions.move_hold(slot.group, saved.next);
        });
        has_changed
    }
}
