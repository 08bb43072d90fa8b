//! The second reading of a statement whose names do not match exactly.
//!
//! A name without quotes then means the only table or column that has it in any case. All other such
//! names are folded to lower case, as in PostgreSQL.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Ident, Statement, VisitorMut};
use flow_model::{DataType, Field};

use crate::catalog::{resolve, spelling};
use crate::walk::{visit_relations, walk_mut};
use crate::{Catalog, Result, syntax};

/// The spellings of the names of tables and columns, by their lower case.
#[derive(Default)]
struct Spellings(BTreeMap<String, BTreeSet<String>>);

pub(crate) async fn fold(catalog: &Arc<dyn Catalog>, statement: &mut Statement) {
    let mut relations = BTreeSet::new();
    let _ = visit_relations(statement, |name| {
        let (schema, name) = syntax::table_name(name);
        relations.insert((schema.to_owned(), name.to_owned()));
        ControlFlow::<()>::Continue(())
    });

    let listed = catalog.list(true).await.unwrap_or_default();
    let mut spellings = Spellings::default();
    for (schema, name) in &relations {
        // The name may be that of a `WITH` query or of a function.
        let Ok(table) = resolve(catalog, schema, name).await else {
            continue;
        };
        if let Some((schema, name)) = spelling(&listed, schema, name) {
            spellings.add(schema);
            spellings.add(name);
        }
        spellings.add_fields(table.fields());
        spellings.add_fields(table.typed().as_ref().map_or(&[], |it| it.fields()));
    }
    let _ = walk_mut(statement, &mut spellings);
}

/// Fails for a qualified sort key in another case, which DataFusion notices only when it runs the plan.
pub(crate) fn check_sort_keys(plan: &LogicalPlan) -> Result<()> {
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Sort(sort) = node {
            let schema = sort.input.schema();
            for column in sort.expr.iter().flat_map(|key| key.expr.column_refs()) {
                let mut names = schema.fields().iter().map(|field| field.name());
                if names.any(|it| *it != column.name && it.eq_ignore_ascii_case(&column.name)) {
                    schema.index_of_column(column)?;
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

impl Spellings {
    fn add(&mut self, name: &str) {
        let spellings = self.0.entry(name.to_lowercase()).or_default();
        spellings.insert(name.to_owned());
    }

    fn add_fields(&mut self, fields: &[Field]) {
        for field in fields {
            self.add(&field.name);
            let mut data_type = &field.data_type;
            while let DataType::Array(inner) | DataType::Map(_, inner) = data_type {
                data_type = inner;
            }
            if let DataType::Row(members) = data_type {
                self.add_fields(members);
            }
        }
    }
}

impl VisitorMut for Spellings {
    type Break = ();

    fn pre_visit_ident(&mut self, name: &mut Ident) -> ControlFlow<()> {
        if name.quote_style.is_none() {
            let lower = name.value.to_lowercase();
            match self.0.get(&lower) {
                None => name.value = lower,
                Some(known) if known.len() == 1 => name.value = String::from_iter(known.clone()),
                Some(known) if known.contains(&lower) && !known.contains(&name.value) => {
                    name.value = lower;
                }
                Some(_) => {}
            }
        }
        ControlFlow::Continue(())
    }
}
