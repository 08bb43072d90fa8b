//! Collects the nodes of a new plan during a rewrite.

use std::collections::BTreeSet;

use flow_expr::Expr;

use crate::{Attribute, Keyed, Node, Operator, Plan};

/// The nodes of the plan that a rewrite is building.
#[derive(Default)]
pub(crate) struct Builder {
    pub(crate) nodes: Vec<Node>,
    /// Projections that must stay as they are.
    pub(crate) pinned: BTreeSet<usize>,
}

impl Builder {
    /// Shares equal nodes, except those whose state already has a name.
    pub(crate) fn add(&mut self, mut node: Node) -> usize {
        node.update_before = false;
        let is_named = matches!(
            &node.operator,
            Operator::Keyed { logic, .. } if !matches!(logic, Keyed::OldRows(_))
        );
        let is_equal = |other: &Node| !is_named && other.inputs == node.inputs && *other == node;
        self.nodes.iter().position(is_equal).unwrap_or_else(|| {
            self.nodes.push(node);
            self.nodes.len() - 1
        })
    }

    /// Adds a node whose output has the columns of its input.
    pub(crate) fn add_after(&mut self, input: usize, operator: Operator) -> usize {
        self.add(Node {
            operator,
            inputs: vec![input],
            optional_in_retractions: Vec::new(),
            ..self.nodes[input].clone()
        })
    }

    /// Adds a copy of `node` that reads other inputs.
    pub(crate) fn add_copy(&mut self, node: &Node, inputs: Vec<usize>) -> usize {
        self.add(Node {
            inputs,
            ..node.clone()
        })
    }

    /// The expressions of a projection that changes nothing.
    pub(crate) fn identity(&self, node: usize) -> Vec<Expr> {
        let columns = self.nodes[node].columns.iter().enumerate();
        columns
            .map(|(index, column)| Expr::column(index, column.data_type.clone()))
            .collect()
    }

    /// A projection that appends columns to those of `input`.
    pub(crate) fn extension(&self, input: usize, appended: Vec<(Attribute, Expr)>) -> Node {
        let (mut node, mut exprs) = (self.nodes[input].clone(), self.identity(input));
        for (column, expr) in appended {
            node.columns.push(column);
            exprs.push(expr);
        }
        (node.operator, node.inputs) = (Operator::Project(exprs), vec![input]);
        node
    }

    /// Replaces the nodes of `plan`. `moved` has the new index of each of its stateful nodes.
    pub(crate) fn install(self, plan: &mut Plan, moved: &[usize]) {
        plan.nodes = self.nodes;
        for state in &mut plan.named_states {
            state.node = moved[state.node];
        }
    }
}

/// The sinks and stateful operators that get the rows of a node.
#[derive(Clone, Copy, Default)]
pub(crate) struct Readers {
    /// The number of paths to them. A rewrite may copy the node for each.
    pub(crate) count: usize,
    pub(crate) any_has_state: bool,
}

impl Plan {
    /// Returns the readers of each node.
    pub(crate) fn readers(&self) -> Vec<Readers> {
        let mut all = vec![Readers::default(); self.nodes.len()];
        for (index, node) in self.nodes.iter().enumerate().rev() {
            let through = match &node.operator {
                operator if operator.is_stateless() => all[index],
                operator => Readers {
                    count: 1,
                    any_has_state: matches!(operator, Operator::Keyed { .. }),
                },
            };
            for input in &node.inputs {
                let readers = &mut all[*input];
                readers.count = readers.count.saturating_add(through.count);
                readers.any_has_state |= through.any_has_state;
            }
        }
        all
    }
}
