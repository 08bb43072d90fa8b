//! `sql()`: a batch query of the row engine over states. Its text is adapted where SDF's SQL
//! differs from Flink's.

use std::sync::Arc;

use flow_engine::{EmptyStore, Engine};
use flow_model::{Changelog, DataType, Field, Options, Row, Value, Zone, decimal};
use flow_plan::{Operator, Table};
use sqlparser::dialect::GenericDialect;
use sqlparser::tokenizer::{Token, Tokenizer};

use super::states::to_json;
use crate::json::put;

/// What makes the rows of other keys matter.
const WIDENING: [&str; 8] = [
    "OR",
    "NOT",
    "JOIN",
    "UNION",
    "INTERSECT",
    "EXCEPT",
    "BETWEEN",
    "CASE",
];
/// What can follow a condition.
const AFTER_CONDITION: [&str; 4] = ["AND", "GROUP", "ORDER", "LIMIT"];

/// A state as a query sees it.
pub(super) struct Visible {
    pub(super) name: String,
    pub(super) fields: Vec<Field>,
}

/// Returns the rows of the state with this index, or only that of one key.
pub(super) type Read<'a> = dyn FnMut(usize, Option<&str>) -> Result<Vec<Vec<Value>>, String> + 'a;

/// A piece of a query's text: a name, a string, or anything else.
#[derive(Clone, PartialEq)]
enum Part {
    /// A state, a column or any quoted name.
    Name(String),
    Text(String),
    /// A keyword, another name, a number or a symbol.
    Plain(String),
}

impl Part {
    fn is(&self, word: &str) -> bool {
        matches!(self, Self::Plain(text) if text.eq_ignore_ascii_case(word))
    }

    fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    fn is_key(&self) -> bool {
        matches!(self, Self::Name(name) if name == "_key")
    }
}

/// The connectors of a query whose tables are states in memory.
struct InMemory;

impl flow_sql::Connectors for InMemory {
    fn source(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Append)
    }

    fn sink(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Retract)
    }

    fn metadata(&self, _: &Options, _: &str, _: bool) -> Result<DataType, String> {
        Err("states have no metadata".to_owned())
    }
}

fn parameter(value: Option<serde_json::Value>) -> Result<Part, String> {
    use serde_json::Value::{Array, Number, Object, String};
    Ok(match value.ok_or("there are more `?` than parameters")? {
        String(text) => Part::Text(text),
        Number(number) if number.is_f64() => {
            Part::Plain(format!("{:e}", number.as_f64().unwrap_or(0.0)))
        }
        Array(_) | Object(_) => {
            return Err("a parameter is a string, a number or a boolean".to_owned());
        }
        scalar => Part::Plain(scalar.to_string()),
    })
}

fn parts(query: &str, parameters: &[u8], states: &[Visible]) -> Result<Vec<Part>, String> {
    let mut parameters = serde_json::from_slice::<Vec<serde_json::Value>>(parameters)
        .map_err(|_| "the parameters must be a tuple or an array")?
        .into_iter();
    let tokens = Tokenizer::new(&GenericDialect, query).tokenize();
    let mut tokens = tokens.map_err(|cause| cause.message)?;
    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
    tokens.pop_if(|token| *token == Token::SemiColon);
    let is_known = |name: &str| {
        let has = |state: &Visible| state.fields.iter().any(|field| field.name == name);
        states.iter().any(|state| state.name == name || has(state))
    };
    let mut parts: Vec<Part> = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let part = match token {
            Token::SemiColon => return Err("it takes one statement".to_owned()),
            Token::SingleQuotedString(text) => Part::Text(text.clone()),
            Token::Word(word) => {
                let (name, is_quoted) = (word.value.replace('-', "_"), word.quote_style.is_some());
                let is_call = tokens.get(index + 1) == Some(&Token::LParen);
                match (is_known(&name), is_quoted) {
                    (true, true) => Part::Name(name),
                    (false, true) => Part::Name(word.value.clone()),
                    (true, false)
                        if !is_call && !["order", "group", "desc", "end"].contains(&&*name) =>
                    {
                        Part::Name(name)
                    }
                    _ => Part::Plain(name),
                }
            }
            other => match other.to_string() {
                mark if mark == "?" => parameter(parameters.next())?,
                text => Part::Plain(text),
            },
        };
        // Keys are text, whatever their declared type.
        parts.push(match (&parts[..], part) {
            ([.., key, sign], Part::Plain(number))
                if key.is_key() && sign.is("=") && number.parse::<i128>().is_ok() =>
            {
                Part::Text(number)
            }
            (_, part) => part,
        });
    }
    match parameters.next() {
        Some(_) => Err("there are more parameters than `?`".to_owned()),
        None => Ok(parts),
    }
}

