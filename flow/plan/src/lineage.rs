//! Column lineage: a text that describes how each column is computed, regardless of its alias. The
//! text is part of the state format.

use std::collections::BTreeSet;

use flow_expr::{Expr, ExprKind};

use crate::{Attribute, Operator, Plan};

/// By node and column: the name of a column of a source or stateful operator, or a digest of the
/// computation from those.
pub(crate) fn of_columns(plan: &Plan) -> Vec<Vec<String>> {
    let mut all: Vec<Vec<String>> = Vec::new();
    for node in &plan.nodes {
        let input = node.inputs.first().map_or(&[][..], |input| &all[*input]);
        let lineage = |(index, column): (usize, &Attribute)| match &node.operator {
            Operator::Project(exprs) => of_expr(&exprs[index], input),
            Operator::Filter(_)
            | Operator::Windows(..)
            | Operator::Unnest(..)
            | Operator::Lookup(_)
                if index < input.len() =>
            {
                input[index].clone()
            }
            Operator::Windows(time, _) => {
                digest(&format!("{} {}", column.name, input[time.column]))
            }
            Operator::Unnest(expr, _) => {
                digest(&format!("{} {}", index - input.len(), of_expr(expr, input)))
            }
            Operator::Union => {
                let branches: BTreeSet<_> = node
                    .inputs
                    .iter()
                    .map(|input| all[*input][index].as_str())
                    .collect();
                match Vec::from_iter(branches).as_slice() {
                    [same] => (*same).to_owned(),
                    several => digest(&several.join("|")),
                }
            }
            _ => column.name.clone(),
        };
        all.push(node.columns.iter().enumerate().map(lineage).collect());
    }
    all
}

/// Returns the lineage of an expression over columns whose lineage is `input`.
pub(crate) fn of_expr(expr: &Expr, input: &[String]) -> String {
    match &expr.kind {
        ExprKind::Column(index) => input[*index].clone(),
        ExprKind::Literal(_) => digest(&expr.to_string()),
        ExprKind::Field(row, index) => digest(&format!("{}.{index}", of_expr(row, input))),
        ExprKind::Call(function, arguments) => {
            let arguments: Vec<_> = arguments
                .iter()
                .map(|argument| of_expr(argument, input))
                .collect();
            digest(&format!("{function:?}({})", arguments.join(", ")))
        }
    }
}

/// The full text could double in length with each subquery.
fn digest(text: &str) -> String {
    format!("#{:08x}", twox_hash::XxHash32::oneshot(0, text.as_bytes()))
}
