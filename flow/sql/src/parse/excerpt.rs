//! Rewrites the text of a script so that Flink continues one of its outputs.

use std::ops::Range;

use flow_model::Options;
use flow_plan::{Position, Table};

use super::cursor::Class;
use super::{Parser, statements};
use crate::ast::{Change, Object, Statement};
use crate::{Lines, Result, fail};

/// What can follow the list of `GROUP BY`, or the condition of `HAVING`.
const CLAUSES: &[&str] = &[
    "HAVING",
    "WINDOW",
    "QUALIFY",
    "ORDER BY",
    "LIMIT",
    "OFFSET",
    "FETCH",
    "UNION",
    "INTERSECT",
    "EXCEPT",
];

/// One output of a script, and what to change for it.
pub struct Excerpt<'a> {
    /// The index of its sink in the plan.
    pub sink: usize,
    /// The tables that it uses, with all the options that they are to have.
    pub tables: &'a [Table],
    /// The text of a timestamp. Aggregates leave out the windows that end at or before it.
    pub last_window_end: Option<&'a str>,
}

/// Puts `text` in the place of a part of the script, which may be empty.
struct Edit {
    replaced: Range<Position>,
    text: String,
}

impl Edit {
    fn insert(at: Position, text: String) -> Self {
        Self {
            replaced: at..at,
            text,
        }
    }
}

impl Excerpt<'_> {
    /// The declarations and settings before the output, and then its own statement.
    pub fn statements(&self, script: &str) -> Result<Vec<(Position, String)>> {
        let (lines, mut texts, mut outputs) = (Lines::new(script), Vec::new(), 0);
        let mut undeclared = Vec::from_iter(self.tables);
        let mut settings = Vec::new();
        for mut parser in statements(script)? {
            parser.eat_any(&["EXECUTE STATEMENT SET BEGIN", "EXECUTE"]);
            let (first, start, adds_jar) = (parser.at, parser.position(), parser.is("ADD JAR"));
            let (is_output, declared) = match parser.statement()? {
                Statement::Create {
                    name,
                    object: Object::Table { query, .. },
                    ..
                } => (query.is_some(), Some(name.position)),
                Statement::Insert { .. } | Statement::Query(_) => (true, None),
                // The declarations get the options that result from these.
                Statement::Alter {
                    change: Change::Set(_) | Change::Reset(_),
                    ..
                } => continue,
                Statement::Set(..) => {
                    settings.push(start);
                    (false, None)
                }
                // On Flink it would also remove what the session was opened with, such as the
                // checkpoint interval.
                Statement::ResetAll => {
                    texts.retain(|(at, _)| !settings.contains(at));
                    continue;
                }
                Statement::NoEffect if !adds_jar => continue,
                _ => (false, None),
            };
            outputs += usize::from(is_output);
            if is_output && outputs <= self.sink {
                continue;
            }

            let mut edits = Vec::new();
            if let Some(table) = self.tables.iter().find(|it| Some(it.position) == declared) {
                undeclared
                    .retain(|it| (it.position, &it.options) != (table.position, &table.options));
                parser.at = first;
                edits.push(parser.replace_options(&table.options)?);
            }
            parser.at = first;
            self.edit_queries(&mut parser, &lines, &mut edits);
            texts.push((start, apply(edits, &lines, start..parser.end)));
            if is_output {
                break;
            }
        }

        match undeclared.first() {
            None => Ok(texts),
            Some(table) => fail(
                table.position,
                format!(
                    "each use of `{}` needs a CREATE TABLE statement of its own",
                    table.name
                ),
            ),
        }
    }

    /// Removes `OPTIONS` hints, which would override the declarations, and filters windows.
    fn edit_queries(&self, parser: &mut Parser, lines: &Lines<'_>, edits: &mut Vec<Edit>) {
        while let Some(class) = parser.class(0) {
            let (next, start) = (parser.at + 1, parser.position());
            if class == Class::Hint {
                if parser
                    .hints("OPTIONS")
                    .is_ok_and(|it| it.iter().count() > 0)
                {
                    edits.push(Edit {
                        replaced: start..parser.position(),
                        text: " ".to_owned(),
                    });
                }
            } else if let Some(time) = self.last_window_end
                && parser.eat("GROUP BY")
                && let Some(end) = parser.listed_window_end(lines, CLAUSES)
            {
                // The count keeps Flink from moving the filter before the aggregate, where it would
                // have to copy each row into all its windows.
                let filter = format!(" ({end} > TIMESTAMP '{time}' OR COUNT(*) < 0) ");
                parser.add_condition("HAVING", &filter, edits);
            } else if let Some(time) = self.last_window_end
                && parser.at < next
                && parser.eat("SELECT DISTINCT")
                && let Some(end) = parser.listed_window_end(lines, &["FROM"])
            {
                parser.skip_to(&[CLAUSES, &["WHERE", "GROUP BY"]].concat());
                parser.add_condition("WHERE", &format!(" {end} > TIMESTAMP '{time}' "), edits);
            }
            parser.at = next;
        }
    }
}

