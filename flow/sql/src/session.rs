//! Plans statements one at a time, as a shell receives them.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_model::{Field, Zone};
use flow_plan::Plan;

use crate::ast::{Change, Name, Object, Statement};
use crate::parse::{self, Parser};
use crate::planner::Planner;
use crate::{Access, Catalog, Connectors, Result, fail};

/// Declared tables, views and settings. A statement that fails changes nothing.
#[derive(Clone)]
pub struct Session<'a> {
    pub(crate) planner: Planner<'a>,
    /// The statements that have changed it, each with whether it is a setting.
    history: Vec<(String, bool)>,
    /// The statements that have made each table or view what it is.
    definitions: BTreeMap<String, String>,
}

/// What a statement asks for.
pub enum Outcome {
    /// The statement changed the session.
    Done,
    /// `SHOW TABLES`: the declared tables and views.
    Tables(Vec<String>),
    /// `DESCRIBE`: the columns, and the indexes of the primary key.
    Columns(Vec<Field>, Vec<usize>),
    /// `EXPLAIN`: the plan to show.
    Explain(Box<Plan>),
    /// A query to run.
    Query(Box<Plan>),
    /// It concerns no declared table, needs no stream, and was not parsed.
    Undeclared,
    /// The same, in a session that has set `table.local-time-zone`.
    UndeclaredInZone(Zone),
    /// `SHOW CREATE TABLE`: the statements that define it.
    Definition(String),
    /// `CREATE TABLE … AS` without a connector: a job to deploy.
    Job {
        /// The name of the table.
        name: String,
        /// The statement, after those of the session that it needs.
        script: String,
        /// `IF NOT EXISTS`.
        if_missing: bool,
    },
}

impl<'a> Session<'a> {
    /// An empty session with this default zone.
    pub fn new(zone: Zone, connectors: &'a dyn Connectors) -> Self {
        Self {
            planner: Planner::new(zone, connectors),
            history: Vec::new(),
            definitions: BTreeMap::new(),
        }
    }

    /// Lets its streaming queries use the tables of a cluster.
    #[must_use]
    pub fn with_catalog(mut self, catalog: Arc<dyn Catalog>) -> Self {
        self.planner.cluster.catalog = Some(catalog);
        self.planner.cluster.is_interactive = true;
        self
    }

    /// Whether a statement is left to the engine for queries. The cluster is not asked.
    pub fn is_query(&self, statement: &str) -> bool {
        let parsers = parse::statements(statement).unwrap_or_default();
        parsers
            .into_iter()
            .next()
            .is_none_or(|mut it| !self.plans(&mut it))
    }

    /// Returns the name in `SHOW CREATE [MATERIALIZED] VIEW`, unless the session has declared it.
    pub fn shown_view(&self, statement: &str) -> Option<String> {
        let mut parser = parse::statements(statement).ok()?.first()?.lenient();
        parser.eat_any(&["SHOW CREATE MATERIALIZED VIEW", "SHOW CREATE VIEW"])?;
        let name = parser.table_name().ok()?;
        (parser.finish().is_ok() && self.planner.is_of_cluster(&name)).then_some(name.text)
    }

    pub(crate) fn declared_table(&self, parser: &mut Parser) -> Option<Name> {
        parser.declared_table(&|name| {
            self.planner.is_declared(name) || self.planner.is_in_iceberg(name)
        })
    }

    /// Whether a statement changes something, uses a declaration or needs a stream.
    fn plans(&self, parser: &mut Parser) -> bool {
        const VERBS: &str = "CREATE,DROP,ALTER,USE,SET,RESET,INSERT,UPDATE,DELETE,EXECUTE,ADD JAR,SHOW CREATE TABLE,SHOW CREATE VIEW,SHOW CREATE MATERIALIZED VIEW";
        let is_system = |name: &Name| {
            let first = name.qualifiers.first().unwrap_or(&name.text);
            [
                "pg_catalog",
                "information_schema",
                "pg_class",
                "pg_constraint",
                "pg_index",
            ]
            .contains(&first.as_str())
        };
        VERBS.split(',').any(|it| parser.is(it))
            || (parser.is("SHOW TABLES") && !parser.is("_ _ _"))
            || parser.refuse_statement().is_err()
            || (self.planner.has_declarations() && self.declared_table(parser).is_some())
            || (self.planner.cluster.catalog.is_some()
                && parser.needs_stream()
                && !parser.table_names().iter().any(is_system))
    }

