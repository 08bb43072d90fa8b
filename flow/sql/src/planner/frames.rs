//! Plans the window functions and frames of queries that the engine's `OVER` lacks.
//!
//! Such a frame is a join: each position in a partition meets the rows between its bounds, and each
//! row gets the aggregate of its position.

use flow_expr::Expr;
use flow_expr::dialect::same_keys;
use flow_model::{DataType, Value};
use flow_plan::{Frame, JoinKind, Reducer};

use super::Planner;
use super::bind::Scope;
use super::dialect::Operand;
use super::join::Request;
use super::rewrite::{as_column, renumber};
use crate::ast::{Bound, Bounds, Order, Term, TermKind, Window};
use crate::{At, Result, fail};

/// The functions that follow from another, `{0}`, the size of the partition, `{1}`, and their arguments.
const DERIVED: [(&str, usize, &str, &str); 3] = [
    (
        "PERCENT_RANK",
        0,
        "RANK",
        "CAST({0} - 1 AS float8) / greatest({1} - 1, 1)",
    ),
    ("CUME_DIST", 0, "COUNT", "CAST({0} AS float8) / {1}"),
    (
        "NTILE",
        1,
        "ROW_NUMBER",
        "CAST(1 + greatest(({0} - 1) / ({1} / greatest({2}, 0) + 1), ({0} - 1 - {1} % {2}) / greatest({1} / {2}, 1)) AS int)",
    ),
];

/// The `PARTITION BY` and the `ORDER BY` of a window.
pub(super) type Layout<'a> = (&'a [Term], &'a [Order]);

/// Where a row is within its partition.
struct Axis {
    place: Expr,
    descends: bool,
    nulls_first: bool,
}

