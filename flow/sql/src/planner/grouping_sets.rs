//! `GROUPING SETS`, `ROLLUP` and `CUBE`. Each row is copied into each set, with the set's number as
//! one more key.

use std::collections::BTreeSet;

use flow_expr::Expr;
use flow_model::DataType;

use super::Planner;
use super::bind::Scope;
use super::graph::Named;
use super::rewrite::null;
use crate::ast::Term;
use crate::{At, Result, fail};

const SETS_MAX: usize = 4_096;

/// Each set has the indexes of its keys.
pub(super) type Sets = Vec<BTreeSet<usize>>;

pub(super) fn number(value: usize) -> Expr {
    Expr::literal((value as i64).into(), DataType::BigInt)
}

fn product(a: &Sets, b: &Sets) -> Sets {
    a.iter()
        .flat_map(|a| b.iter().map(move |b| a | b))
        .collect()
}

/// `GROUPING(arguments)`: a bit for each one that the set numbered `set` leaves out.
pub(super) fn grouping(sets: &Sets, set: &Expr, arguments: &[usize]) -> Result<Expr, String> {
    let mut branches = Vec::new();
    for (index, keys) in sets.iter().enumerate() {
        if index + 1 < sets.len() {
            branches.push(flow_expr::call("=", vec![set.clone(), number(index)])?);
        }
        branches.push(number(
            arguments
                .iter()
                .fold(0, |bits, key| bits << 1 | usize::from(!keys.contains(key))),
        ));
    }
    flow_expr::call("CASE", branches)
}

/// Fails for the sets whose rows would differ from PostgreSQL's.
pub(super) fn check_sets(scope: &Scope, sets: &Sets, keys: &[Named]) -> Result<(), &'static str> {
    let is_left_out = |at: usize| sets.iter().any(|it| !it.contains(&at));
    // Each equal constant of the query would be taken for the key.
    if (0..keys.len()).any(|at| keys[at].1.as_literal().is_some() && is_left_out(at)) {
        return Err(
            "a constant in a grouping set, rather than a column of a subquery, is not supported",
        );
    } else if !scope.correlation.is_empty() && sets.iter().any(BTreeSet::is_empty) {
        return Err(
            "a correlated subquery cannot have a grand total among its grouping sets; compute the total in a subquery of its own",
        );
    }
    Ok(())
}

impl Planner<'_> {
    /// Sorts the sets, so the empty ones come first. PostgreSQL repeats the groups of a repeated set, and
    /// Flink does not.
    pub(super) fn arranged(&self, mut sets: Sets) -> Sets {
        sets.sort();
        if !self.cluster.is_exact() {
            sets.dedup();
        }
        sets
    }

    /// The sets that an item of `GROUP BY` stands for. Adds its expressions to `keys`, a projection
    /// of `input`.
    pub(super) fn sets(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        input: usize,
        keys: &mut Vec<Named>,
    ) -> Result<Sets> {
        let (function, none) = (term.function(), Sets::from([BTreeSet::new()]));
        let mut all = match function {
            "GROUPING SETS" => Sets::new(),
            "ROW" | "ROLLUP" | "CUBE" => none.clone(),
            _ => {
                let key = self.bind(scope, term)?;
                return Ok([[self.place(input, keys, key)].into()].into());
            }
        };
        let mut prefix = none;
        for part in &term.args {
            let part = self.sets(scope, part, input, keys)?;
            match function {
                "ROW" => all = product(&all, &part),
                "CUBE" => all.extend(product(&all, &part)),
                "ROLLUP" => {
                    prefix = self.arranged(product(&prefix, &part));
                    all.extend(prefix.clone());
                }
                _ => all.extend(part),
            }
            all = self.arranged(all);
            if all.len() > SETS_MAX {
                return fail(
                    term.position,
                    format!("GROUP BY has more than {SETS_MAX} grouping sets"),
                );
            }
        }
        Ok(all)
    }

    /// For each set: the keys or NULL, the set's number, and `arguments`.
    pub(super) fn copy_into_sets(
        &mut self,
        input: usize,
        sets: &Sets,
        keys: &[Named],
        arguments: &[Named],
        term: &Term,
    ) -> Result<usize> {
        let copy = |(index, set): (usize, &BTreeSet<usize>)| {
            let keys = keys.iter().enumerate().map(|(key, (name, expr))| {
                (
                    name.clone(),
                    if set.contains(&key) {
                        expr.clone()
                    } else {
                        null(&expr.data_type)
                    },
                )
            });
            let items = keys
                .chain([("GROUPING".to_owned(), number(index))])
                .chain(arguments.iter().cloned());
            self.project(input, items.collect())
        };
        let copies: Vec<_> = sets.iter().enumerate().map(copy).collect();
        self.union(&copies).at(term.position)
    }
}
