//! Groups whose members change while replicas are lost for good.

use std::collections::{BTreeMap, VecDeque};

use thalweg_consensus::{MembershipChange, Message, Role};
use thalweg_model::ReplicaId;
use thalweg_model::random::SplitMix64;

use crate::node::{Node, Stable};

const STEPS_MAX: u32 = 20_000;

/// The live replicas by id. Replicas 1 to 3 are the initial voters.
struct Replicas {
    nodes: BTreeMap<ReplicaId, Node>,
    wire: VecDeque<Message>,
    rng: SplitMix64,
}

impl Replicas {
    fn new(seed: u64) -> Self {
        let mut replicas = Self {
            nodes: BTreeMap::new(),
            wire: VecDeque::new(),
            rng: SplitMix64(seed),
        };
        for id in 1..=3 {
            replicas.start(id, Stable::default());
        }
        replicas
    }

    fn start(&mut self, id: u64, stable: Stable) {
        self.nodes.insert(ReplicaId(id), Node::new(id, 3, stable));
    }

    /// Runs until the condition holds for some replica, and returns that replica.
    fn run_until(
        &mut self,
        description: &str,
        mut condition: impl FnMut(&mut Node) -> bool,
    ) -> ReplicaId {
        for _ in 0..STEPS_MAX {
            self.step();
            let found = self
                .nodes
                .iter_mut()
                .find_map(|(&id, node)| condition(node).then_some(id));
            if let Some(found) = found {
                return found;
            }
        }
        panic!("{description}: never");
    }

    fn step(&mut self) {
        let count = u64::try_from(self.nodes.len()).unwrap();
        let at = usize::try_from(self.rng.below(count)).unwrap();
        let node = self.nodes.values_mut().nth(at).unwrap();
        match self.rng.below(10) {
            0 => node.group.tick(|_| false),
            1..=4 => self.wire.extend(node.complete_write()),
            _ => self.deliver(),
        }
        for node in self.nodes.values_mut() {
            self.wire.extend(node.poll());
        }
    }

    fn deliver(&mut self) {
        let waiting = u64::try_from(self.wire.len()).unwrap();
        if waiting == 0 {
            return;
        }
        let pick = usize::try_from(self.rng.below(waiting.min(4))).unwrap();
        let message = self.wire.remove(pick).unwrap();
        if let Some(node) = self.nodes.get_mut(&message.to()) {
            // A rejected message changes nothing, and the sender retries.
            let _rejected = node.group.step(message);
        }
    }

    /// Cuts the power of all replicas, and restarts them from their durable state.
    fn blackout(&mut self) {
        self.wire.clear();
        for (id, node) in std::mem::take(&mut self.nodes) {
            self.start(id.0, node.stable);
        }
    }
}

/// Takes the next step toward these voters. Returns whether the change is complete.
fn step_toward(wanted: &[ReplicaId], node: &mut Node) -> bool {
    let group = &mut node.group;
    if group.role() != Role::Leader {
        return false;
    }
    let caught_up = |id| group.is_caught_up(id);
    match MembershipChange::toward(wanted, &[], group.members(), caught_up) {
        Some(change) => {
            // A change that is rejected now is retried.
            let _later = group.change_members(&change);
            false
        }
        None => group.settled_voters(&[]).is_some_and(|mut voters| {
            voters.sort_unstable();
            voters == wanted
        }),
    }
}

/// Otherwise a cancelled reassignment would count as complete, and then lose a voter.
#[test]
fn the_voters_are_not_settled_while_a_change_is_proposed() {
    let mut replicas = Replicas::new(1);
    let all = [1, 2, 3].map(ReplicaId);
    let leader = replicas.run_until("settled voters", |node| step_toward(&all, node));
    let node = replicas.nodes.get_mut(&leader).expect("it leads");
    assert!(!step_toward(&[leader], node));
    assert!(node.group.may_be_changing());
    assert_eq!(node.group.settled_voters(&[]), None);
}

#[test]
fn elections_do_not_need_members_removed_by_a_completed_change() {
    for seed in 0..200 {
        let mut replicas = Replicas::new(seed);
        replicas.run_until("a leader", |node| node.group.role() == Role::Leader);
        // The third one's disk is gone; it comes back as the fourth.
        replicas.nodes.remove(&ReplicaId(3));
        replicas.start(4, Stable::default());
        let wanted = [1, 2, 4].map(ReplicaId);
        let leader = replicas.run_until("the new voters", |node| step_toward(&wanted, node));
        // The change is over, so another one may be lost.
        replicas.nodes.remove(&leader);
        replicas.blackout();
        replicas.run_until("a leader of those that are left", |node| {
            node.group.role() == Role::Leader
        });
    }
}

/// The raft crate panicked here.
#[test]
fn a_sole_voter_campaigns_again_only_when_its_log_is_durable() {
    let mut node = Node::new(1, 1, Stable::default());
    node.group.campaign();
    node.poll();
    node.group.forget_leader();

    node.group.campaign();
    (0..100).for_each(|_| node.group.tick(|_| true));
    assert_eq!(node.group.role(), Role::Follower { leader: None });
    node.complete_write();
    assert_eq!(node.group.role(), Role::Leader);
}