impl Planner<'_> {
    /// Appends a function without arguments to the scope's rows.
    fn counter(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        name: &str,
        (partition, order): Layout<'_>,
    ) -> Result<Expr> {
        let (partition, order) = (partition.to_vec(), order.to_vec());
        let window = Window::Inline {
            partition,
            order,
            frame: Some(Frame::Range(None)),
            bounds: None,
            base: None,
        };
        self.over(scope, &Term::call(name, Vec::new(), term.position), &window)
    }

    /// Binds a window function that follows from others, if the term is one.
    pub(super) fn derived_rank(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        layout: Layout<'_>,
    ) -> Result<Option<Expr>> {
        let found = DERIVED
            .iter()
            .find(|it| (it.0, it.1) == (term.function(), term.args.len()));
        let Some((.., counter, template)) = found.filter(|_| self.function_kind(term).is_some())
        else {
            return Ok(None);
        };
        let mut args = vec![
            self.counter(scope, term, counter, layout)?,
            self.counter(scope, term, "COUNT", (layout.0, &[]))?,
        ];
        args.extend(self.bind_all(scope, &term.args)?);
        self.computed(
            template,
            &Vec::from_iter(args.into_iter().map(Operand::from)),
        )
        .map(Some)
        .at(term.position)
    }

    fn axis(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        layout: Layout<'_>,
        bounds: &Bounds,
    ) -> Result<Axis> {
        let counter = match (bounds.unit, layout.1) {
            ("ROWS", _) => "ROW_NUMBER",
            ("RANGE", order)
                if bounds
                    .ends
                    .iter()
                    .any(|it| matches!(it, Bound::Distance(..))) =>
            {
                let [key] = order else {
                    return fail(
                        term.position,
                        "a RANGE with a distance needs exactly one key in ORDER BY",
                    );
                };
                return Ok(Axis {
                    place: self.bind(scope, &key.term)?,
                    descends: key.descending,
                    nulls_first: key.nulls_first,
                });
            }
            _ => "DENSE_RANK",
        };
        Ok(Axis {
            place: self.counter(scope, term, counter, layout)?,
            descends: false,
            nulls_first: false,
        })
    }

    /// Returns the bounds of the frame at `place`, and the sum of their distances in its unit or in seconds.
    fn ends(
        &mut self,
        place: &Expr,
        descends: bool,
        bounds: &Bounds,
    ) -> Result<([Option<Expr>; 2], f64)> {
        let (mut ends, mut length) = ([None, None], 0.0);
        for (end, bound) in ends.iter_mut().zip(&bounds.ends) {
            *end = match bound {
                Bound::Unbounded => None,
                Bound::Current => Some(place.clone()),
                Bound::Distance(term, follows) => {
                    let args = [
                        self.operand(&mut Scope::default(), term)?,
                        place.clone().into(),
                    ];
                    let (start, distance, size) = match &place.data_type {
                        own if own.is_integer() => ("CAST({1} AS numeric)", "{0}", "{0}"),
                        own if own.is_numeric() => ("{1}", "{0}", "{0}"),
                        DataType::Time(_) => {
                            return fail(
                                term.position,
                                "a job has no RANGE over times of day; order by a timestamp",
                            );
                        }
                        _ => (
                            "{1}",
                            "CAST({0} AS interval)",
                            "extract(epoch FROM CAST({0} AS interval))",
                        ),
                    };
                    let size = self
                        .computed(&format!("CAST({size} AS float8)"), &args[..1])
                        .at(term.position)?;
                    let size = size
                        .as_literal()
                        .map(Value::as_double)
                        .filter(|it| *it >= 0.0);
                    length += size
                        .ok_or("the distance of a frame must be a constant that is not negative")
                        .at(term.position)?;
                    let sign = if *follows == descends { '-' } else { '+' };
                    Some(
                        self.computed(&format!("{start} {sign} {distance}"), &args)
                            .at(term.position)?,
                    )
                }
            };
        }
        Ok((ends, length))
    }

    /// Joins each of the `positions`, whose columns are the `keys` and the place, with the rows of
    /// its frame. The columns of the rows come first.
    fn framed(
        &mut self,
        [rows, mut positions]: [usize; 2],
        mut keys: Vec<Expr>,
        axis: &Axis,
        (ends, length): ([Option<Expr>; 2], f64),
    ) -> Result<usize, String> {
        let (mut columns, mut conditions) = (Vec::from_iter(0..keys.len()), Vec::new());
        // With buckets of about a frame's length in the key, a row meets only the positions near it.
        if let [Some(start), Some(end)] = &ends {
            let number = match axis.place.data_type.is_numeric() {
                true => "CAST({0} AS float8)",
                false if axis.place.data_type.is_temporal() => {
                    "date_part('epoch', nullif(nullif({0}, 'infinity'), '-infinity'))"
                }
                false => "0",
            };
            let length = if length > 0.0 { length } else { 1.0 };
            let template = format!(
                "CAST(floor(greatest(least({number} / {length:e}, 1e15), -1e15)) AS bigint)"
            );
            let bucket = |place: &Expr| self.computed(&template, &[place.clone().into()]);
            let buckets = self.computed(
                "generate_series(least({0}, {1}), greatest({0}, {1}))",
                &[bucket(start)?.into(), bucket(end)?.into()],
            )?;
            keys.push(bucket(&axis.place)?);
            columns.push(self.width(positions));
            positions = self.unnest(positions, buckets, false, false)?;
        }
        let width = self.width(rows);
        for (end, is_start) in ends.into_iter().zip([true, false]) {
            let Some(end) = end else { continue };
            let (extended, at) = self.extend(positions, vec![end]);
            positions = extended;
            let end = renumber(&self.column(positions, at[0]), |it| width + it);
            let outermost = if is_start == axis.nulls_first {
                &end
            } else {
                &axis.place
            };
            let has_null = self.built_in("IS NULL", vec![outermost.clone()])?;
            let operator = if is_start == axis.descends {
                "<="
            } else {
                ">="
            };
            conditions.push(self.built_in(
                "OR",
                vec![
                    has_null,
                    self.built_in(operator, vec![axis.place.clone(), end])?,
                ],
            )?);
        }
        let others = columns
            .into_iter()
            .map(|at| renumber(&self.column(positions, at), |it| width + it));
        conditions.push(same_keys(keys, others.collect())?);
        Ok(self.join(Request::new([rows, positions], JoinKind::Inner, conditions)))
    }

    /// Appends an aggregate over any frame to the scope's rows.
    pub(super) fn over_frame(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        layout: Layout<'_>,
        bounds: &Bounds,
    ) -> Result<Expr> {
        let (mut axis, position) = (self.axis(scope, term, layout, bounds)?, term.position);
        let keys = self
            .bind_all(scope, layout.0)?
            .into_iter()
            .map(|it| self.key(it, false));
        let mut keys = keys.collect::<Result<Vec<_>, _>>().at(position)?;
        let (rows, place) = self.extend(scope.rows(position)?, vec![axis.place]);
        (scope.node, axis.place) = (None, self.column(rows, place[0]));
        let (width, count) = (self.width(rows), keys.len() + 1);

        let named = keys
            .iter()
            .chain([&axis.place])
            .map(|it| (it.to_string(), it.clone()));
        let positions = self.project(rows, named.collect());
        let positions = self.aggregate_by_encoding(positions, count, Vec::new(), None);
        let ends = self.ends(&self.column(positions, count - 1), axis.descends, bounds)?;
        let pairs = self
            .framed([rows, positions], keys.clone(), &axis, ends)
            .at(position)?;

        let mut grouped = term.clone();
        if let TermKind::Call(call) = &mut grouped.kind {
            (call.over, call.order) = (None, layout.1.to_vec());
        }
        let mut items = self.identity(pairs)[width..width + count].to_vec();
        let (calls, result) = self.aggregate_calls(scope, &grouped, pairs, &mut items)?;
        let is_count = calls[0].reducer == Reducer::Count && as_column(&result).is_some();
        let input = self.project(pairs, items);
        let groups = self.aggregate_by_encoding(input, count, calls, None);

        keys.push(axis.place);
        let others = (0..count).map(|at| renumber(&self.column(groups, at), |it| width + it));
        let condition = same_keys(keys, others.collect()).at(position)?;
        scope.node = Some(self.join(Request::new(
            [rows, groups],
            JoinKind::Left,
            vec![condition],
        )));
        let result = renumber(&result, |it| width + count + it);
        match is_count {
            true => self
                .built_in(
                    "COALESCE",
                    vec![result, Expr::literal(Value::Int(0), DataType::BigInt)],
                )
                .at(position),
            false => Ok(result),
        }
    }
}
