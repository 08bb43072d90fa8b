//! Rollback detection. Each node stores its own starts and the last position that it saw of every
//! other node. After a start, the others act as witnesses: a position that the node has no record
//! of proves a rollback.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use thalweg_log::GroupId;
use thalweg_model::{BrokerId, Uuid};

use super::caching::StoredScope;
use super::hold::HoldCause;

/// The format of [`History::encode`].
const FORMAT: u32 = 1;

/// Starts that are remembered. A node that has missed more of them is no witness.
const STARTS_MAX: usize = 64;

/// A point in the history of a data directory.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Position {
    #[prost(bytes = "vec", tag = "1")]
    directory: Vec<u8>,
    /// Counts the starts.
    #[prost(uint64, tag = "2")]
    start: u64,
    /// The random id of that start, since a restored directory repeats the start numbers.
    #[prost(bytes = "vec", tag = "3")]
    incarnation: Vec<u8>,
    /// A durable block of the journal.
    #[prost(uint64, tag = "4")]
    block: u64,
}

/// The last position that a witness received from another node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Sighting {
    #[prost(message, required, tag = "1")]
    position: Position,
    /// The witness shut down while the other node still ran, so it has missed the rest.
    #[prost(bool, tag = "2")]
    has_left: bool,
    /// The witness received it in its current process.
    #[prost(bool, tag = "3")]
    is_firsthand: bool,
    /// The witness has crashed since, so the other node may have continued unseen.
    #[prost(bool, tag = "4")]
    has_crashed: bool,
    /// After that crash, the witness has caught up while it was in contact with these nodes.
    #[prost(int32, repeated, tag = "5")]
    met: Vec<i32>,
}

impl Sighting {
    pub(super) fn has_crashed(&self) -> bool {
        self.has_crashed
    }

    pub(super) fn is_firsthand(&self) -> bool {
        self.is_firsthand
    }
}

/// The content of a node's history file. Stored files have the tags 17 and 18, and a sighting's tag 6,
/// so those cannot be reused.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct History {
    #[prost(uint32, tag = "1")]
    format: u32,
    /// Its starts, oldest first, each with the first block that it wrote.
    #[prost(message, repeated, tag = "2")]
    starts: Vec<Position>,
    /// The last start ended with a clean shutdown.
    #[prost(bool, tag = "3")]
    is_stopped: bool,
    /// A witness has shown a rollback, and not all replicas have caught up since.
    #[prost(bool, tag = "4")]
    is_rolled_back: bool,
    /// The nodes that have recently sent a status.
    #[prost(int32, repeated, tag = "5")]
    contacts: Vec<i32>,
    /// Unless one of these nodes shows otherwise, this one may have continued with them after the
    /// state that its disk has.
    #[prost(int32, repeated, tag = "6")]
    awaited: Vec<i32>,
    /// The directory is a copy, so only a witness that has been running all along clears it.
    #[prost(bool, tag = "7")]
    is_copy: bool,
    #[prost(btree_map = "int32, message", tag = "8")]
    sightings: BTreeMap<i32, Sighting>,
    /// As `awaited`, but a witness that has crashed too does not clear them: it would remember the
    /// same if this node had continued and been reverted since.
    #[prost(int32, repeated, tag = "9")]
    strictly_awaited: Vec<i32>,
    /// The metadata log has a start of this node that is missing here, so replicas of topics wait
    /// for all voters. It is no proof, because a node can register before it has saved its start.
    #[prost(bool, tag = "10")]
    lacks_start: bool,
    /// One of the starts has read its own registration. Earlier ones may be of an older release.
    #[prost(bool, tag = "11")]
    has_registered: bool,
    /// The disk may have been reverted, and no witness has seen the end of the start that it shows.
    #[prost(bool, tag = "12")]
    is_unwitnessed: bool,
    /// The nodes that may have seen that end, and have yet to report.
    #[prost(int32, repeated, tag = "13")]
    pending_witnesses: Vec<i32>,
    /// Present from the first start of a copy until its replicas have caught up.
    #[prost(message, optional, tag = "14")]
    unsettled_copy: Option<()>,
    /// The nodes that an operator has given up, and that have not returned since.
    #[prost(int32, repeated, tag = "15")]
    pub(super) given_up: Vec<i32>,
    /// This node was given up and has returned, so the other nodes' logs overrule its own.
    #[prost(bool, tag = "16")]
    pub(super) was_given_up: bool,
    /// The start before the last ended with a clean shutdown.
    #[prost(bool, tag = "19")]
    pub(super) was_stopped: bool,
    /// The nodes without which this one has voted, and whether it is proven to have been rolled back.
    #[prost(btree_map = "int32, bool", tag = "20")]
    pub(super) bypassed: BTreeMap<i32, bool>,
    /// A node that was rolled back has voted without this one, which has not caught up since.
    #[prost(bool, tag = "21")]
    pub(super) keeps_conflicts: bool,
    /// The founding id of the last recovery whose lost nodes were added to `given_up`.
    #[prost(bytes = "vec", tag = "22")]
    pub(super) applied_recovery: Vec<u8>,
    /// Where the write cache may have acknowledged entries that are not durable.
    #[prost(message, optional, tag = "23")]
    pub(super) cache_scope: Option<StoredScope>,
    /// The scopes of caches that were lost, until the replicas have caught up.
    #[prost(message, optional, tag = "24")]
    lost_cache: Option<StoredScope>,
    /// The replicas that were damaged while the disk was in doubt, and whether it showed signs of a
    /// restore. If their files return, they still have to catch up.
    #[prost(btree_map = "uint64, bool", tag = "25")]
    missed_surveys: BTreeMap<u64, bool>,
    /// The part of `lost_cache` whose replicas were damaged when the others had caught up. It is
    /// kept apart, so that other replicas do not wait for its nodes after a later power loss.
    #[prost(message, optional, tag = "26")]
    lost_cache_of_damaged: Option<StoredScope>,
    /// The volume was mounted anew, no witness had kept running, and not all replicas have caught up
    /// since. All volumes may have been reverted. Release 0.5.0 leaves it out.
    #[prost(bool, tag = "27")]
    pub(super) is_cold_start: bool,
    /// The volume was mounted anew or copied, and not all replicas have caught up since. Release 0.5.0
    /// leaves it out.
    #[prost(bool, tag = "28")]
    pub(super) is_remounted: bool,
    /// The nodes whose replicas had sent messages before a clean shutdown, and that had no sighting
    /// then. A node sends its position only after a save. Release 0.6.0 leaves it out.
    #[prost(int32, repeated, tag = "29")]
    unsighted: Vec<i32>,
}

