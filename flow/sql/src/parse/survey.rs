//! Inspects the tokens of a statement without parsing it, for example to find the functions that it
//! calls. This works even if the statement has syntax errors.

use std::ops::Range;

use flow_plan::Position;

use super::Parser;
use super::cursor::Class;
use crate::SqlError;
use crate::ast::Name;

/// Words before a parenthesis that the grammar or the planner handles.
const SYNTAX: &str = "ALL ANY CAST CUBE CUMULATE CURRENT_DATABASE DESCRIPTOR DISTINCT EXISTS GROUPING GROUPING_ID GROUP_ID HOP LATERAL NOT ROLLUP \
    ROW_NUMBER SESSION SOME TABLE TRY_CAST TUMBLE TYPEOF UNNEST VALUES";
/// What an expression follows.
const BEFORE_EXPRESSION: &str = "SELECT DISTINCT WHERE HAVING QUALIFY ON BY AND OR NOT CASE WHEN THEN ELSE ( [ , = <> != <= >= > + - * / % ||";

/// Functions that need event time.
const WINDOWS: &str = "TUMBLE HOP CUMULATE SESSION CURRENT_WATERMARK";

/// The functions of streams that PostgreSQL has too.
const HOMONYMS: [&str; 5] = ["REGEXP_SUBSTR", "SHA224", "SHA256", "SHA384", "SHA512"];

/// Returns the other functions that only streams have. The planner itself evaluates `TYPEOF`.
fn stream_functions() -> impl Iterator<Item = &'static str> {
    let aggregates = flow_plan::AGGREGATES
        .iter()
        .filter(|(_, reducer)| reducer.is_only_in_streams())
        .map(|(name, _)| *name);
    flow_expr::stream_function_names()
        .chain(aggregates)
        .chain(["TYPEOF"])
}

/// Whether no query can call a function of this name in upper case, so that it can only have
/// Flink's meaning.
pub(crate) fn is_only_in_streams(upper: &str) -> bool {
    let stem = upper.split('_').next().unwrap_or_default();
    let mut others = stream_functions();
    WINDOWS.split(' ').any(|name| name == upper || name == stem) || others.any(|name| name == upper)
}

/// Whether the grammar, the planner or the library has a function of this name in upper case.
pub(crate) fn is_built_in(upper: &str) -> bool {
    SYNTAX.split(' ').any(|word| word == upper)
        || ["TUMBLE_", "HOP_", "SESSION_"]
            .iter()
            .any(|prefix| upper.starts_with(prefix))
        || flow_plan::AGGREGATES
            .iter()
            .any(|(known, _)| *known == upper)
        || flow_expr::function_names().contains(&upper)
}

impl Parser {
    /// Tries `find` at each token.
    fn survey<T>(&mut self, mut find: impl FnMut(&mut Self) -> Option<T>) -> Vec<T> {
        let (resume, mut found) = (std::mem::take(&mut self.at), Vec::new());
        while self.class(0).is_some() {
            let next = self.at + 1;
            found.extend(find(self));
            self.at = next;
        }
        self.at = resume;
        found
    }

    /// Where the clause `ON CONFLICT` of an `INSERT` starts.
    pub(crate) fn conflict_clause(&mut self) -> Option<Position> {
        let is_insert = self.is("INSERT");
        let found = self.survey(|parser| {
            let mut starts = ["ON CONFLICT (", "ON CONFLICT DO", "ON CONFLICT ON"].into_iter();
            (is_insert && starts.any(|it| parser.is(it))).then(|| parser.position())
        });
        found.first().copied()
    }

    /// The ranges of `AS x` and of `x` in `INSERT INTO t AS x`.
    pub(crate) fn insert_alias(&self) -> Option<[Range<Position>; 2]> {
        let mut parser = self.lenient();
        parser.eat_any(&["INSERT INTO"])?;
        parser.table_name().ok()?;
        let start = parser.position();
        parser.eat_any(&["AS"])?;
        let (name, end) = (parser.name().ok()?.position, parser.position());
        Some([start..end, name..end])
    }

