//! Gives a key to an updating result whose select list has none, so that its topic can be compacted.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Aggregate, Frame, Keyed, Node, Operator, Reducer};

use super::Planner;
use super::rewrite::{as_column, columns_of};

const NAME: &str = "_row_id";

/// The value of [`crate::HIDDEN_KEY`] for a result of one row.
pub(super) const CONSTANT: &str = "constant";
/// Its value for any other result.
pub(super) const HASH: &str = "hash";

impl Planner<'_> {
    /// Appends the hidden key to the rows. It is a hash of the key that the query has left out, such as
    /// that of its `GROUP BY`. If there is none, it is one of the whole row and of its number among equal rows.
    pub(super) fn with_hidden_key(&mut self, rows: usize, secret: &str) -> Result<usize, String> {
        let width = self.width(rows);
        let all = Vec::from_iter(0..width);
        let found = match self.key_within(rows, &[]) {
            Some(_) => Some((rows, Vec::new())),
            None => self.with_key(rows, &all),
        };
        let is_unique = found.is_some();
        let (wider, key) = match found {
            Some(found) => found,
            None => {
                let (hashed, at) = self.extend(rows, vec![self.row_id(rows, &all, secret)?]);
                let count = Aggregate::new(Reducer::Count, Vec::new(), DataType::BigInt);
                let numbered = self.running(hashed, at, &[], Frame::Rows(None), count)?;
                (numbered, vec![width, width + 1])
            }
        };

        let (mut items, mut name) = (self.identity(wider), NAME.to_owned());
        items.truncate(width);
        while items.iter().any(|it| it.0 == name) {
            name.push('_');
        }
        items.push((name, self.row_id(wider, &key, secret)?));
        let mut node = self.projection(wider, items);
        // Two equal rows can have the same number for a moment, so the sink has to put their changes in order.
        node.unique_keys = Vec::from_iter(is_unique.then(|| vec![width]));
        Ok(self.add(node))
    }

    fn row_id(&self, node: usize, columns: &[usize], secret: &str) -> Result<Expr, String> {
        let values = columns.iter().map(|at| self.column(node, *at));
        flow_expr::row_id(secret, values.collect())
    }

    /// Returns the rows of a node, with the columns of a unique key appended where it lacks them, and
    /// that key. The query needs the columns that are `read`.
    fn with_key(&mut self, index: usize, read: &[usize]) -> Option<(usize, Vec<usize>)> {
        let node = self.node(index).clone();
        match &node.operator {
            Operator::Project(exprs) => {
                let below = read.iter().flat_map(|at| columns_of(&exprs[*at]));
                let (input, key) = self.with_key(node.inputs[0], &Vec::from_iter(below))?;
                Some(self.project_with_key(input, key, exprs.clone(), node.clone()))
            }
            Operator::Filter(condition) => {
                let below = [read, &columns_of(condition)].concat();
                let (input, key) = self.with_key(node.inputs[0], &below)?;
                Some((self.add(self.after(input, node.operator.clone())), key))
            }
            // With its place as the key, one new row would change all those behind it.
            Operator::Keyed {
                logic: Keyed::Rank(rank),
                ..
            } if rank.limit > 1 && !read.contains(&(node.columns.len() - 1)) => {
                let number = node.columns.len() - 1;
                let (input, key) = self.with_key(node.inputs[0], &Vec::from_iter(0..number))?;
                let mut wider = self.after(input, node.operator.clone());
                wider.columns.push(node.columns[number].clone());
                (wider.updates, wider.unique_keys) = (node.updates, vec![key.clone()]);
                let ranked = self.add(wider);
                let own = (0..number).chain([self.width(input)]);
                let exprs = own.map(|at| self.column(ranked, at)).collect();
                Some(self.project_with_key(ranked, key, exprs, node.clone()))
            }
            _ => Some((
                index,
                node.unique_keys.iter().min_by_key(|it| it.len())?.clone(),
            )),
        }
    }

    /// Adds a projection with the columns of `like`, followed by those of the input's `key` that it lacks.
    fn project_with_key(
        &mut self,
        input: usize,
        mut key: Vec<usize>,
        mut exprs: Vec<Expr>,
        mut like: Node,
    ) -> (usize, Vec<usize>) {
        for at in &mut key {
            let known = exprs.iter().position(|it| as_column(it) == Some(*at));
            if known.is_none() {
                like.columns.push(self.node(input).columns[*at].clone());
                exprs.push(self.column(input, *at));
            }
            *at = known.unwrap_or(exprs.len() - 1);
        }
        let node = Node {
            operator: Operator::Project(exprs),
            inputs: vec![input],
            unique_keys: vec![key.clone()],
            ..like
        };
        (self.add(node), key)
    }
}