/// A history as it was found at a start.
#[derive(Clone, Debug)]
pub struct StoredHistory {
    /// The last saved content.
    pub bytes: Vec<u8>,
    /// Whether the file is a copy of the one that was saved.
    pub is_copy: bool,
    /// Whether its file system has stayed mounted since, so that it cannot have been reverted.
    pub has_stayed_mounted: bool,
}

impl StoredHistory {
    /// Whether the data directory is a copy, or its volume may have been reverted to a snapshot.
    #[must_use]
    pub(crate) fn may_be_reverted(&self) -> bool {
        self.is_copy || !self.has_stayed_mounted
    }

    /// Whether this history of the stopped `node`, or that of a witness, proves a rollback.
    #[must_use]
    pub(crate) fn shows_rollback(&self, node: BrokerId, witness: &Self) -> bool {
        let [own, witness] =
            [self, witness].map(|stored| History::decode(&stored.bytes[..]).unwrap_or_default());
        let seen = witness.sighting(node).filter(|_| !own.starts.is_empty());
        own.is_rolled_back
            || witness.keeps_conflicts
            || seen.is_some_and(|seen| own.contradicts(&seen.position))
    }
}

impl History {
    /// The history of a node that starts, and has written `block` while it opened its journal.
    pub(super) fn start(
        stored: Option<&StoredHistory>,
        directory: Uuid,
        incarnation: Uuid,
        block: u64,
    ) -> Self {
        let directory = directory.as_bytes().to_vec();
        let is_own = |history: &Self| {
            history.format == FORMAT
                && history
                    .starts
                    .iter()
                    .all(|item| item.directory == directory)
        };
        let decoded = stored.and_then(|stored| Self::decode(&stored.bytes[..]).ok());
        let mut history = decoded.filter(is_own).unwrap_or_default();

        let contacts = std::mem::take(&mut history.contacts);
        let is_copy = stored.is_some_and(|stored| stored.is_copy);
        let is_remounted = stored.is_some_and(|stored| !stored.has_stayed_mounted);
        history.is_remounted |= is_copy || is_remounted;
        if (is_copy || is_remounted && !history.is_stopped) && !history.is_unwitnessed {
            history.is_unwitnessed = true;
            history.pending_witnesses.clone_from(&contacts);
        }
        if is_copy {
            history.unsettled_copy = Some(());
            history.awaited = history.known_nodes().iter().map(|node| node.0).collect();
            history.is_copy = true;
            // A node that was given up may have returned since the copy was made.
            history.given_up.clear();
        } else if !history.is_stopped {
            if is_remounted && history.strictly_awaited.is_empty() {
                history.strictly_awaited.clone_from(&contacts);
            }
            if history.awaited.is_empty() {
                history.awaited = contacts;
                history.is_copy = false;
            }
        }
        for sighting in history.sightings.values_mut() {
            sighting.is_firsthand = false;
            sighting.has_crashed |= is_copy || !history.is_stopped;
        }

        history.starts.push(Position {
            directory,
            start: history.starts.last().map_or(0, |last| last.start) + 1,
            incarnation: incarnation.as_bytes().to_vec(),
            block,
        });
        let forgotten = history.starts.len().saturating_sub(STARTS_MAX);
        history.starts.drain(..forgotten);
        history.format = FORMAT;
        history.was_stopped = std::mem::take(&mut history.is_stopped);
        history
    }

