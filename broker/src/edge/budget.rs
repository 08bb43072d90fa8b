//! Keeps the forwarded topics of an edge node within the disk budget, and saves how far they are.

use std::rc::Rc;

use thalweg_link::edge::budget::{Usage, fit};
use thalweg_metadata::start::WhenFull;
use thalweg_model::{Offset, Tick};
use tokio::time::sleep;

use super::outbox::Outbox;
use super::saved::{File, Positions};
use crate::limits::{EDGE_BUDGET_EVERY, EDGE_SAVE_EVERY};
use crate::records::write::Writer;

pub(super) async fn keep(outbox: Rc<Outbox>, writer: Rc<Writer>, mut file: File) {
    let mut save_at = Tick(0);
    loop {
        outbox.follow_topics(&file.positions);
        let (room, has_deleted) = outbox.trim();
        writer.edge_room.set(room);
        let now = outbox.clock.tick();
        if (has_deleted || now >= save_at) && outbox.save(&mut file).await {
            save_at = now.after(EDGE_SAVE_EVERY);
        }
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
            // Old records of a topic that is only compacted are still current.
            let deletable = segments.iter().filter(|of| {
                slot.route.rules.deletable && of.bytes > 0 && of.next_offset <= marks.high_watermark
            });
            groups.push(slot.group);
            usages.push(Usage {
                segments: deletable.map(|of| (of.next_offset, of.bytes)).collect(),
                bytes: segments.iter().map(|of| of.bytes).sum(),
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

    /// Retention gets only what the file calls forwarded, so that a restart does not count it as dropped. Returns whether there
    /// was anything to write.
    async fn save(&self, file: &mut File) -> bool {
        let mut positions = Positions::new();
        self.for_each(|key, slot, _| {
            positions.insert(key, (slot.progress.next(), slot.progress.dropped()));
        });
        // Right after the start, not every partition is led yet.
        for key in self.slots.borrow().keys() {
            if let Some(&saved) = file.positions.get(key) {
                positions.entry(*key).or_insert(saved);
            }
        }
        positions.retain(|_, (next, _)| *next > Offset::ZERO);
        let has_changed = positions != file.positions;
        if has_changed && let Err(error) = file.save(positions).await {
            tracing::warn!(%error, "cannot save the progress of forwarding");
        }
        self.for_each(|key, slot, _| {
            let (saved, _) = file.positions.get(&key).copied().unwrap_or_default();
            self.partitions.move_hold(slot.group, saved);
        });
        has_changed
    }
}
