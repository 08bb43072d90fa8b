//! Lookup joins: `FOR SYSTEM_TIME AS OF` a processing time.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Attribute, JoinKind, Lookup, Operator, Retry, Role, Table};

use super::Planner;
use super::rewrite::{all_of, as_column, columns_of, null, parts, renumber};

/// An expression over the left input, and the column of the table that a condition says it equals.
fn key_of(condition: &Expr, left_width: usize) -> Option<(Expr, usize)> {
    let ("=", [a, b]) = parts(condition) else {
        return None;
    };
    [(a, b), (b, a)].into_iter().find_map(|(key, column)| {
        let index = as_column(column)?.checked_sub(left_width)?;
        let is_left = columns_of(key).into_iter().all(|read| read < left_width);
        let both = |test: fn(&DataType) -> bool| test(&key.data_type) && test(&column.data_type);
        let is_comparable = key.data_type == column.data_type || both(DataType::is_integer);
        (is_left && is_comparable).then(|| (key.clone(), index))
    })
}

impl Planner<'_> {
    /// The table that `node` reads as it is, if its connector can look rows up.
    fn lookup_table(&self, node: usize) -> Result<Table, String> {
        let unsupported =
            "a lookup join, with FOR SYSTEM_TIME AS OF a processing time, needs a 'jdbc' table";
        let node = self.node(node);
        let (Operator::Project(exprs), [input]) = (&node.operator, &node.inputs[..]) else {
            return Err(unsupported.to_owned());
        };
        let Operator::Source(source, _) = self.node(*input).operator else {
            return Err(unsupported.to_owned());
        };
        let table = &self.plan.sources[source].table;
        let is_as_stored = exprs
            .iter()
            .map(as_column)
            .eq((0..table.columns.len()).map(Some));
        if !self.connectors.has_lookups(table) || !is_as_stored {
            return Err(unsupported.to_owned());
        }
        Ok(table.clone())
    }

    /// Looks up the stored columns of a table, and computes its other columns after the join.
    pub(super) fn computed_lookup_join(
        &mut self,
        [left, right]: [usize; 2],
        kind: JoinKind,
        conditions: Vec<Expr>,
        retry: Option<Retry>,
    ) -> Result<usize, String> {
        let (node, width) = (self.node(right).clone(), self.width(left));
        let (Operator::Project(exprs), &[source], Err(_)) =
            (&node.operator, &node.inputs[..], self.lookup_table(right))
        else {
            return self.lookup_join([left, right], kind, conditions, retry);
        };

        let exprs = Vec::from_iter(exprs.iter().map(|it| renumber(it, |column| width + column)));
        let definition = |part: &Expr| Some(exprs[as_column(part)?.checked_sub(width)?].clone());
        let conditions = Vec::from_iter(conditions.iter().map(|it| it.replace(&definition)));
        let key = conditions.iter().find_map(|it| key_of(it, width));
        let stored = self.projection(source, self.identity(source));
        let stored = self.add(stored);
        let joined = self.lookup_join([left, stored], kind, conditions, retry)?;

        // Only a row without a match has NULL in a key.
        let (_, key) = key.expect("the join has a key");
        let is_unmatched = flow_expr::call("IS NULL", vec![self.column(joined, width + key)])?;
        let mut items = self.identity(left);
        for (column, expr) in node.columns.iter().zip(exprs) {
            let value = match as_column(&expr) {
                Some(_) => expr,
                None => flow_expr::call(
                    "CASE",
                    vec![is_unmatched.clone(), null(&expr.data_type), expr],
                )?,
            };
            items.push((column.name.clone(), value));
        }
        Ok(self.project(joined, items))
    }

    fn lookup_join(
        &mut self,
        [left, right]: [usize; 2],
        kind: JoinKind,
        mut conditions: Vec<Expr>,
        retry: Option<Retry>,
    ) -> Result<usize, String> {
        let (table, width) = (self.lookup_table(right)?, self.width(left));
        let keys: Vec<_> = conditions.iter().filter_map(|c| key_of(c, width)).collect();
        if keys.is_empty() {
            return Err("a lookup join needs a condition that compares a column of the table with = to a value of the same type".to_owned());
        }
        if self.connectors.collates_keys(&table) {
            conditions.retain(|c| {
                key_of(c, width).is_none_or(|(key, _)| key.data_type != DataType::String)
            });
        }
        let compared: Vec<_> = keys.iter().map(|(_, column)| *column).collect();
        let lookup = Lookup {
            table,
            keys,
            // With the other keys, as the database may compare them in another way.
            condition: all_of(conditions),
            is_outer: kind == JoinKind::Left,
            is_grouped: false,
            retry,
        };
        let mut node = self.after(left, Operator::Lookup(Box::new(lookup)));
        node.columns
            .extend(self.node(right).columns.iter().map(|column| Attribute {
                role: Role::Plain,
                ..column.clone()
            }));
        if self.key_within(right, &compared).is_none() {
            node.unique_keys.clear();
        }
        Ok(self.add(node))
    }
}
