//! `INSERT … VALUES` into a table of the cluster. As in PostgreSQL, text and numbers are converted
//! to the types of their columns, and a value that does not fit is an error.

use flow_expr::{Context, Expr, ExprKind, source_types, standard};
use flow_model::exact::{DIGITS_REMEDY, estimate_type};
use flow_model::time::{parse_short_time, parse_short_timestamp};
use flow_model::{DataType, Options, Timestamp, Value, Zone};

use super::Planner;
use super::bind::Scope;
use super::cluster::Rules;
use super::scales::has_variable_scale;
use crate::ast::{Declared, Name, Term, TermKind};
use crate::length::{PLAIN_NUMERIC, check_digits, check_places, is_plain_numeric};
use crate::{Access, At, KEY_COLUMN, Result, fail};

/// Rounds to these places of a second. PostgreSQL rounds a half away from the year 2000.
fn rounded(time: Timestamp, digits: u8) -> Timestamp {
    const YEAR_2000_MS: i64 = 946_684_800_000;
    let step = 10_u32.pow(9 - u32::from(digits));
    let nanos = time.nanos + (step - u32::from(time.millis < YEAR_2000_MS)) / 2;
    Timestamp {
        millis: time.millis + i64::from(nanos / 1_000_000),
        nanos: nanos % 1_000_000,
    }
    .truncate(digits)
}

/// Parses ISO 8601 and PostgreSQL's form. A type without a time zone ignores an offset.
fn timestamp(text: &str, to: &DataType, session: Zone) -> Option<Value> {
    let (date, rest) = text
        .trim()
        .split_once([' ', 'T'])
        .unwrap_or((text.trim(), "0:0"));
    let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z', ' ']).unwrap_or(rest.len()));
    let local = parse_short_timestamp(&format!("{date} {time}"))?;
    let zone = if zone.is_empty() {
        session
    } else {
        Zone::parse(zone.trim())?
    };
    match to {
        DataType::TimestampLtz(digits) => Some(rounded(zone.to_instant(local), *digits).into()),
        DataType::Timestamp(digits) => Some(rounded(local, *digits).into()),
        _ => None,
    }
}

/// Whether text starts with a year, a month and a day. Flink reads `31 Jan 2025` as the year 31.
fn starts_with_date(text: &str) -> bool {
    let date = text.trim().split([' ', 'T']).next().unwrap_or_default();
    matches!(Vec::from_iter(date.split('-'))[..], [year, _, _] if year.len() >= 4)
}

/// Decodes the digits after `\x`.
fn bytes(digits: &str) -> Option<Value> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Vec<u8> = (0..digits.len())
        .step_by(2)
        .map(byte)
        .collect::<Option<_>>()?;
    Some(Value::Bytes(bytes.as_slice().into()))
}

fn convert(value: Expr, to: &DataType, zone: Zone) -> Result<Expr, String> {
    let is_text = value.data_type == DataType::String;
    if let Some(text) = value
        .as_literal()
        .filter(|it| is_text && !it.is_null())
        .map(Value::as_str)
    {
        let literal = |parsed: Option<Value>| {
            let parsed = parsed.ok_or_else(|| format!("'{text:.100}' is not a valid {to}"))?;
            Ok(Expr::literal(parsed, to.clone()))
        };
        if (to.is_timestamp() || *to == DataType::Date) && !starts_with_date(text) {
            return literal(None);
        } else if to.is_timestamp() {
            return literal(timestamp(text, to, zone));
        } else if let DataType::Time(digits) = to {
            let (time, digits) = (parse_short_time(text.trim()), (*digits).min(3));
            if time.is_some_and(|it| it.truncate(digits) != it) {
                return Err(format!(
                    "{to} holds {digits} places of a second, so it cannot hold '{text:.100}'; TIME(3) holds three, and TEXT all"
                ));
            }
            return literal(time.map(|it| it.millis.into()));
        } else if let (DataType::Bytes, Some(digits)) = (to, text.strip_prefix("\\x")) {
            return literal(bytes(digits));
        }
    }
    let value = match (value.as_literal(), &value.data_type, to) {
        (
            Some(Value::Timestamp(time)),
            from,
            DataType::Timestamp(digits) | DataType::TimestampLtz(digits),
        ) => Expr::literal(rounded(*time, *digits).into(), from.clone()),
        (Some(Value::Int(millis)), DataType::Time(_), DataType::Time(digits))
            if Timestamp::from_millis(*millis).truncate(*digits).millis != *millis =>
        {
            return Err(format!("{to} cannot hold {value}; TIME(3) can"));
        }
        _ => value,
    };
    match standard::cast(value.clone(), to, None)? {
        Some(converted) => Ok(converted),
        None if is_text => flow_expr::cast(value, to, None, false),
        None => flow_expr::assign(value, to),
    }
}

