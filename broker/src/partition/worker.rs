//! Drives the shard's state machine: feeds it events and runs its effects.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use thalweg_cluster::metadata_log;
use thalweg_log::disk::RealDisk;
use thalweg_model::Tick;
use thalweg_replica::{Effect, Shard};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::yield_now;
use tokio::time::{sleep, sleep_until};

use super::Partitions;
use super::group_commit::group_commit_timer;
use super::io_threads::IoCompletion;
use crate::limits::EMPTY_BLOCK_DELAY;
use crate::peers::{LinkEvent, subjects};
use crate::task::spawn_urgent;

/// Starts the driver's tasks on the current local set.
pub(crate) fn spawn(partitions: &Rc<Partitions>, done: UnboundedReceiver<IoCompletion>) {
    register_peer_handlers(partitions);
    spawn_urgent(flush_when_work_arrives(Rc::clone(partitions)));
    spawn_urgent(group_commit_timer(Rc::clone(partitions)));
    spawn_urgent(handle_io_completions(Rc::clone(partitions), done));
    spawn_urgent(timer_loop(Rc::clone(partitions)));
    spawn_urgent(write_empty_block_when_idle(Rc::clone(partitions)));
}

/// Passes peer messages to the shard. The writes that they cause share a block with all others of
/// the same runtime turn.
fn register_peer_handlers(partitions: &Rc<Partitions>) {
    let weak = Rc::downgrade(partitions);
    partitions
        .peers
        .on_replica(move |from, partition, message| {
            if let Some(partitions) = weak.upgrade() {
                let now = partitions.clock.now();
                partitions.with_shard(|shard| {
                    metadata_log::receive(shard, from, partition, message, now);
                });
                partitions.work_arrived.notify_one();
            }
        });

    let weak = Rc::downgrade(partitions);
    partitions
        .peers
        .on_notification(subjects::HEARTBEAT, move |caller, incarnation| {
            if let Some(partitions) = weak.upgrade()
                && let Ok(incarnation) = incarnation.as_ref().try_into()
            {
                let (from, incarnation) = (caller.identity.node, u64::from_be_bytes(incarnation));
                let now = partitions.clock.now();
                partitions.with_shard(|shard| shard.on_heartbeat(from, incarnation, now));
                partitions.work_arrived.notify_one();
            }
        });

    let weak = Rc::downgrade(partitions);
    partitions
        .peers
        .on_notification(subjects::BUSY, move |caller, _| {
            if let Some(partitions) = weak.upgrade() {
                partitions.with_shard(|shard| shard.on_peer_busy(caller.identity.node));
            }
        });

    let weak = Rc::downgrade(partitions);
    partitions.peers.on_link(move |peer, event| {
        if let Some(partitions) = weak.upgrade()
            && event == LinkEvent::Down
        {
            let now = partitions.clock.now();
            partitions.with_shard(|shard| shard.on_connection_lost(peer, now));
            partitions.work_arrived.notify_one();
        }
    });
}

/// Writes an empty block after the newest journal block if no other follows. Without a successor,
/// damage to that block would look like a torn write.
async fn write_empty_block_when_idle(partitions: Rc<Partitions>) {
    loop {
        partitions.block_written.notified().await;
        sleep(EMPTY_BLOCK_DELAY).await;
        partitions.with_shard(Shard::write_successor_block);
        partitions.run_effects();
    }
}

/// One group commit for all that arrived in this turn of the runtime.
async fn flush_when_work_arrives(partitions: Rc<Partitions>) {
    loop {
        partitions.work_arrived.notified().await;
        // Connections that are ready now go first: their appends share the block.
        yield_now().await;
        partitions.flush();
    }
}

