//! `INTERSECT` and `EXCEPT`, by counting each distinct row in both inputs.

use flow_expr::{Expr, call};
use flow_model::DataType;
use flow_plan::{Aggregate, Reducer};

use super::Planner;
use super::rewrite::truth;

impl Planner<'_> {
    pub(super) fn compare(
        &mut self,
        operator: &str,
        inputs: [usize; 2],
        all: bool,
    ) -> Result<usize, String> {
        let width = self.width(inputs[0]);
        let tagged = [0, 1].map(|side| {
            let mut items = self.identity(inputs[side]);
            items.extend([
                ("left".to_owned(), truth(side == 0)),
                ("right".to_owned(), truth(side == 1)),
            ]);
            self.project(inputs[side], items)
        });
        let counts = [0, 1].map(|side| Aggregate {
            filter: Some(width + side),
            ..Aggregate::new(Reducer::Count, Vec::new(), DataType::BigInt)
        });
        let union = self.union(&tagged)?;
        let counted = self.aggregate(union, width, counts.into(), None)?;
        let [left, right] = [0, 1].map(|side| self.column(counted, width + side));
        let zero = Expr::literal(0_i64.into(), DataType::BigInt);
        let copies = match (operator, all) {
            ("INTERSECT", _) => call("LEAST", vec![left, right])?,
            (_, true) => call("-", vec![left, right])?,
            (_, false) => call(
                "IF",
                vec![call("=", vec![right, zero.clone()])?, left, zero.clone()],
            )?,
        };
        let mut rows = self.filter(
            counted,
            vec![call(">", vec![copies.clone(), zero.clone()])?],
        );
        if all {
            // A multiset is a map from element to count.
            let repeated = Expr {
                data_type: DataType::Multiset(DataType::BigInt.into()),
                ..call("MAP", vec![zero, copies])?
            };
            rows = self.unnest(rows, repeated, false, false)?;
        }
        Ok(self.truncate(rows, width))
    }
}