    /// Executes one of the statements that [`crate::split`] returns.
    pub fn execute(&mut self, statement: &str) -> Result<Outcome> {
        let Some(mut parser) = parse::statements(statement)?.into_iter().next() else {
            return Ok(Outcome::Done);
        };
        let (position, mut planner) = (parser.position(), self.planner.clone());
        if !self.plans(&mut parser) {
            return Ok(planner
                .chosen_zone()
                .map_or(Outcome::Undeclared, Outcome::UndeclaredInZone));
        } else if let Some(zone) = parser.time_zone()? {
            let setting = format!(
                "SET 'table.local-time-zone' = {}",
                crate::catalog::literal(&zone)
            );
            return self
                .execute(&setting)
                .or_else(|error| fail(position, error.message));
        } else if parser.is("SHOW TABLES") {
            return Ok(Outcome::Tables(planner.names()));
        } else if parser
            .eat_any(&[
                "SHOW CREATE TABLE",
                "SHOW CREATE VIEW",
                "SHOW CREATE MATERIALIZED VIEW",
            ])
            .is_some()
        {
            return self.definition(parser.lenient());
        }

        let table = self.declared_table(&mut parser);
        if let Some(name) = table
            .as_ref()
            .filter(|_| parser.is("DESCRIBE") || parser.is("DESC"))
        {
            return planner.describe(name);
        }

        let explains = parser.eat_any(&["EXPLAIN PLAN FOR", "EXPLAIN"]).is_some();
        match planner.parse(&mut parser)? {
            query @ Statement::Query(_) => {
                planner.execute(query, position)?;
                let plan = Box::new(planner.finish()?);
                Ok(if explains {
                    Outcome::Explain(plan)
                } else {
                    Outcome::Query(plan)
                })
            }
            Statement::Create {
                name,
                if_missing,
                object:
                    Object::Table {
                        query: Some(_),
                        definition,
                        ..
                    },
                ..
            } if !explains
                && planner.is_result_table(&definition)
                && !planner.is_in_iceberg(&name) =>
            {
                Ok(Outcome::Job {
                    name: name.text,
                    script: self.script(statement, table.is_some()),
                    if_missing,
                })
            }
            Statement::Insert { .. }
            | Statement::Create {
                object: Object::Table { query: Some(_), .. },
                ..
            } => fail(
                position,
                "this statement is a job without a name; start it with `run` or `deploy`, or use CREATE TABLE … AS without a connector",
            ),
            Statement::Drop {
                name,
                if_exists,
                is_permanent_table,
                ..
            } if (!if_exists || !is_permanent_table)
                && !planner.is_declared(&name)
                && !planner.is_in_iceberg(&name)
                && matches!(planner.undeclared(&name, Access::Read), Ok(Some(_))) =>
            {
                let name = name.text;
                fail(
                    position,
                    format!(
                        "`{name}` is a table of the cluster, and not a view or a temporary table; use DROP TABLE"
                    ),
                )
            }
            other if explains || matches!(other, Statement::NoEffect | Statement::AddJar(_)) => {
                fail(
                    position,
                    "this statement is not supported outside the script of a job",
                )
            }
            other => self.apply(planner, other, statement.trim(), position),
        }
    }

    fn apply(
        &mut self,
        mut planner: Planner<'a>,
        parsed: Statement,
        text: &str,
        position: flow_plan::Position,
    ) -> Result<Outcome> {
        let is_setting = matches!(parsed, Statement::Set(..) | Statement::ResetAll);
        let earlier = |name: &Name| self.definitions.get(&planner.full_name(name));
        let defined = match &parsed {
            Statement::Create { name, replaces, .. } if *replaces || !planner.is_declared(name) => {
                Some((planner.full_name(name), text.to_owned()))
            }
            Statement::Alter { name, change, .. } => {
                let all = earlier(name).map_or(text.to_owned(), |it| format!("{it};\n{text}"));
                let name = if let Change::Rename(new) = change {
                    new
                } else {
                    name
                };
                Some((planner.full_name(name), all))
            }
            _ => None,
        };

        planner.execute(parsed, position)?;
        planner.forget_imports();
        self.planner = planner;
        self.definitions.extend(defined);
        self.history.push((text.to_owned(), is_setting));
        Ok(Outcome::Done)
    }

    fn definition(&self, mut parser: Parser) -> Result<Outcome> {
        let name = parser.table_name()?;
        parser.finish()?;
        let full_name = self.planner.full_name(&name);
        let text = match self.planner.is_declared(&name) {
            true => self.definitions.get(&full_name).cloned(),
            // Only the last statement defines a view.
            false => self
                .planner
                .undeclared(&name, Access::Read)?
                .and_then(|it| Some(crate::split(&it).ok()?.pop()?.1)),
        };
        match text {
            Some(text) => Ok(Outcome::Definition(text)),
            None => fail(
                name.position,
                format!("table or view `{full_name}` does not exist"),
            ),
        }
    }

    /// Declarations may hold passwords, so they are left out unless the statement uses one.
    fn script(&self, statement: &str, uses_declarations: bool) -> String {
        let needed = self
            .history
            .iter()
            .filter(|(_, is_setting)| *is_setting || uses_declarations);
        let texts = needed
            .map(|(text, _)| text.as_str())
            .chain([statement.trim()]);
        Vec::from_iter(texts).join(";\n")
    }
}
