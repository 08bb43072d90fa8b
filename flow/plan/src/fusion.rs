//! Operator fusion: merges projections that cannot fail, such as those of views and computed
//! columns, into the operators that follow them.

use flow_expr::Expr;
use flow_model::Value;

use crate::expressions::{
    conjuncts, inline, is_computed, is_repeatable, is_volatile, name, only_chooses, size,
};
use crate::{Node, Operator, Plan};

/// A larger expression is computed once, and not wherever its column is read.
const INLINED_SIZE_MAX: usize = 32;

impl Plan {
    /// The nodes as they run. A projection that cannot fail becomes part of the filters and the
    /// projection behind it, and a union of its one input takes its place. Only those later nodes
    /// see other rows than in the plan.
    pub fn fused_nodes(&self) -> Vec<Node> {
        let mut nodes = self.nodes.clone();
        // What the columns of a node's output stand for, if they are not computed.
        let mut postponed: Vec<Option<Vec<Expr>>> = Vec::new();
        for (index, node) in nodes.iter_mut().enumerate() {
            let mut columns = (node.inputs.first()).and_then(|input| postponed[*input].take());
            match &mut node.operator {
                Operator::Filter(condition) => {
                    if let Some(columns) = &columns {
                        *condition = inline(condition, columns);
                    }
                }
                Operator::Project(exprs) => {
                    if let Some(columns) = columns.take() {
                        *exprs = exprs.iter().map(|expr| inline(expr, &columns)).collect();
                    }
                    let is_cheap =
                        |expr: &Expr| only_chooses(expr) && size(expr) <= INLINED_SIZE_MAX;
                    if exprs.iter().all(is_cheap) && self.leads_to_projection(index) {
                        columns = Some(std::mem::take(exprs));
                        node.operator = Operator::Union;
                    }
                }
                _ => {}
            }
            postponed.push(columns);
        }
        specialize(&mut nodes);
        nodes
    }

    /// Whether a node's rows go to one projection, through nothing but filters.
    fn leads_to_projection(&self, index: usize) -> bool {
        let path = std::iter::successors(self.only_reader(index), |at| self.only_reader(*at));
        let mut operators = path.map(|at| &self.nodes[at].operator);
        let end = operators.find(|operator| !matches!(operator, Operator::Filter(_)));
        matches!(end, Some(Operator::Project(_)))
    }

    /// The node that gets the rows of this one, if there is exactly one.
    pub(crate) fn only_reader(&self, index: usize) -> Option<usize> {
        let mut readers =
            (0..self.nodes.len()).filter(|at| self.nodes[*at].inputs.contains(&index));
        readers.next().filter(|_| readers.next().is_none())
    }
}

/// Specializes filters and projections for the values that the filters before them have fixed.
fn specialize(nodes: &mut [Node]) {
    let is_pure = |expr: &Expr| is_repeatable(expr) && !is_volatile(expr);
    let mut fixed: Vec<Vec<(Expr, Value)>> = Vec::new();
    for node in nodes {
        let mut known = match node.inputs[..] {
            [input] => fixed[input].clone(),
            _ => Vec::new(),
        };
        match &mut node.operator {
            Operator::Union => {}
            Operator::Filter(condition) => {
                condition.specialize(&known, is_pure);
                known.extend(conjuncts(condition).iter().filter_map(fixed_by));
            }
            Operator::Project(exprs) => {
                exprs
                    .iter_mut()
                    .for_each(|expr| expr.specialize(&known, is_pure));
                known.clear();
            }
            _ => known.clear(),
        }
        fixed.push(known);
    }
}

/// The column or field that a condition fixes, with its value.
fn fixed_by(condition: &Expr) -> Option<(Expr, Value)> {
    let ("=", [left, right]) = (name(condition), condition.children()) else {
        return None;
    };
    let value = right.as_literal()?;
    // Of other types, equal values can differ, as the two zeros do.
    let is_exact = match value {
        Value::Int(_) => left.data_type.is_integer(),
        _ => matches!(value, Value::String(_)) && left.data_type == right.data_type,
    };
    (is_exact && !is_computed(left)).then(|| (left.clone(), value.clone()))
}
