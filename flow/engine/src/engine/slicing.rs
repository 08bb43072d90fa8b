//! Decides which operators may release a watermark's results in slices, so that no later node can tell.

use flow_expr::{Expr, ExprKind};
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
    /// Returns what the nodes behind each node allow.
    pub(super) fn of_nodes(plan: &Plan, shared_tables: &SharedTables) -> Vec<Self> {
        let mut all = vec![Self::Always; plan.nodes.len()];
        for (index, node) in plan.nodes.iter().enumerate().rev() {
            let strictest = Self::of_inputs(node, shared_tables).max(all[index]);
            for input in &node.inputs {
                all[*input] = all[*input].max(strictest);
            }
        }
        all
    }

    fn of_inputs(node: &Node, shared_tables: &SharedTables) -> Self {
        match &node.operator {
            Operator::Project(exprs) if exprs.iter().any(reads_watermark) => Self::Never,
            Operator::Filter(expr) | Operator::Unnest(expr, _) if reads_watermark(expr) => {
                Self::Never
            }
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

fn reads_watermark(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call(function, _) if function.name() == "CURRENT_WATERMARK")
        || expr.children().iter().any(reads_watermark)
}