/// Converts text to a type as `INSERT` does.
pub fn value_of_text(text: &str, to: &DataType, zone: Zone) -> Option<Value> {
    let converted = convert(
        Expr::literal(Value::string(text), DataType::String),
        to,
        zone,
    )
    .ok()?;
    converted
        .eval(&[], &mut Context::new(zone, 0))
        .ok()
        .filter(|it| !it.is_null())
}

/// Whether it consists of literals, casts and arithmetic, which can be evaluated while planning.
fn is_constant(expr: &Expr) -> bool {
    let ExprKind::Call(function, args) = &expr.kind else {
        return expr.as_literal().is_some();
    };
    matches!(function.name(), "CAST" | "NEGATE" | "+" | "-" | "*" | "/")
        && args.iter().all(is_constant)
}

fn evaluated(expr: &Expr) -> Option<Expr> {
    let value = expr.eval(&[], &mut Context::new(Zone::UTC, 0)).ok()?;
    Some(Expr::literal(value, expr.data_type.clone()))
}

fn has_column(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Column(_)) || expr.children().iter().any(has_column)
}

/// Whether a literal has lost its fraction to an integer, or its magnitude or an integer's digits
/// to a floating-point type.
fn is_changed(given: &Expr, stored: &Expr) -> bool {
    match (given.as_literal(), stored.as_literal(), &given.data_type) {
        (Some(Value::Decimal(digits)), Some(Value::Int(_)), DataType::Decimal(_, scale)) => {
            digits % 10_i128.pow(u32::from(*scale)) != 0
        }
        (Some(Value::Double(number)), Some(Value::Int(_)), _) => number.fract() != 0.0,
        (Some(Value::Int(whole)), Some(Value::Double(number)), _) => {
            // A FLOAT shows fewer digits than it holds.
            format!("{number:.0}") != whole.to_string()
                && stored
                    .to_string()
                    .parse::<f64>()
                    .is_ok_and(|shown| shown.to_string() != whole.to_string())
        }
        (Some(_), Some(Value::Double(number)), _) if *number == 0.0 || number.is_infinite() => {
            let text = given.to_string();
            let mut mantissa = text.chars().take_while(|it| !matches!(it, 'e' | 'E'));
            mantissa.any(|digit| matches!(digit, '1'..='9'))
        }
        _ => false,
    }
}

/// Whether it is a `numeric` without a scale, or an array of them.
fn keeps_places(declared: &Declared) -> bool {
    match declared.data_type {
        DataType::Array(_) => declared.members.first().is_some_and(keeps_places),
        _ => declared.summary == PLAIN_NUMERIC,
    }
}

/// Fails if a step before the last has lost digits that PostgreSQL keeps.
fn check_steps(cell: &Expr, zone: Zone) -> Result<(), String> {
    let mut context = Context::new(zone, 0);
    if !has_column(cell)
        && flow_expr::numeric::evaluate_factors(cell, &[], &mut context).is_ok()
        && context.has_lost_digits
    {
        return Err(format!(
            "a step of this value rounds a tiny decimal to zero or to a few digits; {DIGITS_REMEDY}"
        ));
    }
    Ok(())
}

/// Returns the text of each number or string that a term passes on with all its digits.
fn constants(term: &Term) -> Vec<String> {
    match &term.kind {
        TermKind::Literal(literal) => match literal.as_literal() {
            Some(Value::String(text)) => vec![text.as_str().to_owned()],
            Some(Value::Decimal(_) | Value::Double(_)) => vec![literal.to_string()],
            _ => Vec::new(),
        },
        TermKind::Cast(declared, _) if keeps_places(declared) => constants(&term.args[0]),
        _ if matches!(term.function(), "NEGATE" | "ARRAY") => {
            term.args.iter().flat_map(constants).collect()
        }
        _ => Vec::new(),
    }
}

