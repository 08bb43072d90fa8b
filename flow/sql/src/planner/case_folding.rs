//! The second reading of a query in which an alias differs from another name only in case. As in the
//! engine for queries, such names are folded to lower case unless a table has them as they are.

use std::collections::BTreeSet;

use flow_model::DataType;

use super::Planner;
use super::bind::Binding;
use super::stored_views::FOLDED_DEPTH_MAX;
use super::subquery::Subquery;
use crate::ast::{Query, TableRef};
use crate::parse::Parser;
use crate::{ErrorKind, Result, fail};

/// What the two readings of a query need to know.
#[derive(Clone, Default)]
pub(crate) struct Reading {
    /// The names of the tables that the query has read, and of their columns and members.
    exact_names: BTreeSet<String>,
    /// Whether this is the second one. It does not number results of one name, so they are ambiguous.
    pub(super) is_folded: bool,
}

fn add_names(names: &mut BTreeSet<String>, name: &str, data_type: &DataType) {
    names.insert(name.to_owned());
    match data_type {
        DataType::Array(inner) | DataType::Map(_, inner) => add_names(names, name, inner),
        DataType::Row(members) => members
            .iter()
            .for_each(|it| add_names(names, &it.name, &it.data_type)),
        _ => {}
    }
}

impl Planner<'_> {
    /// Whether no name of a planned statement would mean another column in lower case.
    pub(super) fn may_fold_all(&self, tokens: &Parser) -> bool {
        !tokens.has_name(|it| self.cluster.case_twins.contains(it))
    }

    /// Plans a query that no other one encloses. Its results keep the names that they are written with.
    pub(super) fn with_folded_aliases(
        &mut self,
        query: &Query,
        tokens: &Parser,
    ) -> Result<Subquery> {
        let of_reader = std::mem::take(&mut self.cluster.reading);
        let planned = self.read_twice(query, tokens);
        self.cluster.reading = of_reader;
        planned
    }

    /// Notes the names of an item of `FROM`, unless the query itself has chosen them.
    pub(super) fn note_exact_names(&mut self, table: &TableRef, columns: &[Binding]) {
        match table {
            TableRef::Windows { input, .. } => self.note_exact_names(input, columns),
            TableRef::Named(name, _)
                if !name.qualifiers.is_empty() || self.with.iter().all(|it| it.0 != name.text) =>
            {
                let names = &mut self.cluster.reading.exact_names;
                names.insert(name.text.clone());
                for column in columns {
                    add_names(names, &column.name, &column.expr.data_type);
                }
                let twins = names.iter().filter(|it| {
                    it.contains(char::is_uppercase) && names.contains(&it.to_lowercase())
                });
                self.cluster.case_twins.extend(twins.cloned());
            }
            _ => {}
        }
    }

    fn read_twice(&mut self, query: &Query, tokens: &Parser) -> Result<Subquery> {
        let mut second = Box::new(self.clone());
        let written = self.subquery(query, None)?;
        let Some(mut parser) = tokens.with_folded_aliases(&self.cluster.reading.exact_names) else {
            return Ok(written);
        };
        if self.cluster.view_depth > FOLDED_DEPTH_MAX {
            return fail(
                query.position,
                "it is nested too deeply for an alias that differs from another name only in case; write it in lower case",
            );
        }
        let mut folded = parser.query()?;
        // A view may have dropped its order.
        folded.order.truncate(query.order.len());
        second.cluster.reading.is_folded = true;
        let mut planned = match second.subquery(&folded, None) {
            Err(error) if error.kind == ErrorKind::Name => {
                return Ok(written);
            }
            other => other?,
        };
        // A natural join can have found more shared columns.
        if planned.width == written.width {
            let mut items = second.identity(planned.node);
            for (item, (name, _)) in items[..written.width]
                .iter_mut()
                .zip(self.identity(written.node))
            {
                second.cluster.rename(&item.0, &name);
                item.0 = name;
            }
            planned.node = second.project(planned.node, items);
        }
        *self = *second;
        Ok(planned)
    }
}
