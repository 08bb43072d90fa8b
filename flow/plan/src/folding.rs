//! Finds the operators that may emit only the last of several updates of a key.

use crate::{Keyed, Operator, Plan};

const MINI_BATCH: &str = "table.exec.mini-batch.enabled";

impl Plan {
    /// Whether a node may hold its updates back until the end of an epoch. The script must ask for
    /// mini-batches, and the node's rows must go nowhere but to upsert tables, which are then the
    /// same after each commit. The aggregates of a view always may.
    pub fn folds_updates(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let can_fold = match &node.operator {
            Operator::Keyed {
                logic,
                ttl_ms: None,
                ..
            } => match logic {
                Keyed::Aggregate(_, None) => !node.operator.has_user_aggregate(),
                Keyed::Rank(rank) => {
                    rank.window.is_none()
                        && (rank.limit == 1 || rank.numbered)
                        && !self.nodes[node.inputs[0]].updates
                }
                _ => false,
            },
            _ => false,
        };
        if can_fold && self.is_in_view(index) {
            return matches!(
                node.operator,
                Operator::Keyed {
                    logic: Keyed::Aggregate(..),
                    ..
                }
            );
        }
        let setting = self.settings.all.get(MINI_BATCH);
        // Only projections and upsert sinks with its key need no old rows.
        can_fold
            && setting.is_some_and(|value| value.eq_ignore_ascii_case("true"))
            && node.updates
            && !node.update_before
            && self.writes_alone(index)
    }

    /// Whether the sinks that a node feeds are the only ones of their destinations. Otherwise the
    /// order of changes decides which statement's row remains.
    pub(crate) fn writes_alone(&self, index: usize) -> bool {
        self.nodes.iter().enumerate().all(|(root, node)| {
            let Operator::Sink(sink) = node.operator else {
                return true;
            };
            let destination = |sink: usize| {
                let options = &self.sinks[sink].table.options;
                ["topic", "table-name"].map(|key| options.get(key))
            };
            let mut others = (0..self.sinks.len()).filter(|other| *other != sink);
            !self.reachable(|node| node == root)[index]
                || others.all(|other| destination(other) != destination(sink))
        })
    }
}