    /// Notes at a start which replicas may lose cached entries. After a clean shutdown they had none.
    pub(super) fn check_cache(&mut self, may_be_lost: impl Fn(GroupId) -> bool) {
        let scope = self.cache_scope.as_ref().filter(|_| !self.was_stopped);
        if let Some(scope) = scope.and_then(|scope| scope.of_groups(may_be_lost)) {
            self.lost_cache = Some(scope.union(&self.lost_cache.take().unwrap_or_default()));
        }
    }

    /// The scopes of the lost caches whose replicas have not caught up yet.
    pub(super) fn lost_caches(&self) -> impl Iterator<Item = &StoredScope> {
        self.lost_cache.iter().chain(&self.lost_cache_of_damaged)
    }

    /// The nodes that this one has ever sighted, or heard from before a clean shutdown.
    pub(super) fn known_nodes(&self) -> BTreeSet<BrokerId> {
        let nodes = self.sightings.keys().chain(&self.unsighted);
        nodes.copied().map(BrokerId).collect()
    }

    /// Adds to the [`Self::known_nodes`].
    pub(super) fn add_known_nodes(&mut self, nodes: impl Iterator<Item = BrokerId>) {
        let known = self.known_nodes();
        let new = nodes.filter(|node| !known.contains(node));
        self.unsighted.extend(new.map(|node| node.0));
    }

    fn current(&self) -> &Position {
        self.starts.last().expect("a history has its own start")
    }

    /// Where this node is when its journal has reached `block`.
    pub(super) fn position(&self, block: u64) -> Position {
        Position {
            block,
            ..self.current().clone()
        }
    }

    /// Whether a witness has seen a position that this directory has no record of.
    fn contradicts(&self, seen: &Position) -> bool {
        let is_forgotten = self.starts.iter().all(|item| item.start > seen.start);
        if seen.directory != self.current().directory || is_forgotten {
            return false;
        }

        let mut starts = self.starts.iter();
        let is_known = starts.any(|item| item.incarnation == seen.incarnation);
        !is_known || starts.next().is_some_and(|next| seen.block >= next.block)
    }

    /// Applies a witness's last sighting of this node. Returns whether it is the first proof of a
    /// rollback.
    pub(super) fn apply_witness_report(
        &mut self,
        witness: BrokerId,
        seen: Option<&Sighting>,
    ) -> bool {
        if seen.is_some_and(|seen| self.contradicts(&seen.position)) {
            self.bypassed
                .entry(witness.0)
                .and_modify(|is_proven| *is_proven = true);
            return !std::mem::replace(&mut self.is_rolled_back, true);
        }
        self.bypassed
            .retain(|&node, is_proven| *is_proven || node != witness.0);

        let seen = seen.filter(|seen| !seen.has_left);
        if remove_node(&mut self.awaited, witness)
            && seen.is_some_and(|seen| seen.is_firsthand || !self.is_copy)
        {
            self.awaited.clear();
        }
        if remove_node(&mut self.strictly_awaited, witness)
            && let Some(seen) = seen
        {
            let is_open = |node: &i32| seen.has_crashed && !seen.met.contains(node);
            self.strictly_awaited.retain(is_open);
        }
        if remove_node(&mut self.pending_witnesses, witness)
            && seen.is_some_and(|seen| !seen.has_crashed)
        {
            self.is_unwitnessed = false;
        }
        false
    }

