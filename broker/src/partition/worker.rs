//! The shell around the shard: waits for events, calls the machine, carries out its effects.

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
use super::gather::keep_gathering;
use super::io_threads::Done;
use crate::limits::VOUCH_AFTER;
use crate::peers::{LinkEvent, Subject};
use crate::task::spawn_local;

/// A shard tells another node's that it is there.
const BEAT: Subject = Subject(1);

/// Starts the shell's tasks on the current local set.
pub(crate) fn spawn(partitions: &Rc<Partitions>, done: UnboundedReceiver<Done>) {
    take_messages_of_peers(partitions);
    spawn_local(flush_when_work_arrives(Rc::clone(partitions)));
    spawn_local(keep_gathering(Rc::clone(partitions)));
    spawn_local(take_finished_io(Rc::clone(partitions), done));
    spawn_local(keep_deadlines(Rc::clone(partitions)));
    spawn_local(vouch_when_quiet(Rc::clone(partitions)));
}

/// What other replicas say goes to the shard, and what that makes of it shares a block with all else of the turn.
fn take_messages_of_peers(partitions: &Rc<Partitions>) {
    let here = Rc::downgrade(partitions);
    partitions
        .peers
        .on_replica(move |from, partition, message| {
            if let Some(partitions) = here.upgrade() {
                let now = partitions.clock.now();
                partitions.with_shard(|shard| {
                    metadata_log::receive(shard, from, partition, message, now);
                });
                partitions.work_arrived.notify_one();
            }
        });
    let here = Rc::downgrade(partitions);
    partitions.peers.on_notification(BEAT, move |caller, life| {
        if let Some(partitions) = here.upgrade()
            && let Ok(life) = life.as_ref().try_into()
        {
            let (from, life) = (caller.identity.node, u64::from_be_bytes(life));
            let now = partitions.clock.now();
            partitions.with_shard(|shard| shard.heard(from, life, now));
            partitions.work_arrived.notify_one();
        }
    });
    let here = Rc::downgrade(partitions);
    partitions.peers.on_link(move |peer, event| {
        if let Some(partitions) = here.upgrade()
            && event == LinkEvent::Down
        {
            let now = partitions.clock.now();
            partitions.with_shard(|shard| shard.lost(peer, now));
            partitions.work_arrived.notify_one();
        }
    });
}

/// Has the newest journal block vouched for when no other follows it by itself.
async fn vouch_when_quiet(partitions: Rc<Partitions>) {
    loop {
        partitions.block_came.notified().await;
        sleep(VOUCH_AFTER).await;
        partitions.with_shard(Shard::vouch);
        partitions.carry_out();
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

async fn take_finished_io(partitions: Rc<Partitions>, mut done: UnboundedReceiver<Done>) {
    while let Some(first) = done.recv().await {
        let mut next = Some(first);
        while let Some(finished) = next {
            partitions.with_shard(|shard| match finished {
                Done::Block(written, times) => {
                    partitions.metrics.journal.written(times);
                    shard.block_written(written);
                    partitions.block_came.notify_one();
                }
                Done::Bulk(written) => {
                    shard.bulk_written(written);
                    // Its references do not wait for further appends.
                    shard.flush(partitions.clock.now());
                }
                Done::Stretches(written) => shard.stretches_written(written),
                Done::Checkpoint(result, took) => {
                    partitions.metrics.journal.checkpointed(took);
                    shard.checkpointed(result);
                }
                Done::Grown(grown) => shard.journal_grown(grown),
                Done::LogRemoved(removed) => shard.log_removed(removed),

                Done::Copied(copied) => shard.copied(*copied),
                Done::Compacted(compacted) => shard.compacted(*compacted, partitions.clock.now()),
            });
            next = done.try_recv().ok();
        }
        // What waited for a block to come back, or for room in the journal, may go now.
        partitions.flush();
        partitions.room.notify_waiters();
        partitions.disk_moved.notify_waiters();
    }
}

/// Wakes waiting fetches at their deadlines.
async fn keep_deadlines(partitions: Rc<Partitions>) {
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
        partitions.carry_out();
        // A vote is written before it is asked for.
        partitions.work_arrived.notify_one();
    }
}

impl Partitions {
    /// Carries out what the shard asks for.
    pub(super) fn carry_out(&self) {
        let effects = self.with_shard(|shard| shard.take_effects());
        for effect in effects {
            self.carry_out_one(effect);
        }
    }

    fn carry_out_one(&self, effect: Effect<RealDisk>) {
        match effect {
            Effect::WriteBlock(write) => {
                let (bytes, entries) = write.size();
                self.metrics.journal.begin(bytes, entries);
                self.io.write_block(write);
            }
            Effect::WriteBulk(job) => self.io.write_bulk(job),
            Effect::WriteStretches(job) => self.io.write_stretches(job),
            Effect::Checkpoint(job) => self.io.checkpoint(job),
            Effect::Grow(job) => self.io.grow(job),

            Effect::Copy(job) => self.io.copy(job),
            Effect::Compact(job) => self.io.compact(job),
            Effect::Complete { ticket, result } => {
                self.appends.borrow_mut().complete(ticket, result);
            }
            Effect::Wake(waiter) => {
                if let Some(wake) = self.fetch_waiters.borrow_mut().remove(&waiter) {
                    // A receiver that is gone belonged to a connection that is gone.
                    let _gone = wake.send(());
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
                    self.with_shard(|shard| shard.not_sent(partition, &message));
                }
            }
            Effect::Beat { to, life } => {
                // The other node notices that none came.
                let life = Bytes::copy_from_slice(&life.to_be_bytes());
                let _lost = self.peers.notify(to, BEAT, life);
            }
            Effect::Remove(paths) => self.io.remove(paths),
            Effect::RemoveLog(removal) => self.io.remove_log(removal),
            Effect::Notice(text) => tracing::info!("{text}"),
            Effect::Warning(text) => tracing::warn!("{text}"),
            Effect::Failed(why) => self.on_storage_failed(&why),
        }
    }
}
