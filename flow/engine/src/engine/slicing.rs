//! Decides which operators may release a watermark's results in slices, so that no later node can tell.

use flow_plan::{Keyed, MergedWindows, Node, Operator, Plan, WindowShape};

use crate::operators::sink::SharedTables;

/// When a release may take several slices. Later variants are stricter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slicing {
    Always,
    /// Further rows would make the operator skip watermarks, and fall behind other inputs.
    BetweenReads,
    /// A restart between two slices would forget the watermark that the operator has emitted.
    Never,
}

impl Slicing {
    /// Returns what each node and the nodes behind it allow.
    pub(super) fn of_nodes(plan: &Plan, shared_tables: &SharedTables) -> Vec<Self> {
        let mut all = vec![Self::Always; plan.nodes.len()];
        for (index, node) in plan.nodes.iter().enumerate().rev() {
            // Its own timers would see later watermarks too.
            if node.operator.reads_watermark() {
                all[index] = Self::Never;
            }
            let strictest = Self::of_inputs(node, shared_tables).max(all[index]);
            for input in &node.inputs {
                all[*input] = all[*input].max(strictest);
            }
        }
        all
    }

    fn of_inputs(node: &Node, shared_tables: &SharedTables) -> Self {
        match &node.operator {
            Operator::Sink(sink) if shared_tables.shares(*sink) => Self::BetweenReads,
            // A row at the very end of a session continues it, unless a watermark came first.
            Operator::Keyed {
                logic:
                    Keyed::Sessions(..)
                    | Keyed::MergedWindows(MergedWindows {
                        shape: WindowShape::Sessions(_),
                        ..
                    }),
                ..
            } => Self::BetweenReads,
            _ if node.inputs.len() > 1 => Self::BetweenReads,
            _ => Self::Always,
        }
    }

    pub(super) fn is_allowed(self, is_pushing: bool) -> bool {
        self == Self::Always || (self == Self::BetweenReads && !is_pushing)
    }
}
