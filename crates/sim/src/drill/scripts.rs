//! Drills with fixed steps, for cases that once lost records.

use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, ReplicaId, TopicPartition};

use super::{Drill, DrillOutcome, TOPIC_PREFIX};
use crate::node::Crash;
use crate::violation::Violation;

const CONTROLLER: BrokerId = BrokerId(1);
const RESTORED: BrokerId = BrokerId(2);
const INTACT: BrokerId = BrokerId(3);

fn controller_and_brokers(count: usize) -> Vec<Role> {
    [vec![Role::Controller], vec![Role::Broker; count]].concat()
}

/// One of two replicas is restored, and the other starts without its folder, which later returns.
#[must_use]
pub fn restore_beside_damaged_partner(seed: u64, restored_starts_first: bool) -> DrillOutcome {
    Drill::run(seed, controller_and_brokers(2), true, |drill| {
        drill.back_up(RESTORED);
        drill.write()?;
        drill.pass(1_000)?;
        drill.stop(RESTORED, false)?;
        drill.stop(INTACT, false)?;
        drill.restore(RESTORED, true);
        drill.hide_folders(INTACT, TOPIC_PREFIX);

        let first = if restored_starts_first {
            RESTORED
        } else {
            INTACT
        };
        drill.start(&[first].into())?;
        drill.start(&drill.all())?;
        drill.pass(4_000)?;
        drill.return_folders(INTACT)?;
        drill.repair()
    })
}

/// How the logs in [`recover_restored_and_intact`] differ, besides the forgotten record.
#[derive(Clone, Copy, Debug)]
pub struct Histories {
    /// The restored replica has got a record since its restore.
    pub has_new_record: bool,
    /// What was deleted before that.
    pub trimmed: Trimmed,
}

/// Which log starts after the end of the other, because its records were deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trimmed {
    /// The logs overlap.
    Neither,
    /// The intact log has only the forgotten record.
    Intact,
    /// The restored log is empty, unless it has a new record.
    Restored,
}

/// Three of five replicas continue without a record, because one of them was restored. The cluster
/// is then recovered from that one, which has the latest term, and from one that has the record.
///
/// # Panics
/// If the steps do not lead to these histories.
#[must_use]
pub fn recover_restored_and_intact(seed: u64, histories: Histories) -> DrillOutcome {
    let [fourth, fifth, sixth] = [4, 5, 6].map(BrokerId);
    Drill::run(seed, controller_and_brokers(5), true, |drill| {
        drill.back_up(RESTORED);
        drill.stop(fifth, true)?;
        drill.stop(sixth, true)?;
        drill.pass(2_000)?;
        let widest = drill.partitions[drill.partitions.len() - 1];
        if histories.trimmed == Trimmed::Intact {
            drill.write()?;
            drill.write()?;
            drill.delete_records(widest)?;
        }
        drill.write()?;
        let number = drill.last_number;
        drill.pass(2_500)?;
        let intact = drill.world.node(INTACT).served_gauges(widest);
        for id in [RESTORED, INTACT, fourth] {
            drill.stop(id, false)?;
        }

        drill.restore(RESTORED, true);
        drill.start(&[RESTORED, fifth, sixth].into())?;
        drill.give_up(INTACT)?;
        drill.give_up(fourth)?;
        drill.await_state("a majority continues", |it| {
            !it.leaderless().contains(&widest)
        })?;
        if histories.trimmed == Trimmed::Restored {
            (0..3).try_for_each(|_| drill.write())?;
            drill.delete_records(widest)?;
        }
        if histories.has_new_record {
            drill.write()?;
        }

        let restored = drill.world.node(RESTORED).served_gauges(widest);
        let (restored, intact) = restored.zip(intact).expect("both nodes have a replica");
        let trimmed = if restored.log_end <= intact.log_start {
            Trimmed::Intact
        } else if intact.log_end <= restored.log_start {
            Trimmed::Restored
        } else {
            Trimmed::Neither
        };
        assert_eq!(trimmed, histories.trimmed, "the logs are as requested");

        drill.lost = [fourth, fifth, sixth].into();
        drill.recover([CONTROLLER, RESTORED, INTACT].into())?;
        drill.repair()?;
        for id in [RESTORED, INTACT] {
            if !drill
                .world
                .node(id)
                .readable_numbers(widest)
                .contains(&number)
            {
                let detail = format!("{id} lacks record {number}");
                return Err(Violation::new(
                    "a recovery keeps the records of its survivors",
                    detail,
                ));
            }
        }
        Ok(())
    })
}