    /// Checks that this history has the node's previous registration in the metadata log.
    /// `previous` is given only if the disk may have been reverted.
    pub(super) fn check_registration(&mut self, previous: Option<Uuid>) {
        let mut starts = self.starts.iter();
        let is_unknown = previous.is_some_and(|incarnation| {
            starts.all(|item| item.incarnation != incarnation.as_bytes())
        });
        self.lacks_start |= is_unknown && self.has_registered;
        self.has_registered = true;
    }

    pub(super) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back
    }

    /// Whether there is a sign that the disk is older than the node's last run. A crash is none.
    pub(super) fn may_be_restored(&self) -> bool {
        self.cause() != HoldCause::Crashed
    }

    /// The strongest reason to doubt the disk.
    pub(super) fn cause(&self) -> HoldCause {
        if self.is_rolled_back {
            HoldCause::RolledBack
        } else if self.lacks_start {
            HoldCause::UnknownStart
        } else if self.is_copy || self.unsettled_copy.is_some() {
            HoldCause::Copied
        } else {
            HoldCause::Crashed
        }
    }

    /// Whether this node may have committed entries with `node` and forgotten them, even if
    /// witnesses that also crashed are trusted.
    pub(super) fn awaits(&self, node: BrokerId) -> bool {
        self.awaited.contains(&node.0)
    }

    /// Whether `node` is in doubt if a witness that has crashed is trusted only about the nodes
    /// that it has met since.
    pub(super) fn awaits_strictly(&self, node: BrokerId) -> bool {
        self.lacks_start || self.strictly_awaited.contains(&node.0)
    }

    /// Whether a sole voter here may have gained a partner and forgotten it.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.is_unwitnessed || self.lacks_start
    }

    /// Whether a replica was damaged when the others were compared with their peers.
    pub(super) fn has_missed_survey(&self, group: GroupId) -> bool {
        self.missed_surveys.contains_key(&group.0)
    }

    /// Whether the disk then showed signs of a restore.
    pub(super) fn was_restored_while_damaged(&self, group: GroupId) -> bool {
        self.missed_surveys.get(&group.0) == Some(&true)
    }

    /// Clears all suspicion of a rollback, because all open replicas have caught up. The `damaged`
    /// ones keep theirs.
    pub(super) fn settle(&mut self, damaged: &BTreeSet<GroupId>) {
        let is_damaged = |group| damaged.contains(&group);
        (self.missed_surveys).retain(|&group, _| is_damaged(GroupId(group)));
        let is_restored = self.may_be_restored();
        let awaits = !self.awaited.is_empty() || !self.strictly_awaited.is_empty();
        if is_restored || awaits || self.is_in_doubt() {
            for group in damaged {
                *self.missed_surveys.entry(group.0).or_default() |= is_restored;
            }
        }
        let kept = self
            .lost_caches()
            .filter_map(|lost| lost.of_groups(is_damaged));
        self.lost_cache_of_damaged = kept.reduce(|all, lost| all.union(&lost));
        self.lost_cache = None;

        self.awaited.clear();
        self.strictly_awaited.clear();
        (self.is_rolled_back, self.is_copy, self.lacks_start) = (false, false, false);
        self.is_unwitnessed = false;
        self.is_cold_start &= !damaged.is_empty();
        self.is_remounted &= !damaged.is_empty();
        self.pending_witnesses.clear();
        self.unsettled_copy = None;

        for sighting in self.sightings.values_mut().filter(|item| item.has_crashed) {
            for node in &self.contacts {
                if !sighting.met.contains(node) {
                    sighting.met.push(*node);
                }
            }
        }
    }

    pub(super) fn sighting(&self, node: BrokerId) -> Option<&Sighting> {
        self.sightings.get(&node.0)
    }

    /// Records another node's position.
    pub(super) fn record_sighting(&mut self, node: BrokerId, mut position: Position) {
        if let Some(before) = self.sighting(node)
            && before.position.incarnation == position.incarnation
        {
            position.block = position.block.max(before.position.block);
        }

        let sighting = Sighting {
            position,
            is_firsthand: true,
            ..Sighting::default()
        };
        self.sightings.insert(node.0, sighting);
    }

    pub(super) fn set_contacts(&mut self, contacts: &BTreeSet<BrokerId>) {
        self.contacts = contacts.iter().map(|node| node.0).collect();
    }

    /// Notes a clean shutdown, which the contacts outlive.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        for (node, sighting) in &mut self.sightings {
            if self.contacts.contains(node) {
                sighting.has_left = true;
            }
        }
    }

    /// Whether it differs from `other` in more than the blocks that other nodes have written.
    pub(super) fn differs_beyond_blocks(&self, other: &Self) -> bool {
        let without_blocks = |history: &Self| {
            let mut history = history.clone();
            // Clearing these needs no save of its own, because they only make the next start careful.
            (history.is_cold_start, history.is_remounted) = (false, false);
            for sighting in history.sightings.values_mut() {
                sighting.position.block = 0;
            }
            history
        };
        without_blocks(self) != without_blocks(other)
    }
}