impl Planner<'_> {
    pub(crate) fn insert_values(
        &mut self,
        name: Name,
        hints: &Options,
        mut listed: Vec<Name>,
        rows: &[Vec<Term>],
    ) -> Result {
        let name = self.without_default_schema(name);
        self.with.clear();
        (self.cluster.rules, self.cluster.is_finite) = (Rules::Stream, false);
        self.cluster.returns_doubles = false;
        self.plan.settings.zone = self.chosen_zone().unwrap_or(Zone::UTC);
        self.plan.settings.drop_nulls = false;
        self.import(&name, Access::Write)?;
        let (table, _) = self.stored(&name, hints, true)?;
        if listed.is_empty() {
            let omits_key = self.is_topic(&name) && rows[0].len() < table.columns.len();
            let columns = table
                .columns
                .iter()
                .filter(|it| !omits_key || it.name != KEY_COLUMN);
            listed.extend(columns.map(|it| Name {
                text: it.name.clone(),
                ..name.clone()
            }));
        }

        let (definition, is_topic) = (self.definition(&name)?, self.is_topic(&name));
        let mut types = Vec::new();
        for (index, Name { text, position, .. }) in listed.iter().enumerate() {
            if listed[..index].iter().any(|earlier| earlier.text == *text) {
                return fail(*position, format!("column `{text}` is listed twice"));
            }
            let column = table.columns.iter().find(|column| column.name == *text);
            let missing = || format!("table `{}` has no writable column `{text}`", name.text);
            types.push(&column.ok_or_else(missing).at(*position)?.data_type);
        }
        let mut values = Vec::new();
        for row in rows {
            if row.len() != types.len() {
                return fail(
                    row[0].position,
                    format!(
                        "the row has {} values, but `{}` takes {}",
                        row.len(),
                        name.text,
                        types.len()
                    ),
                );
            }
            let cells = row.iter().zip(&types).map(|(term, to)| self.cell(term, to));
            let mut cells: Vec<Expr> = cells.collect::<Result<_>>()?;
            for ((cell, column), term) in cells.iter_mut().zip(&listed).zip(row) {
                // The schema of a topic has declared its scales.
                if !is_topic {
                    let mut sources = definition.source_types.iter();
                    let source = sources.find(|it| it.0 == column.text).map(|it| &it.1);
                    for constant in constants(term) {
                        check_places(&column.text, &cell.data_type, source, &constant)
                            .at(term.position)?;
                    }
                    if is_plain_numeric(&cell.data_type, source) {
                        for estimate in self.estimates(term, &estimate_type(&cell.data_type)) {
                            check_digits(&column.text, &estimate).at(term.position)?;
                        }
                    }
                }
                check_steps(cell, self.plan.settings.zone).at(term.position)?;
                if let Some(length) = definition.lengths.get(&column.text) {
                    *cell = length
                        .enforced(cell.clone(), &column.text)
                        .at(term.position)?;
                }
            }
            let is_null = |column: &str| {
                let at = listed.iter().position(|it| it.text == column);
                at.is_none_or(|at| cells[at].as_literal().is_some_and(Value::is_null))
            };
            if let Some(column) = table
                .columns
                .iter()
                .find(|it| !it.nullable && is_null(&it.name))
            {
                return fail(
                    row[0].position,
                    format!(
                        "column `{}` is NOT NULL, but the row has no value for it",
                        column.name
                    ),
                );
            }
            values.push(cells);
        }
        let node = self.values(values).at(name.position)?;
        self.insert(&name, hints, &listed, node)
    }

    fn cell(&mut self, term: &Term, to: &DataType) -> Result<Expr> {
        let given = self.unconverted(term, to)?;
        let stored = convert(given.clone(), to, self.plan.settings.zone).at(term.position)?;
        if to.is_numeric()
            && is_constant(&given)
            && let (Some(given), Some(stored)) = (evaluated(&given), evaluated(&stored))
            && is_changed(&given, &stored)
        {
            return fail(
                term.position,
                format!("{to} cannot hold {given}; to store {stored}, write CAST({given} AS {to})"),
            );
        }
        Ok(stored)
    }

    /// Returns the computed numbers of a term as they are before a `numeric` without a scale rounds them.
    fn estimates(&mut self, term: &Term, to: &DataType) -> Vec<Value> {
        match (&term.kind, term.function(), to) {
            (TermKind::Cast(declared, _), ..) if keeps_places(declared) => {
                self.estimates(&term.args[0], to)
            }
            (_, "ARRAY", DataType::Array(element)) => {
                let parts = term.args.iter();
                parts.flat_map(|it| self.estimates(it, element)).collect()
            }
            _ if constants(term).is_empty() => Vec::from_iter(self.estimate(term, to)),
            _ => Vec::new(),
        }
    }

    fn estimate(&mut self, term: &Term, to: &DataType) -> Option<Value> {
        let zone = self.plan.settings.zone;
        let given = self.unconverted(term, to).ok()?;
        let double = convert(given, to, zone).ok().filter(|it| !has_column(it))?;
        double.eval(&[], &mut Context::new(zone, 0)).ok()
    }

    fn unconverted(&mut self, term: &Term, to: &DataType) -> Result<Expr> {
        Ok(match (&term.kind, term.function(), to) {
            // Drivers write their parameters as casts of text.
            (TermKind::Cast(declared, false), _, DataType::Time(_))
                if matches!(declared.data_type, DataType::Time(_))
                    && matches!(term.args[0].kind, TermKind::Literal(_))
                    && term.args[0].args.is_empty() =>
            {
                self.unconverted(&term.args[0], to)?
            }
            (TermKind::Cast(declared, false), ..) if declared.length.is_none() => {
                let value = self.unconverted(&term.args[0], &declared.data_type)?;
                match declared.data_type {
                    DataType::String if value.data_type != DataType::String => {
                        self.computed_value(term, to)?
                    }
                    _ => convert(value, &declared.data_type, self.plan.settings.zone)
                        .at(term.args[0].position)?,
                }
            }
            (_, "ARRAY", DataType::Array(_)) if term.args.is_empty() => {
                Expr::literal(Value::List(Vec::new().into()), to.clone())
            }
            (_, "ARRAY", DataType::Array(element)) => {
                self.constructed(term, std::iter::repeat(&**element))?
            }
            (_, "MAP", DataType::Map(key, value)) => {
                self.constructed(term, [&**key, &**value].into_iter().cycle())?
            }
            (_, "ROW", DataType::Row(fields)) if fields.len() == term.args.len() => {
                self.constructed(term, fields.iter().map(|it| &it.data_type))?
            }
            (TermKind::Call(_), ..) => self.computed_value(term, to)?,
            _ => self.bind(&mut Scope::default(), term)?,
        })
    }

    /// Binds a value with the functions and the arithmetic of queries.
    fn computed_value(&mut self, term: &Term, to: &DataType) -> Result<Expr> {
        let value = match self.cluster.dialect() {
            Some(_) => self.operand(&mut Scope::default(), term).and_then(|value| {
                // A double keeps the digits of a small quotient, which a decimal would round away.
                match to.is_approximate() && has_variable_scale(&value.expr.data_type) {
                    true => self.computed("CAST({0} AS double precision)", &[value]),
                    false => source_types::text(value.expr),
                }
                .at(term.position)
            }),
            None => self.bind(&mut Scope::default(), term),
        };
        // The dialect's advice is about views.
        value.or_else(|error| {
            let rules = std::mem::replace(&mut self.cluster.rules, Rules::Flink);
            let own = self.bind(&mut Scope::default(), term);
            self.cluster.rules = rules;
            own.and(Err(error))
        })
    }

    /// Binds a constructor, whose arguments get these types.
    fn constructed<'t>(
        &mut self,
        term: &Term,
        types: impl Iterator<Item = &'t DataType>,
    ) -> Result<Expr> {
        let parts = term
            .args
            .iter()
            .zip(types)
            .map(|(part, to)| self.cell(part, to));
        flow_expr::call(term.function(), parts.collect::<Result<_>>()?).at(term.position)
    }
}
