//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::group::Group;

impl Group {
    #[doc(hidden)]
    pub fn held_by_others(&self) -> Option<LogIndex> {
        self.min_active_match()
    }

    #[doc(hidden)]
    pub fn end_trust(&mut self) {
        self.forget_leader();
    }

    #[doc(hidden)]
    pub fn tell_all(&mut self) {
        self.broadcast_heartbeat();
    }

    #[doc(hidden)]
    pub fn is_handing_over(&self) -> bool {
        self.is_transferring_leadership()
    }

    #[doc(hidden)]
    pub fn held_by(&self, count: usize) -> LogIndex {
        self.matched_by(count)
    }

    #[doc(hidden)]
    pub fn is_at_rest(&self, is_down: impl Fn(ReplicaId) -> bool) -> bool {
        self.leader_may_quiesce(is_down)
    }

    #[doc(hidden)]
    pub fn may_rest(&self, leader: ReplicaId, term: Term, last: LogIndex) -> bool {
        self.follower_may_quiesce(leader, term, last)
    }

    #[doc(hidden)]
    pub fn reveal(&mut self, start: (LogIndex, Term), terms: &[(LogIndex, Term)]) {
        self.prepend_terms(start, terms);
    }
}
