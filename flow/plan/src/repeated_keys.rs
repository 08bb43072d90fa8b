//! Finds the sinks in which a second run overwrites all that a lost run has written.

use std::collections::BTreeSet;

use crate::expressions::columns;
use crate::{Keyed, Operator, Plan};

impl Plan {
    /// Whether each run over the same appended rows writes the same keys to a sink, in whichever
    /// order it reads them. A query that deletes rows does not: a row that has appeared for a
    /// while in one order may never appear in another.
    pub fn repeats_keys(&self, sink: usize) -> bool {
        let prints = self.fingerprints(&vec![Some(String::new()); self.sources.len()], &|_| 0);
        let (table, last) = (&self.sinks[sink].table, self.node_of_sink(sink));
        let mut key = BTreeSet::from_iter(table.routing_columns().chain(table.primary_key.clone()));
        let mut index = self.nodes[last].inputs[0];
        while self.nodes[index].updates {
            let node = &self.nodes[index];
            match &node.operator {
                Operator::Project(exprs) => {
                    key = key.iter().flat_map(|at| columns(&exprs[*at])).collect();
                }
                Operator::Keyed {
                    keys,
                    logic: Keyed::Aggregate(_, None),
                    ..
                } if key.iter().all(|at| *at < keys[0].len())
                    && !self.nodes[node.inputs[0]].updates
                    && !self.folds_updates(index) => {}
                _ => return false,
            }
            index = node.inputs[0];
        }
        prints[index].has_repeatable_rows() && prints[last].row_influence().is_none()
    }
}
