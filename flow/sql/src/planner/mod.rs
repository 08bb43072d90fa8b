//! Resolves names and builds operators, statement by statement. A relation is the index of its node.

mod bind;
mod catalog;
mod from;
mod graph;
mod group;
mod insert;
mod join;
mod over;
mod rewrite;
mod scan;
mod select;
mod settings;
mod windows;

use std::collections::BTreeMap;

use flow_model::Zone;
use flow_plan::{Keyed, Operator, Plan, Position};

use crate::ast::Statement;
use crate::{At, Connectors, Result, fail};

#[derive(Clone)]
pub(crate) struct Planner<'a> {
    connectors: &'a dyn Connectors,
    default_zone: Zone,
    plan: Plan,
    catalog: BTreeMap<String, catalog::Entry>,
    /// The `WITH` clauses in scope, innermost last.
    with: Vec<(String, usize)>,
    /// Inputs and conditions of inner joins, to which `WHERE` may add.
    inner_joins: BTreeMap<usize, ([usize; 2], Vec<flow_expr::Expr>)>,
    /// Input, partition and order of each `ROW_NUMBER` that `WHERE` may still limit.
    row_numbers: BTreeMap<usize, (usize, Vec<usize>, Vec<flow_plan::SortKey>)>,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(default_zone: Zone, connectors: &'a dyn Connectors) -> Self {
        let settings =
            settings::interpret(BTreeMap::new(), default_zone).expect("the defaults are valid");
        let plan = Plan {
            sources: Vec::new(),
            sinks: Vec::new(),
            nodes: Vec::new(),
            settings,
        };
        Self {
            connectors,
            default_zone,
            plan,
            catalog: BTreeMap::new(),
            with: Vec::new(),
            inner_joins: BTreeMap::new(),
            row_numbers: BTreeMap::new(),
        }
    }

    pub(crate) fn execute(&mut self, statement: Statement, position: Position) -> Result {
        self.with.clear();
        match statement {
            Statement::Create {
                name,
                if_missing,
                object,
            } => self.create(&name, if_missing, object),
            Statement::Drop { name, if_exists } => {
                if self.catalog.remove(&name.text).is_some() || if_exists {
                    Ok(())
                } else {
                    self.lookup(&name).map(drop)
                }
            }
            Statement::Insert {
                table,
                hints,
                columns,
                query,
            } => self
                .query(&query)
                .and_then(|node| self.insert(&table, &hints, &columns, node)),
            Statement::Query(query) => self
                .query(&query)
                .and_then(|node| self.print(node, position)),
            Statement::Set(key, value) => self.set(key, value).at(position),
            Statement::NoEffect => Ok(()),
        }
    }

    pub(crate) fn finish(self) -> Result<Plan> {
        let mut plan = self.plan;
        if plan.sinks.is_empty() {
            return fail(
                Position { line: 1, column: 1 },
                "the script has no INSERT and no SELECT",
            );
        }
        for node in &mut plan.nodes {
            match &mut node.operator {
                // In a batch no row is late and no state expires.
                Operator::Source(_, watermark) if plan.settings.batch => *watermark = None,
                Operator::Keyed {
                    keys,
                    logic,
                    ttl_ms,
                } if !plan.settings.batch && expires(logic, &keys[0]) => {
                    *ttl_ms = plan.settings.state_ttl_ms
                }
                _ => {}
            }
        }
        plan.prune();
        Ok(plan)
    }
}

/// The time to live applies to state that time does not clean up anyway.
fn expires(logic: &Keyed, keys: &[usize]) -> bool {
    match logic {
        Keyed::Aggregate(_, window) => window.is_none(),
        // A plain LIMIT, which also guards constant rows, must not start over.
        Keyed::Rank(rank) => rank.window.is_none() && !(keys.is_empty() && rank.order.is_empty()),
        Keyed::Over(_, frame, _) => !matches!(frame, flow_plan::Frame::Range(Some(_))),
        Keyed::Join(_) | Keyed::Normalize | Keyed::Materialize => true,
        Keyed::Sessions(..)
        | Keyed::MergedWindows(_)
        | Keyed::IntervalJoin(..)
        | Keyed::TemporalJoin(..)
        | Keyed::Sort(..) => false,
    }
}