/// In SDF, the average of integers has a fraction, and the sum of no rows is zero.
fn flink_text(parts: &[Part]) -> String {
    let (mut words, mut open) = (Vec::<String>::new(), Vec::new());
    for (index, part) in parts.iter().enumerate() {
        words.push(match part {
            Part::Name(name) => format!("`{}`", name.replace('`', "``")),
            Part::Text(text) => format!("'{}'", text.replace('\'', "''")),
            Part::Plain(text) => text.clone(),
        });
        let next = parts.get(index + 1);
        if part.is("(") {
            open.push(index.saturating_sub(1));
        } else if let Some(function) = open.pop_if(|_| part.is(")")) {
            if parts[function].is("SUM") && !next.is_some_and(|it| it.is_any(&["OVER", "FILTER"])) {
                words[function].insert_str(0, "COALESCE(");
                words[index] += ", 0)";
            } else if parts[function].is("AVG") && function + 2 < index {
                words[function + 1 + usize::from(parts[function + 2].is("DISTINCT"))] += " CAST(";
                words[index].insert_str(0, "AS DOUBLE)");
            }
        }
    }
    words.join(" ")
}

/// The only key whose row can matter, in `SELECT … FROM state WHERE _key = '…'`.
fn only_key(parts: &[Part]) -> Option<&str> {
    let selects = parts.iter().filter(|part| part.is("SELECT")).count();
    let from = parts.iter().position(|part| part.is("FROM"))?;
    match &parts[from + 1..] {
        [
            Part::Name(_),
            clause,
            key,
            sign,
            Part::Text(text),
            rest @ ..,
        ] if selects == 1
            && clause.is("WHERE")
            && key.is_key()
            && sign.is("=")
            && rest
                .first()
                .is_none_or(|next| next.is_any(&AFTER_CONDITION))
            && !rest.iter().any(|part| part.is_any(&WIDENING)) =>
        {
            Some(text)
        }
        _ => None,
    }
}

/// The state and the columns of a query that only picks columns of one row or of all, and so needs
/// no plan.
fn projection(parts: &[Part], states: &[Visible]) -> Option<(usize, Vec<usize>)> {
    let from = parts.iter().position(|part| part.is("FROM"))?;
    let ([select, list @ ..], [_, Part::Name(table), rest @ ..]) = parts.split_at(from) else {
        return None;
    };
    let state = states.iter().position(|state| state.name == *table)?;
    let is_plain = rest.is_empty() || (rest.len() == 4 && only_key(parts).is_some());
    let fields = &states[state].fields;
    let column = |item: &[Part]| match item {
        [Part::Name(name)] => fields.iter().position(|field| field.name == *name),
        _ => None,
    };
    let columns = match list {
        [star] if star.is("*") => Some((0..fields.len()).collect()),
        _ => list.split(|part| part.is(",")).map(column).collect(),
    };
    Some((state, columns.filter(|_| is_plain && select.is("SELECT"))?))
}

type Answer = (Vec<String>, Vec<Vec<Value>>);

fn execute(parts: &[Part], states: &[Visible], read: &mut Read<'_>) -> Result<Answer, String> {
    if !parts
        .first()
        .is_some_and(|first| first.is_any(&["SELECT", "WITH", "("]))
    {
        return Err("it takes a SELECT statement".to_owned());
    }
    let mut script = "SET 'execution.runtime-mode' = 'batch';".to_owned();
    for state in states
        .iter()
        .filter(|state| parts.contains(&Part::Name(state.name.clone())))
    {
        let columns = state
            .fields
            .iter()
            .map(|it| format!("`{}` {}", it.name, it.data_type));
        let columns = Vec::from_iter(columns).join(", ");
        script += &format!("CREATE TABLE `{}` ({columns}) WITH ();", state.name);
    }
    let plan = flow_sql::plan(
        &(script + &flink_text(parts)),
        Zone::UTC,
        &InMemory,
        None,
        None,
    );
    let plan = Arc::new(plan.map_err(|mut errors| errors.swap_remove(0).message)?);
    let mut engine =
        Engine::new(Arc::clone(&plan), Arc::new(EmptyStore), 1, 0).map_err(|it| it.message)?;
    for (index, source) in plan.sources.iter().enumerate() {
        let state = states
            .iter()
            .position(|state| state.name == source.table.name);
        let rows = read(state.expect("only states are declared"), only_key(parts))?;
        let rows = rows.into_iter().map(Row::insert).collect();
        engine.push(index, "", rows, 0).map_err(|it| it.message)?;
    }
    (0..plan.sources.len()).for_each(|source| engine.finish_source(source));
    engine.finish_epoch(0).map_err(|it| it.message)?;
    let mut rows: Vec<Vec<Value>> = Vec::new();
    for row in engine.take_output(0) {
        if row.kind.adds() {
            rows.push(row.values);
        } else if let Some(at) = rows.iter().rposition(|other| *other == row.values) {
            rows.remove(at);
        }
    }
    let sink = plan
        .nodes
        .iter()
        .find(|node| node.operator == Operator::Sink(0));
    let columns = &plan.nodes[sink.expect("a query has a sink").inputs[0]].columns;
    for (index, column) in columns.iter().enumerate() {
        for value in rows.iter_mut().map(|row| &mut row[index]) {
            match (&*value, &column.data_type) {
                (Value::Decimal(digits), DataType::Decimal(_, scale @ 1..)) => {
                    *value = decimal::to_double((*digits, *scale)).into();
                }
                (Value::Timestamp(time), _) => *value = time.millis.into(),
                (Value::Bytes(_) | Value::List(_) | Value::Map(_), other) => {
                    return Err(format!(
                        "column `{}` is {other}; cast it to STRING",
                        column.name
                    ));
                }
                _ => {}
            }
        }
    }
    Ok((
        columns.iter().map(|column| column.name.clone()).collect(),
        rows,
    ))
}

