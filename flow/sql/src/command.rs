//! The statements of a session that change its cluster.

use flow_plan::{Plan, Position, Table};

use crate::ast::{Body, Name, Object, Query, Statement, TableDefinition};
use crate::lines::Lines;
use crate::{Outcome, Result, Session, fail, parse};

/// A planned statement that changes the cluster.
#[doc(hidden)]
pub enum Command {
    /// `CREATE TABLE … AS` without a connector, or `CREATE MATERIALIZED VIEW`.
    Deploy(NewJob),
    /// `CREATE TABLE` without a connector and without a query.
    Create(NewTable),
    /// `INSERT … VALUES`.
    Insert(NewRows),
    /// `DROP` of a table that the session has not declared.
    Drop(DroppedTable),
}

/// A job that keeps one table up to date.
#[doc(hidden)]
pub struct NewJob {
    pub table: String,
    /// The statement, after those of the session that it needs.
    pub script: String,
    pub if_missing: bool,
    pub replaces: bool,
    pub is_view: bool,
}

/// A table on a new topic.
#[doc(hidden)]
pub struct NewTable {
    pub table: Table,
    /// The `WATERMARK FOR` clause, as it is written.
    pub watermark: Option<String>,
    pub partitions: Option<i32>,
    pub if_missing: bool,
}

/// Constant rows for one table.
#[doc(hidden)]
pub struct NewRows {
    pub plan: Box<Plan>,
    pub count: usize,
    /// Whether the session or a hint, and not the cluster alone, has given the table its options.
    pub is_declared: bool,
}

/// The table that `DROP` names.
#[doc(hidden)]
pub struct DroppedTable {
    /// `topics`, or the name of a job.
    pub schema: Option<String>,
    pub name: String,
    pub if_exists: bool,
    pub cascades: bool,
    pub is_view: bool,
}

fn has_connector(table: &TableDefinition) -> bool {
    table
        .options
        .iter()
        .any(|(key, _)| key.starts_with("connector"))
}

/// Parses those of the statements that name a connector.
fn with_connectors(statements: &[(Position, String)]) -> impl Iterator<Item = Statement> {
    let candidates = statements
        .iter()
        .filter(|(_, text)| text.contains("'connector"));
    let parsers = candidates.flat_map(|(_, text)| parse::statements(text).unwrap_or_default());
    parsers.filter_map(|mut parser| parser.statement().ok())
}

/// Whether a later statement gives a connector to the table, or to one that is `LIKE` it.
fn is_template(table: &Name, later: &[(Position, String)]) -> bool {
    with_connectors(later).any(|statement| match statement {
        Statement::Alter { name, .. } => name.text == table.text,
        Statement::Create {
            object: Object::Table {
                like: Some(like), ..
            },
            ..
        } => like.0.text == table.text,
        _ => false,
    })
}

/// Scripts for Flink put `DROP TABLE IF EXISTS` before a declaration, and mean no data by it.
fn is_declared_later(table: &Name, later: &[(Position, String)]) -> bool {
    with_connectors(later)
        .any(|it| matches!(it, Statement::Create { name, .. } if name.text == table.text))
}

impl Session<'_> {
    /// Plans a statement if it changes the cluster. Any other is left to [`Self::execute`]. `later`
    /// are the statements that follow it in its script.
    #[doc(hidden)]
    pub fn command(&mut self, text: &str, later: &[(Position, String)]) -> Result<Option<Command>> {
        let Some(mut parser) = parse::statements(text)?.into_iter().next() else {
            return Ok(None);
        };
        if !["CREATE", "DROP", "INSERT"]
            .iter()
            .any(|verb| parser.is(verb))
        {
            return Ok(None);
        }
        let is_view = parser.is("_ MATERIALIZED") || parser.is("_ OR REPLACE MATERIALIZED");
        let mut planner = self.planner.clone();
        let statement = match parser.lenient().statement() {
            Ok(statement) => statement,
            // Flink's grammar would stop earlier, at a spelling of PostgreSQL.
            Err(_) => return planner.parse(&mut parser).map(|_| None),
        };

        Ok(match statement {
            Statement::Create {
                replaces,
                object: Object::Table { query: Some(_), .. },
                ..
            } => match self.execute(text)? {
                Outcome::Job {
                    name,
                    script,
                    if_missing,
                } => Some(Command::Deploy(NewJob {
                    table: name,
                    script,
                    if_missing,
                    replaces,
                    is_view,
                })),
                _ => None,
            },
            Statement::Create {
                name,
                if_missing,
                is_temporary: false,
                object:
                    Object::Table {
                        definition,
                        like: None,
                        ..
                    },
                ..
            } if !has_connector(&definition)
                && planner.is_of_cluster(&name)
                && !is_template(&name, later) =>
            {
                let clause = parser.watermark_clause();
                if let (Some((column, _)), None) = (&definition.watermark, &clause) {
                    return fail(
                        column.position,
                        "write the watermark in Flink's SQL, as in `ts` - INTERVAL '5' SECOND",
                    );
                }
                let (table, partitions) = planner.new_table(name, definition)?;
                let watermark = clause.map(|range| {
                    Lines::new(text)
                        .text(range)
                        .trim_end_matches(' ')
                        .to_owned()
                });
                Some(Command::Create(NewTable {
                    table,
                    watermark,
                    partitions,
                    if_missing,
                }))
            }
            Statement::Drop {
                name,
                if_exists,
                is_permanent_table: true,
                cascades,
            } if planner.is_of_cluster(&name)
                && !(if_exists && is_declared_later(&name, later)) =>
            {
                let mut name = planner.without_default_schema(name);
                Some(Command::Drop(DroppedTable {
                    schema: name.qualifiers.pop(),
                    name: name.text,
                    if_exists,
                    cascades,
                    is_view,
                }))
            }
            Statement::Insert {
                table,
                hints,
                partition,
                columns,
                query:
                    Query {
                        body: Body::Values(rows),
                        limit: None,
                        offset: 0,
                        position,
                        ..
                    },
            } if partition.is_empty() => {
                let is_of_cluster = planner.is_of_cluster(&table);
                if !is_of_cluster {
                    let statement = planner.parse(&mut parser)?;
                    planner.execute(statement, position)?;
                } else if let Some(position) = parser.ambiguous_comment {
                    return fail(
                        position,
                        "INSERT does not have this operator; start a comment with --",
                    );
                } else {
                    planner.insert_values(table, &hints, columns, &rows)?;
                }
                let plan = Box::new(planner.finish()?);
                if !plan.sources.is_empty() {
                    return fail(position, "VALUES cannot read a table here");
                }
                let is_declared = !is_of_cluster || hints.iter().next().is_some();
                Some(Command::Insert(NewRows {
                    plan,
                    count: rows.len(),
                    is_declared,
                }))
            }
            _ => None,
        })
    }
}