async fn handle_io_completions(
    partitions: Rc<Partitions>,
    mut done: UnboundedReceiver<IoCompletion>,
) {
    while let Some(first) = done.recv().await {
        let mut next = Some(first);
        while let Some(finished) = next {
            partitions.with_shard(|shard| match finished {
                IoCompletion::Block(written, times) => {
                    partitions.metrics.journal.written(times);
                    shard.block_took(written.0, times.written - times.started);
                    shard.block_written(written);
                    partitions.block_written.notify_one();
                }
                IoCompletion::Bulk(written) => {
                    shard.bulk_written(written);
                    // Its references do not wait for further appends.
                    shard.flush(partitions.clock.now());
                }
                IoCompletion::Ranges(written) => {
                    shard.ranges_written(written, partitions.clock.now());
                }
                IoCompletion::Checkpoint(result, elapsed) => {
                    partitions.metrics.journal.checkpointed(elapsed);
                    shard.checkpointed(result);
                }
                IoCompletion::Grown(grown) => shard.journal_grown(grown),
                IoCompletion::LogRemoved(removed) => shard.log_removed(removed),

                IoCompletion::Copied(copied) => shard.copied(*copied),
                IoCompletion::Compacted(compacted) => {
                    shard.compacted(*compacted, partitions.clock.now());
                }
            });
            next = done.try_recv().ok();
        }
        // Work that waited for a block write or for journal space can now proceed.
        partitions.flush();
        if !partitions.is_disk_behind() {
            partitions.disk_turns.update(|turns| turns + 1);
        }
        partitions.capacity_available.notify_waiters();
        partitions.io_completed.notify_waiters();
    }
}

/// Ticks the shard at its deadlines, such as those of waiting fetches and elections.
async fn timer_loop(partitions: Rc<Partitions>) {
    loop {
        let next = partitions.with_shard(|shard| shard.next_deadline());
        partitions.next_deadline.set(next);
        let sleep = sleep_until(
            partitions
                .clock
                .instant(next.unwrap_or(Tick(u64::MAX >> 16))),
        );
        tokio::select! {
            () = sleep, if next.is_some() => {}
            () = partitions.deadline_changed.notified() => continue,
        }
        let now = partitions.clock.now();
        partitions.with_shard(|shard| shard.tick(now));
        partitions.run_effects();
        // A candidate must persist its own vote before it requests others.
        partitions.work_arrived.notify_one();
    }
}

impl Partitions {
    /// Runs the shard's pending effects.
    pub(super) fn run_effects(&self) {
        let spare = self.spare_effects.take();
        let mut effects = self.with_shard(|shard| shard.take_effects(spare));
        for effect in effects.drain(..) {
            self.run_effect(effect);
        }
        self.spare_effects.replace(effects);
    }

    fn run_effect(&self, effect: Effect<RealDisk>) {
        match effect {
            Effect::WriteBlock(write) => {
                let (bytes, entries) = write.size();
                self.metrics.journal.begin(bytes, entries);
                self.io.write_block(write);
            }
            Effect::WriteBulk(job) => self.io.write_bulk(job),
            Effect::WriteStretches(job) => self.io.write_ranges(job),
            Effect::Checkpoint(job) => self.io.checkpoint(job),
            Effect::Grow(job) => self.io.grow(job),

            Effect::Copy(job) => self.io.copy(job),
            Effect::Compact(job) => self.io.compact(job),
            Effect::Complete { ticket, result } => {
                self.appends.borrow_mut().complete(ticket, result);
            }
            Effect::Wake(waiter) => {
                if let Some(wake) = self.fetch_waiters.borrow_mut().remove(&waiter) {
                    // The receiver is dropped when its connection closes.
                    let _closed = wake.send(());
                }
            }
            Effect::LeaderChanged(group) | Effect::InSyncChanged(group) => {
                if let Some(hook) = self.leader_hook.get().and_then(Weak::upgrade) {
                    hook.leader_changed(group);
                }
            }
            Effect::Send {
                to,
                partition,
                message,
            } => {
                if !self.peers.send(to, partition, &message) {
                    self.with_shard(|shard| shard.on_send_failed(partition, &message));
                }
            }
            Effect::Beat {
                to,
                life: incarnation,
            } => {
                let incarnation = Bytes::copy_from_slice(&incarnation.to_be_bytes());
                self.peers.send_heartbeat(to, incarnation);
            }
            Effect::Remove(paths) => self.io.remove(paths),
            Effect::RemoveLog(removal) => self.io.remove_log(removal),
            Effect::Notice(text) => tracing::info!("{text}"),
            Effect::Warning(text) => tracing::warn!("{text}"),
            Effect::Failed(reason) => self.on_storage_failed(&reason),
        }
    }
}