/// Appends the result as `{"columns": […], "rows": [[…], …]}`.
pub(super) fn run(
    (query, parameters): (&str, &[u8]),
    states: &[Visible],
    read: &mut Read<'_>,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let parts = parts(query, parameters, states)?;
    let (columns, rows) = match projection(&parts, states) {
        Some((state, columns)) => {
            let pick = |row: Vec<Value>| columns.iter().map(|at| row[*at].clone()).collect();
            let names = columns
                .iter()
                .map(|at| states[state].fields[*at].name.clone());
            (
                names.collect(),
                read(state, only_key(&parts))?
                    .into_iter()
                    .map(pick)
                    .collect(),
            )
        }
        None => execute(&parts, states, read)?,
    };
    out.extend_from_slice(b"{\"columns\":");
    put(out, &columns);
    out.extend_from_slice(b",\"rows\":[");
    for (index, row) in rows.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        to_json(out, row);
    }
    out.extend_from_slice(b"]}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rows of the result, and whether all rows of the state were read.
    fn query(text: &str, parameters: &str) -> Result<(String, bool), String> {
        let columns = [("_key", DataType::String), ("count", DataType::BigInt)];
        let states = [Visible {
            name: "per_word".to_owned(),
            fields: columns.map(|(name, it)| Field::new(name, it)).into(),
        }];
        let (mut out, mut scans) = (Vec::new(), false);
        let mut read = |_, key: Option<&str>| {
            scans |= key.is_none();
            let rows = [("7", 2), ("a", 1), ("it's", 4)].into_iter();
            let rows = rows.filter(|(own, _)| key.is_none_or(|key| key == *own));
            Ok(rows
                .map(|(key, count)| vec![key.into(), Value::Int(count)])
                .collect())
        };
        run((text, parameters.as_bytes()), &states, &mut read, &mut out)?;
        let answer: serde_json::Value = serde_json::from_slice(&out).unwrap();
        Ok((answer["rows"].to_string(), scans))
    }

    #[test]
    fn queries_give_the_results_of_sdf_and_look_keys_up() {
        for (text, parameters, rows, scans) in [
            (
                "select * from `per-word` where \"_key\" = 'a';",
                "[]",
                r#"[["a",1]]"#,
                false,
            ),
            (
                "select count from per_word where _key = ?",
                r#"["it's"]"#,
                "[[4]]",
                false,
            ),
            (
                "select count from per_word where _key = ?",
                r#"["x' or '1' = '1"]"#,
                "[]",
                false,
            ),
            (
                "select count + ? from per_word where _key = 7 and count > 1",
                "[-1]",
                "[[1]]",
                false,
            ),
            (
                "select count from per_word where _key = 'a' and true or count = 4",
                "[]",
                "[[1],[4]]",
                true,
            ),
            (
                "select _key from per_word order by count desc limit 2",
                "[]",
                r#"[["it's"],["7"]]"#,
                true,
            ),
            (
                "select avg(count), count(*) as count from per_word where count < 3",
                "[]",
                "[[1.5,2]]",
                true,
            ),
            (
                "select sum(count) from per_word where _key = 'none'",
                "[]",
                "[[0]]",
                false,
            ),
        ] {
            assert_eq!(
                query(text, parameters),
                Ok((rows.to_owned(), scans)),
                "{text}"
            );
        }
    }

    #[test]
    fn other_statements_are_refused() {
        for (text, cause) in [
            ("select 1; select 2", "one statement"),
            ("create table t (a int)", "SELECT statement"),
            ("select * from other", "`other` does not exist"),
            ("select ? from per_word", "more `?`"),
            ("", "SELECT statement"),
        ] {
            let error = query(text, "[]").unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
