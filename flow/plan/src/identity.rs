//! How a stateful operator finds the stored row that a change refers to.

use std::collections::BTreeSet;

use flow_expr::ExprKind;
use flow_model::DataType;

use crate::expressions::{columns, is_unused, is_volatile};
use crate::{Keyed, OldRows, Operator, Plan, UnknownRows, digest};

/// The columns in which a change agrees with the row that it replaces or retracts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The identifying columns, in ascending order.
    pub columns: Vec<usize>,
    /// Whether at most one row has each combination, so that a new row replaces the stored one.
    pub is_unique: bool,
}

impl Plan {
    /// The identity of the rows on one input of a stateful node. `None` means all columns.
    pub fn identity(&self, index: usize, side: usize) -> Option<Identity> {
        let Operator::Keyed { keys, logic, .. } = &self.nodes[index].operator else {
            return None;
        };
        let input = self.nodes[index].inputs[side];
        if !self.nodes[input].updates || self.is_in_view(index) {
            return None;
        }

        if let Some(mut key) = self.stored_key(input, &keys[side]) {
            // The search costs a join time, and finds nothing new if all retractions are exact.
            if matches!(logic, Keyed::Join(_)) {
                if !key.iter().all(|column| keys[side].contains(column)) && !self.may_forget(input)
                {
                    return None;
                }
                // These are equal in all rows that the join compares, and narrow its search.
                key.extend(&keys[side]);
                if let Operator::Project(exprs) = &self.nodes[input].operator {
                    key.extend((0..exprs.len()).filter(|column| is_unused(&exprs[*column])));
                }
            }
            return Some(Identity {
                columns: key.into_iter().collect(),
                is_unique: true,
            });
        }

        let volatile = self.volatile_columns(input);
        let stable =
            (0..self.nodes[input].columns.len()).filter(|column| !volatile.contains(column));
        (!volatile.is_empty()).then(|| Identity {
            columns: stable.collect(),
            is_unique: false,
        })
    }

    /// A unique key that pruning has left whole in a projection. One within `preferred` comes
    /// first.
    pub(crate) fn stored_key(&self, index: usize, preferred: &[usize]) -> Option<BTreeSet<usize>> {
        let node = &self.nodes[index];
        let Operator::Project(exprs) = &node.operator else {
            return None;
        };
        // Only some fields of a ROW may have been decoded.
        let is_whole = |column: &usize| {
            !is_unused(&exprs[*column]) && !matches!(exprs[*column].data_type, DataType::Row(_))
        };
        let stored = node
            .unique_keys
            .iter()
            .filter(|key| key.iter().all(is_whole));
        let best = stored.min_by_key(|key| !key.iter().all(|column| preferred.contains(column)));
        best.map(|key| key.iter().copied().collect())
    }

    /// Whether an earlier operator may add a row again without retracting it, because it lacks
    /// state.
    fn may_forget(&self, index: usize) -> bool {
        let upstream = self.nodes.iter().zip(self.reachable(|node| node == index));
        upstream.filter(|(_, feeds)| *feeds).any(|(node, _)| {
            let lacks_rows = matches!(
                node.operator,
                Operator::Keyed {
                    logic: Keyed::OldRows(OldRows {
                        unknown: UnknownRows::MayBeEarlier,
                        ..
                    }),
                    ..
                }
            );
            lacks_rows || (0..node.inputs.len()).any(|side| node.ttl_of_input(side).is_some())
        })
    }

    /// Identifies each column of a node that says nothing about its row, because all branches
    /// compute it in the same way from only constants, the clock, chance and an event's metadata.
    pub fn incidental_columns(&self, index: usize) -> Vec<Option<u64>> {
        let mut all: Vec<Vec<Option<u64>>> = Vec::new();
        for node in &self.nodes[..=index] {
            let of_input = |side: usize, column: usize| all[node.inputs[side]][column];
            let own = (0..node.columns.len()).map(|column| match &node.operator {
                Operator::Source(source, _) => {
                    let declared = &self.sources[*source].table.columns[column];
                    (!declared.belongs_to_row()).then(|| digest(&declared.metadata))
                }
                Operator::Project(exprs) => match &exprs[column].kind {
                    ExprKind::Column(read) => of_input(0, *read),
                    _ => {
                        let read = columns(&exprs[column]).into_iter();
                        let read: Option<Vec<_>> = read.map(|at| of_input(0, at)).collect();
                        Some(digest(&(&exprs[column], read?)))
                    }
                },
                Operator::Union
                | Operator::Filter(_)
                | Operator::Keyed {
                    logic: Keyed::OldRows(_),
                    ..
                } => {
                    let first = *all[node.inputs[0]].get(column)?;
                    let mut others = 1..node.inputs.len();
                    first.filter(|_| others.all(|side| of_input(side, column) == first))
                }
                _ => None,
            });
            let own = own.collect();
            all.push(own);
        }
        all.swap_remove(index)
    }

    /// The columns in which a retraction from this node may differ from its row.
    pub fn volatile_columns(&self, index: usize) -> BTreeSet<usize> {
        let mut all: Vec<BTreeSet<usize>> = Vec::new();
        for node in &self.nodes[..=index] {
            let mut below: BTreeSet<_> = node
                .inputs
                .iter()
                .flat_map(|input| &all[*input])
                .copied()
                .collect();
            let each = 0..node.columns.len();
            all.push(match &node.operator {
                _ if !node.updates => BTreeSet::new(),
                Operator::Source(source, _) => {
                    let table = &self.sources[*source].table;
                    each.filter(|column| !table.columns[*column].belongs_to_row())
                        .collect()
                }
                Operator::Project(exprs) => each
                    .filter(|column| {
                        is_volatile(&exprs[*column])
                            || !columns(&exprs[*column]).is_disjoint(&below)
                    })
                    .collect(),
                Operator::Lookup(_) => {
                    below.extend(each.skip(self.nodes[node.inputs[0]].columns.len()));
                    below
                }
                Operator::Keyed {
                    logic: Keyed::OldRows(old_rows),
                    ..
                } if old_rows.unknown != UnknownRows::NeverAdded => below,
                Operator::Keyed { .. } => BTreeSet::new(),
                _ => below,
            });
        }
        all.swap_remove(index)
    }
}
