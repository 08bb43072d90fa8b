//! `table.exec.state.ttl`, which may differ from statement to statement.

use flow_plan::{Frame, Keyed, Operator};

use super::Planner;

/// The time to live applies to state that time does not clean up anyway.
fn expires(logic: &Keyed, keys: &[usize]) -> bool {
    match logic {
        Keyed::Aggregate(_, window) => window.is_none(),
        // A plain LIMIT, which also guards constant rows, must not start over.
        Keyed::Rank(rank) => rank.window.is_none() && !(keys.is_empty() && rank.order.is_empty()),
        Keyed::Over(_, frame, _) => !matches!(frame, Frame::Range(Some(_))),
        Keyed::Join(_)
        | Keyed::Pattern(_)
        | Keyed::SortedOver(_)
        | Keyed::Normalize
        | Keyed::Materialize
        | Keyed::OldRows(_) => true,
        Keyed::Sessions(..)
        | Keyed::EarlyAggregate(..)
        | Keyed::MergedWindows(_)
        | Keyed::IntervalJoin(..)
        | Keyed::TemporalJoin(..)
        | Keyed::During(_)
        | Keyed::Sort(..) => false,
    }
}

impl Planner<'_> {
    /// What a `STATE_TTL` hint says. In a batch no state expires.
    pub(super) fn hinted(&self, ttl_ms: Option<i64>) -> Option<i64> {
        ttl_ms.filter(|_| !self.plan.settings.batch)
    }

    /// Returns the query with the current time to live in each operator that has no hint.
    pub(super) fn expiring(&mut self, root: usize) -> usize {
        let Some(ttl) = self.hinted(self.plan.settings.state_ttl_ms) else {
            return root;
        };
        let mut copies: Vec<_> = (0..=root).collect();
        let feeds = self.plan.reachable(|node| node == root);
        for index in (0..=root).filter(|index| feeds[*index]) {
            let mut node = self.node(index).clone();
            node.inputs
                .iter_mut()
                .for_each(|input| *input = copies[*input]);
            if let Operator::Keyed {
                keys,
                logic,
                ttl_ms,
            } = &mut node.operator
                && expires(logic, &keys[0])
            {
                ttl_ms.get_or_insert(ttl);
            }
            copies[index] = self.add(node);
        }
        copies[root]
    }
}
