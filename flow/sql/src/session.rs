//! Statements one at a time, as a shell gets them.

use flow_model::{Field, Zone};
use flow_plan::Plan;

use crate::ast::{Name, Object, Statement};
use crate::planner::Planner;
use crate::{Connectors, Result, fail, parse};

/// Declared tables, views and settings. A statement that fails changes nothing.
pub struct Session<'a>(Planner<'a>);

/// What a statement asks for.
pub enum Outcome {
    /// It changed the session.
    Done,
    /// `SHOW TABLES`: the declared tables and views.
    Tables(Vec<String>),
    /// `DESCRIBE`: the columns, and the indexes of the primary key.
    Columns(Vec<Field>, Vec<usize>),
    /// `EXPLAIN`: the plan to show.
    Explain(Box<Plan>),
    /// A query to run.
    Query(Box<Plan>),
    /// It concerns no declared table, and was not parsed.
    Undeclared,
}

impl<'a> Session<'a> {
    /// An empty session with this default zone.
    pub fn new(zone: Zone, connectors: &'a dyn Connectors) -> Self {
        Self(Planner::new(zone, connectors))
    }

    /// Executes one of the statements that [`crate::split`] returns.
    pub fn execute(&mut self, statement: &str) -> Result<Outcome> {
        let Some(mut parser) = parse::statements(statement)?.into_iter().next() else {
            return Ok(Outcome::Done);
        };
        let (position, mut planner, declared) = (parser.position(), self.0.clone(), self.0.names());
        if parser.is("SHOW TABLES") && !parser.is("_ _ _") {
            return Ok(Outcome::Tables(declared));
        }
        let is_flink = [
            "CREATE", "DROP", "ALTER", "USE", "SET", "RESET", "INSERT", "EXECUTE",
        ]
        .iter()
        .any(|word| parser.is(word));
        let table: Option<Name> = parser
            .table_names()
            .into_iter()
            .find(|name| planner.is_declared(name));
        match table {
            Some(name) if parser.is("DESCRIBE") || parser.is("DESC") => {
                return planner.describe(&name);
            }
            None if !is_flink => return Ok(Outcome::Undeclared),
            _ => {}
        }
        let explains = parser.eat_any(&["EXPLAIN PLAN FOR", "EXPLAIN"]).is_some();
        match parser.statement()? {
            query @ Statement::Query(_) => {
                planner.execute(query, position)?;
                let plan = Box::new(planner.finish()?);
                Ok(if explains {
                    Outcome::Explain(plan)
                } else {
                    Outcome::Query(plan)
                })
            }
            Statement::Insert { .. }
            | Statement::Create {
                object: Object::Table { query: Some(_), .. },
                ..
            } => fail(
                position,
                "the shell does not write tables; start this statement as a job with `run` or `deploy`",
            ),
            other if explains || matches!(other, Statement::NoEffect) => {
                fail(position, "the shell does not support this statement")
            }
            other => {
                planner.execute(other, position)?;
                self.0 = planner;
                Ok(Outcome::Done)
            }
        }
    }
}
