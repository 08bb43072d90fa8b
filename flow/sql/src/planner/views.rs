//! Views. As in Flink, a view reads the tables and views that have its names when it is used.

use super::Planner;
use super::catalog::Entry;
use super::cluster::Rules;
use super::inherited_order::Sorted;
use super::namespace::Namespaces;
use crate::ast::{Name, Query};
use crate::{ErrorKind, Result};

/// A declared view, with its latest plan.
#[derive(Clone)]
pub(super) struct View {
    columns: Vec<Name>,
    query: std::sync::Arc<Query>,
    /// The namespaces in which the view's names are resolved.
    namespaces: Namespaces,
    pub(super) rules: Rules,
    pub(super) divides: bool,
    pub(super) follows: bool,
    reads_watermark: bool,
    node: usize,
    sorted: Option<Sorted>,
    /// [`Planner::redefinitions`] when `node` was planned.
    planned_at: usize,
    /// The mode of the statement for which it was planned.
    planned_for: (Rules, [bool; 5]),
}

impl Planner<'_> {
    /// Plans the query of a view, whose rows have no order. Flink accepts an order until the view is read.
    pub(super) fn unordered(&mut self, query: &mut Query) -> Result<usize> {
        match self.query(query) {
            Err(error) if error.kind == ErrorKind::UnboundedSort && query.limit.is_none() => {
                query.order.clear();
                self.query(query)
            }
            planned => planned,
        }
    }

    pub(super) fn view(&mut self, columns: Vec<Name>, mut query: Query) -> Result<Entry> {
        let node = self.unordered(&mut query)?;
        let node = self.rename(node, &columns)?;

        Ok(Entry::View(Box::new(View {
            columns,
            query: query.into(),
            namespaces: self.namespaces.clone(),
            rules: self.cluster.rules,
            divides: self.cluster.divides,
            follows: self.cluster.follows,
            reads_watermark: self.cluster.reads_watermark,
            node,
            sorted: self.sorted.take(),
            planned_at: self.redefinitions,
            planned_for: self.cluster.mode(),
        })))
    }

    /// The rows of a view, planned again if something that it may read has been redefined. A view
    /// of the cluster's tables means what its text would mean in the statement that reads it.
    pub(super) fn rows_of_view(&mut self, name: &Name, mut view: View) -> Result<usize> {
        self.cluster.reads_watermark |= view.reads_watermark;
        let is_suitable = view.rules == Rules::Flink || view.planned_for == self.cluster.mode();
        if view.planned_at == self.redefinitions && is_suitable {
            self.sorted = view.sorted;
            return Ok(view.node);
        }

        // Without its own entry, a view that has come to read itself is an error.
        let path = self.namespaces.path(name);
        let entry = self.catalog.remove(&path).expect("the view was looked up");
        let with = std::mem::take(&mut self.with);
        let rules = self.cluster.rules;
        self.cluster.rules = rules.max(view.rules);
        std::mem::swap(&mut self.namespaces, &mut view.namespaces);
        let planned = self
            .query(&view.query)
            .and_then(|node| self.rename(node, &view.columns));
        std::mem::swap(&mut self.namespaces, &mut view.namespaces);
        (self.with, self.cluster.rules) = (with, rules);

        match planned {
            Ok(node) => {
                (view.node, view.planned_at) = (node, self.redefinitions);
                view.sorted.clone_from(&self.sorted);
                view.planned_for = self.cluster.mode();
                self.catalog.insert(path, Entry::View(Box::new(view)));
                Ok(node)
            }
            Err(error) => {
                self.catalog.insert(path, entry);
                let view = format!("view `{}` is no longer valid", name.text);
                Err(error.in_view(name.position, &view))
            }
        }
    }
}