/// The only controller is restored, and continues with the first broker. The last broker has a
/// metadata record that both lack, and has crashed before it stored that this is committed. The
/// cluster is then recovered from all three.
#[must_use]
pub fn recover_beside_follower_of_restored(seed: u64) -> DrillOutcome {
    let follower = BrokerId(1);
    let roles = vec![Role::Broker, Role::Controller, Role::Broker];
    Drill::run(seed, roles, true, |drill| {
        drill.stop(follower, true)?;
        drill.pass(3_000)?;
        drill.back_up(RESTORED);
        drill.write()?;
        drill.pass(2_500)?;
        drill.stop(RESTORED, false)?;
        drill.stop(INTACT, false)?;

        // A copy would wait for the other node. Nothing tells a revert from a restart.
        drill.restore(RESTORED, false);
        drill.start(&[follower, RESTORED].into())?;
        drill.await_state("the restored controller continues", |it| {
            it.serving().contains(&follower)
        })?;
        drill.recover(drill.all())?;
        drill.repair()
    })
}

/// A replica moves to another node. All other nodes are then reverted and give that node up, and a
/// second move assigns the same replica id elsewhere. The first node returns while the second one
/// leads alone, with `lacks_folders` as a node whose replicas are damaged.
///
/// # Panics
/// If the two moves assign different ids.
#[must_use]
pub fn return_with_reused_replica_id(seed: u64, lacks_folders: bool) -> DrillOutcome {
    Drill::run(seed, controller_and_brokers(4), true, |drill| {
        let pair = drill.partitions[1];
        let mut brokers = [2, 3, 4, 5].map(BrokerId);
        brokers.sort_by_key(|&id| drill.replica_on(id, pair));
        let [given_up, sole_voter, partner, _] = brokers;
        let reverted = &drill.all() - &[given_up].into();

        for &id in &reverted {
            drill.stop(id, true)?;
            drill.back_up(id);
        }
        drill.start(&reverted)?;
        let reused = drill.move_pair([given_up, partner])?;
        drill.write()?;
        drill.world.node(given_up).checkpoint(false);
        drill.pass(2_500)?;

        for id in drill.all() {
            drill.stop(id, true)?;
        }
        for &id in &reverted {
            drill.restore(id, false);
        }
        drill.start(&reverted)?;
        drill.give_up(given_up)?;
        assert_eq!(drill.move_pair([sole_voter, partner])?, reused);

        // The node proves the revert first, after which the controller would await the partner.
        drill.start(&[given_up].into())?;
        drill.stop(given_up, false)?;
        drill.pass(2_000)?;
        drill.stop(partner, false)?;
        drill.pass(4_000)?;
        drill.write()?;

        if lacks_folders {
            drill.hide_folders(given_up, TOPIC_PREFIX);
        }
        drill.start(&[given_up].into())?;
        drill.await_state("the node rejoins", |it| it.serving().contains(&given_up))?;
        drill.pass(10_000)?;
        if drill.replica_on(sole_voter, pair) != reused || drill.leaderless().contains(&pair) {
            return Err(drill.stuck("a node gets only its own replicas replaced"));
        }
        drill.repair()
    })
}

/// Three of five replicas cache a record, and are killed. One is restored, and the folders of the
/// others vanish. The folders of one return, with `loses_power` after its cache is lost. Only that
/// meets the first condition for a loss. The seed must be even.
#[must_use]
pub fn return_folders_with_cached_record(seed: u64, loses_power: bool) -> DrillOutcome {
    let [returning, damaged, fifth, sixth] = [3, 4, 5, 6].map(BrokerId);
    Drill::run(seed, controller_and_brokers(5), true, |drill| {
        drill.back_up(RESTORED);
        drill.stop(fifth, true)?;
        drill.stop(sixth, true)?;
        drill.pass(5_000)?;
        let until = drill.world.schedule.now().after_ms(500);
        drill.world.hung = [(returning, until)].into();
        drill.write()?;
        for id in [RESTORED, returning, damaged] {
            drill.crash(id, Crash::Kill, None);
        }

        drill.restore(RESTORED, false);
        drill.hide_folders(returning, TOPIC_PREFIX);
        drill.hide_folders(damaged, TOPIC_PREFIX);
        drill.start(&drill.all())?;
        drill.pass(3_000)?;
        let crash = if loses_power {
            Crash::PowerLoss
        } else {
            Crash::Kill
        };
        drill.crash(returning, crash, None);
        drill.return_folders(returning)?;
        drill.pass(3_000)?;
        drill.repair()
    })
}

impl Drill {
    fn replica_on(&mut self, id: BrokerId, partition: TopicPartition) -> Option<ReplicaId> {
        Some(self.world.node(id).replica_end(partition)?.replica)
    }

    /// Moves the topic with two replicas to these brokers, and returns the replica of the first.
    fn move_pair(&mut self, to: [BrokerId; 2]) -> Result<Option<ReplicaId>, Violation> {
        self.await_state("all partitions get leaders", |it| {
            it.leaderless().is_empty()
        })?;
        let (pair, now) = (self.partitions[1], self.world.schedule.now());
        self.world.node(CONTROLLER).move_partition(pair, &to, now);
        self.await_state("a reassignment ends", |it| {
            let image = it.world.node(CONTROLLER).image();
            let partition = image.and_then(|image| image.partition(pair));
            partition.is_some_and(|partition| partition.brokers().eq(to))
        })?;
        Ok(self.replica_on(to[0], pair))
    }
}