    /// The names that stand where tables do.
    pub(crate) fn table_names(&mut self) -> Vec<Name> {
        self.survey(|parser| {
            parser.eat_any(&["FROM", "JOIN", "TABLE", "DESCRIBE", "DESC"])?;
            parser.table_name().ok()
        })
    }

    /// The first of the tables that it names for which `is_declared` holds.
    pub(crate) fn declared_table(&mut self, is_declared: &dyn Fn(&Name) -> bool) -> Option<Name> {
        let mut lenient = self.lenient();
        // What was read before an error counts too.
        let _ = lenient.statement();
        let parsed = lenient.tables.into_iter().map(|(name, _)| name);
        self.table_names()
            .into_iter()
            .chain(parsed)
            .find(is_declared)
    }

    /// The name after `CREATE TABLE` or `CREATE VIEW`.
    pub(crate) fn created_table(&mut self) -> Option<String> {
        let names = self.is("CREATE").then(|| {
            self.survey(|parser| {
                parser.eat_any(&["TABLE", "VIEW"])?;
                parser.eat("IF NOT EXISTS");
                Some(parser.table_name().ok()?.text)
            })
        });
        names?.into_iter().next()
    }

    /// Where a table's `WATERMARK FOR` clause is written.
    pub(crate) fn watermark_clause(&mut self) -> Option<Range<Position>> {
        let mut found = self.survey(|parser| {
            let start = parser.position();
            parser.eat_any(&["WATERMARK FOR _ AS"])?;
            parser.term().ok()?;
            (parser.is(",") || parser.is(")")).then(|| start..parser.position())
        });
        found.pop()
    }

    /// Whether it has a hint, a window, a join or a function that the engine for queries lacks.
    pub(crate) fn needs_stream(&mut self) -> bool {
        let found = self.survey(|parser| {
            (parser.is_lateral_unnest() || parser.is_call_of(HOMONYMS.into_iter())).then_some(())
        });
        !found.is_empty() || self.joins_json() || self.needs_flink()
    }

    /// Whether a `FROM` clause has a function that expands JSON.
    fn joins_json(&mut self) -> bool {
        const CLAUSES: [&str; 7] = [
            "SELECT", "WHERE", "GROUP", "HAVING", "WINDOW", "ORDER", "LIMIT",
        ];
        // For each open parenthesis, whether its last clause is `FROM`.
        let mut levels = vec![false];
        let found = self.survey(|parser| {
            if parser.is("(") {
                levels.push(false);
            } else if parser.is(")") {
                levels.pop();
            } else if parser.is("FROM") || CLAUSES.iter().any(|it| parser.is(it)) {
                *levels.last_mut()? = parser.is("FROM");
            }
            parser.eat_any(&["FROM", "JOIN", "LATERAL", ","])?;
            let is_call = parser.is_call_of(crate::documents::RETURNING_ROWS.into_iter());
            (is_call && *levels.last()?).then_some(())
        });
        !found.is_empty()
    }

    /// Whether it calls one of Flink's functions for random values.
    pub(crate) fn is_random(&mut self) -> bool {
        let found = self.survey(|it| it.is_call_of(["RAND", "UUID"].into_iter()).then_some(()));
        !found.is_empty()
    }

    /// Whether it has a hint, a window or a function that PostgreSQL lacks too.
    pub(crate) fn needs_flink(&mut self) -> bool {
        let found = self.survey(|parser| {
            if let Some(hint) = parser.take(Class::Hint) {
                let hint = hint.to_uppercase();
                return (hint.contains("OPTIONS") || hint.contains("STATE_TTL")).then_some(());
            }
            parser
                .is_call_of(stream_functions().filter(|it| !HOMONYMS.contains(it)))
                .then_some(())
        });
        !found.is_empty() || self.needs_event_time()
    }

    pub(crate) fn needs_event_time(&mut self) -> bool {
        let found = self.survey(|parser| parser.is_call_of(WINDOWS.split(' ')).then_some(()));
        !found.is_empty() || self.needs_watermark()
    }