impl Parser {
    /// Moves to the first of `stops` outside parentheses, or to the end of what encloses it.
    fn skip_to(&mut self, stops: &[&str]) {
        let mut depth = 0;
        while self.class(0).is_some() {
            if depth == 0 && (self.is(")") || stops.iter().any(|stop| self.is(stop))) {
                return;
            }
            depth += i32::from(self.is("(")) - i32::from(self.is(")"));
            self.at += 1;
        }
    }

    /// Adds to the clause that starts here, or inserts one.
    fn add_condition(&mut self, clause: &'static str, condition: &str, edits: &mut Vec<Edit>) {
        if self.eat(clause) {
            edits.push(Edit::insert(self.position(), format!("{condition}AND (")));
            self.skip_to(&[CLAUSES, &["GROUP BY"]].concat());
            edits.push(Edit::insert(self.position(), ") ".to_owned()));
        } else {
            edits.push(Edit::insert(
                self.position(),
                format!(" {clause}{condition}"),
            ));
        }
    }

    fn replace_options(&mut self, options: &Options) -> Result<Edit> {
        self.skip_to(&["WITH", "LIKE", "AS"]);
        let start = self.position();
        self.clause("WITH", Self::options)?;

        let quote = |text: &str| format!("'{}'", text.replace('\'', "''"));
        let pairs = options
            .iter()
            .map(|(key, value)| format!("{} = {}", quote(key), quote(value)));
        Ok(Edit {
            replaced: start..self.position(),
            text: format!(" WITH ({}) ", Vec::from_iter(pairs).join(", ")),
        })
    }

    /// Passes a list up to one of `ends`, and returns an expression for the end of its window.
    fn listed_window_end(&mut self, lines: &Lines<'_>, ends: &[&str]) -> Option<String> {
        let (stops, mut found) = ([ends, &[","]].concat(), None);
        loop {
            let function = self.eat_any(&["TUMBLE (", "HOP ("]);
            self.at -= usize::from(function.is_some());
            let start = self.position();
            let is_end = self.table_name().is_ok_and(|it| it.text == "window_end");
            let name = lines.text(start..self.position());
            self.skip_to(&stops);

            let text = lines.text(start..self.position());
            if let Some(function) = function {
                found = Some(function.replace(" (", "_END") + text);
            } else if is_end {
                found.get_or_insert_with(|| name.to_owned());
            }
            if !self.eat(",") {
                return found;
            }
        }
    }
}

fn apply(mut edits: Vec<Edit>, lines: &Lines<'_>, mut rest: Range<Position>) -> String {
    edits.sort_by_key(|edit| edit.replaced.start);
    let mut text = String::new();
    for edit in edits {
        text += lines.text(rest.start..edit.replaced.start);
        text += &edit.text;
        rest.start = edit.replaced.end;
    }
    text + lines.text(rest)
}