/// Removes a node from a list. Returns whether it was there.
fn remove_node(nodes: &mut Vec<i32>, node: BrokerId) -> bool {
    let found = nodes.iter().position(|&item| item == node.0);
    found.map(|at| nodes.remove(at)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITNESS: BrokerId = BrokerId(3);
    const ABSENT: BrokerId = BrokerId(1);

    fn id(number: u8) -> Uuid {
        Uuid::from_bytes([number; 16])
    }

    /// The start with this number, from what an earlier one saved.
    fn restart(saved: &History, is_copy: bool, number: u8, block: u64) -> History {
        let bytes = saved.encode_to_vec();
        let stored = StoredHistory {
            bytes,
            is_copy,
            has_stayed_mounted: false,
        };
        History::start(Some(&stored), id(0), id(number), block)
    }

    fn waits(history: &History) -> [bool; 2] {
        let awaits = history.awaits(ABSENT);
        [awaits, awaits || history.awaits_strictly(ABSENT)]
    }

    /// A node that runs in contact with two others.
    fn running() -> History {
        let mut history = History::start(None, id(0), id(1), 1);
        for node in [ABSENT, WITNESS] {
            history.record_sighting(node, Position::default());
        }
        history.set_contacts(&BTreeSet::from([ABSENT, WITNESS]));
        history
    }

    fn seen(position: Position) -> Sighting {
        Sighting {
            position,
            ..Sighting::default()
        }
    }

    #[test]
    fn a_later_start_or_block_proves_a_rollback() {
        let first = running();
        let second = restart(&first, false, 2, 11);
        let proves = |position| {
            restart(&first, false, 3, 11).apply_witness_report(WITNESS, Some(&seen(position)))
        };

        assert!(!proves(first.position(10)));
        assert!(proves(first.position(11)));
        assert!(proves(second.position(11)));
        assert!(!proves(History::start(None, id(9), id(9), 1).position(99)));

        let mut without_file = History::start(None, id(0), id(3), 11);
        assert!(without_file.apply_witness_report(WITNESS, Some(&seen(first.position(5)))));
    }

    #[test]
    fn after_a_crash_only_a_witness_that_stayed_clears_the_node() {
        let first = running();
        for (is_copy, has_left, is_firsthand, expected) in [
            (false, false, true, [false, false]),
            (false, false, false, [false, true]),
            (false, true, false, [true, true]),
            (true, false, false, [true, true]),
            (true, false, true, [false, false]),
        ] {
            let mut second = restart(&first, is_copy, 2, 11);
            let sighting = Sighting {
                position: first.position(10),
                has_left,
                is_firsthand,
                has_crashed: !is_firsthand,
                ..Sighting::default()
            };
            second.apply_witness_report(WITNESS, Some(&sighting));
            assert_eq!(waits(&second), expected, "{is_copy} {sighting:?}");
            assert_eq!(second.is_in_doubt(), expected[1]);

            // Another restart does not help.
            second.set_contacts(&BTreeSet::from([WITNESS]));
            let mut third = restart(&second, false, 3, 12);
            let sighting = Sighting {
                is_firsthand: true,
                ..seen(second.position(11))
            };
            third.apply_witness_report(WITNESS, Some(&sighting));
            assert_eq!(waits(&third), expected);
            assert_eq!(third.is_in_doubt(), expected[1]);
        }
    }

    #[test]
    fn crashed_witness_clears_a_node_whose_disk_stayed_mounted() {
        let first = running();
        let stored = StoredHistory {
            bytes: first.encode_to_vec(),
            is_copy: false,
            has_stayed_mounted: true,
        };
        let mut second = History::start(Some(&stored), id(0), id(2), 11);
        assert_eq!(waits(&second), [true, true]);
        second.apply_witness_report(WITNESS, Some(&seen(first.position(10))));
        assert_eq!(waits(&second), [false, false]);
    }

    #[test]
    fn restarted_witness_counts_after_a_clean_stop_or_catching_up() {
        const CRASHED: BrokerId = BrokerId(2);
        let first = running();
        for (is_clean, has_caught_up, is_cleared) in [
            (true, false, true),
            (false, true, true),
            (false, false, false),
        ] {
            let mut witness = History::start(None, id(0), id(5), 1);
            witness.record_sighting(CRASHED, first.position(10));
            witness.set_contacts(&BTreeSet::from([ABSENT]));
            if is_clean {
                witness.stop();
            }
            let mut witness = restart(&witness, false, 6, 2);
            witness.set_contacts(&BTreeSet::from([ABSENT]));
            if has_caught_up {
                witness.settle(&BTreeSet::new());
            }

            let mut second = restart(&first, false, 2, 11);
            second.apply_witness_report(WITNESS, witness.sighting(CRASHED));
            assert_eq!(waits(&second), [false, !is_cleared]);
        }
    }

    #[test]
    fn topics_wait_if_the_disk_lacks_a_registered_start() {
        let mut first = running();
        first.check_registration(Some(id(9)));
        first.stop();

        let mut second = restart(&first, false, 2, 11);
        second.check_registration(Some(id(1)));
        assert_eq!(waits(&second), [false, false]);
        second.check_registration(Some(id(9)));
        assert_eq!(waits(&second), [false, true]);
        second.settle(&BTreeSet::new());
        assert_eq!(waits(&second), [false, false]);
    }

    #[test]
    fn a_copy_forgets_which_nodes_were_given_up() {
        let mut first = running();
        first.given_up.push(ABSENT.0);
        assert_eq!(restart(&first, false, 2, 11).given_up, [ABSENT.0]);
        assert!(restart(&first, true, 2, 11).given_up.is_empty());
    }

    #[test]
    fn a_copy_waits_however_it_was_stopped_and_whatever_restarts_follow() {
        for is_clean in [true, false] {
            let mut first = running();
            first.is_stopped = is_clean;
            let mut second = restart(&first, true, 2, 11);
            second.apply_witness_report(WITNESS, Some(&seen(first.position(10))));
            assert!(second.awaits(ABSENT));
            second.stop();
            for is_copy in [false, true] {
                let third = restart(&second, is_copy, 3, 12);
                assert!(third.awaits(ABSENT) && third.cause() == HoldCause::Copied);
            }
        }
    }

    #[test]
    fn after_a_clean_shutdown_only_a_copy_waits() {
        let mut first = running();
        first.stop();
        assert!(first.sighting(WITNESS).unwrap().has_left);
        assert_eq!(waits(&restart(&first, false, 2, 11)), [false, false]);
        assert_eq!(waits(&restart(&first, true, 2, 11)), [true, true]);
    }

    #[test]
    fn only_a_damaged_replica_keeps_the_doubts_of_its_node() {
        let (damaged, open) = (GroupId(7), GroupId(8));
        let mut history = restart(&running(), true, 2, 5);
        assert_eq!(waits(&history), [true, true]);
        history.settle(&BTreeSet::from([damaged]));
        history.stop();

        let mut history = restart(&history, false, 3, 9);
        history.settle(&BTreeSet::from([damaged]));
        assert_eq!(waits(&history), [false, false]);
        assert!(!history.may_be_restored() && !history.has_missed_survey(open));
        assert!(history.was_restored_while_damaged(damaged));

        // It has returned and caught up. Later damage alone is no reason for doubt.
        history.settle(&BTreeSet::new());
        history.settle(&BTreeSet::from([damaged]));
        assert!(!history.has_missed_survey(damaged));
    }
}