    /// Whether it has something that, unlike a window, has no meaning without a watermark.
    pub(crate) fn needs_watermark(&mut self) -> bool {
        let found = self.survey(|parser| {
            let is_clause = parser.is("FOR SYSTEM_TIME") || parser.is("MATCH_RECOGNIZE (");
            (is_clause || parser.is_call_of(["CURRENT_WATERMARK"].into_iter())).then_some(())
        });
        !found.is_empty()
    }

    fn is_call_of(&mut self, mut names: impl Iterator<Item = &'static str>) -> bool {
        let is_named = self.is("_ (") && names.any(|name| self.is(name));
        is_named && !self.is_column_list()
    }

    /// Whether a join with the elements of a column comes next. In a select list, `unnest` has no
    /// list of columns in its alias.
    fn is_lateral_unnest(&self) -> bool {
        let is_column = matches!(self.class(3), Some(Class::Word | Class::Quoted));
        let is_joined = |column: &&str| {
            let shapes = ["JOIN UNNEST ( # )", ", UNNEST ( # ) AS _ ("];
            shapes.iter().any(|it| self.is(&it.replace('#', column)))
        };
        is_column && self.is("_ UNNEST (") && ["_", "_ . _", "_ . _ . _"].iter().any(is_joined)
    }

    /// Whether it has one of these words, with or without quotes.
    pub(crate) fn has_name(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let word = |it: &mut Self| it.take(Class::Word).or_else(|| it.take(Class::Quoted));
        self.lenient().survey(word).iter().any(|it| is_wanted(it))
    }

    pub(super) fn has_words(&mut self, words: &'static str) -> bool {
        !self.survey(|parser| parser.eat_any(&[words])).is_empty()
    }

    pub(crate) fn divides(&mut self) -> bool {
        !self
            .survey(|parser| parser.eat_any(&["/", "%", "MOD ("]))
            .is_empty()
    }

    /// Whether the next name and its parentheses are an alias, a query of `WITH`, or the precision
    /// of an interval.
    fn is_column_list(&mut self) -> bool {
        let start = self.at;
        self.at = start.saturating_sub(1);
        let is_alias =
            self.is("AS") || self.is(")") || self.is("TO") || self.class(0) == Some(Class::String);
        self.at = start + 1;
        self.skip_parentheses();
        let is_local = self.is("AS (");
        self.at = start;
        is_alias || is_local
    }

    /// All unsupported functions of a statement's queries.
    pub(crate) fn unsupported(&mut self, is_declared: &dyn Fn(&str) -> bool) -> Vec<SqlError> {
        let mut from = usize::MAX;
        self.survey(|parser| {
            if from == usize::MAX && parser.is("SELECT") {
                from = parser.at;
            }
            if parser.at < from {
                return None;
            }
            // It has functions of its own.
            if parser.eat("MATCH_RECOGNIZE") {
                parser.skip_parentheses();
                from = parser.at;
            }
            parser.unknown_function(is_declared)
        })
    }

    fn unknown_function(&mut self, is_declared: &dyn Fn(&str) -> bool) -> Option<SqlError> {
        BEFORE_EXPRESSION.split(' ').find(|word| self.eat(word))?;
        let start = self.at;
        if !self.is_name() || !self.is("_ (") || self.data_type().is_ok() {
            return None;
        }
        self.at = start;
        let name = self.name().ok()?;
        let upper = name.text.to_uppercase();
        let is_known = is_built_in(&upper) || is_declared(&upper);
        self.skip_parentheses();
        // `name (columns) AS (query)` is part of WITH.
        (!is_known && !self.is("AS (")).then(|| {
            crate::ErrorKind::Other.at(name.position, format!("function {upper} is not supported"))
        })
    }

    fn skip_parentheses(&mut self) {
        let mut depth = 0;
        while self.is("(") || (depth > 0 && self.class(0).is_some()) {
            depth += i32::from(self.is("(")) - i32::from(self.is(")"));
            self.at += 1;
        }
    }
}
