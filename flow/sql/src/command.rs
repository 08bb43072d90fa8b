//! The statements of a session that change its cluster.

use std::collections::BTreeMap;

use flow_model::{Field, Zone};
use flow_plan::{Plan, Position, Table};

use crate::ast::{Body, ColumnDefinition, Name, Object, Query, Statement, TableDefinition};
use crate::lines::Lines;
use crate::parse::Parser;
use crate::{Access, Outcome, Result, Session, fail, length, parse};

/// A planned statement that changes the cluster.
pub enum Command {
    /// `CREATE TABLE … AS` without a connector, or `CREATE MATERIALIZED VIEW`.
    Deploy(NewJob),
    /// `CREATE TABLE` without a connector and without a query.
    Create(NewTable),
    /// `INSERT … VALUES`.
    Insert(NewRows),
    /// `DROP` of a table that the session has not declared.
    Drop(DroppedTable),
    /// `ALTER TABLE … ADD COLUMN`.
    AddColumns(NewColumns),
    /// `CREATE VIEW` of a query that needs nothing but the cluster's tables.
    CreateView(NewView),
    /// The text of an `UPDATE` or a `DELETE`, and the session's time zone.
    Modify(String, Zone),
}

/// What a statement calls a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TableKind {
    /// `TABLE`.
    Table,
    /// `VIEW`.
    View,
    /// `MATERIALIZED VIEW`.
    MaterializedView,
}

/// Further columns of a table.
pub struct NewColumns {
    /// The table's name.
    pub table: String,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The columns to add.
    pub columns: Vec<NewColumn>,
}

/// One action of `ALTER TABLE`.
#[derive(Clone)]
pub struct NewColumn {
    /// Its name and type.
    pub field: Field,
    /// Its length or scale, in the form in which it is stored.
    pub source_type: Option<String>,
    /// `IF NOT EXISTS`.
    pub if_missing: bool,
}

/// A query that the cluster stores under a name.
pub struct NewView {
    /// Its name.
    pub name: String,
    /// The names that the statement gives to the first columns.
    pub columns: Vec<String>,
    /// The text of its query.
    pub query: String,
    /// Whether the query has any table.
    pub reads_tables: bool,
    /// The time zone of its literals.
    pub zone: Zone,
    /// `IF NOT EXISTS`.
    pub if_missing: bool,
    /// `OR REPLACE`.
    pub replaces: bool,
}

/// A job that keeps one table up to date.
pub struct NewJob {
    /// The table's name.
    pub table: String,
    /// The statement, after those of the session that it needs.
    pub script: String,
    /// `IF NOT EXISTS`.
    pub if_missing: bool,
    /// `OR REPLACE`.
    pub replaces: bool,
    /// Whether the statement says `MATERIALIZED VIEW`.
    pub is_view: bool,
}

/// A table on a new topic.
pub struct NewTable {
    /// Its columns and options.
    pub table: Table,
    /// The `WATERMARK FOR` clause, as it is written.
    pub watermark: Option<String>,
    /// The number of partitions, if the statement gives one.
    pub partitions: Option<i32>,
    /// The columns' lengths and scales, in the form in which they are stored.
    pub source_types: BTreeMap<String, String>,
    /// `IF NOT EXISTS`.
    pub if_missing: bool,
}

/// Constant rows for one table.
pub struct NewRows {
    /// The job that writes them.
    pub plan: Box<Plan>,
    /// Their number.
    pub count: usize,
    /// Whether the session or a hint, and not the cluster alone, has given the table its options.
    pub is_declared: bool,
    /// The text of its clause `ON CONFLICT`.
    pub on_conflict: Option<String>,
    /// The name by which that clause calls the table, as it was written.
    pub alias: Option<String>,
    /// The session's time zone.
    pub zone: Zone,
}

/// The table that `DROP` names.
pub struct DroppedTable {
    /// `topics`, or the name of a job.
    pub schema: Option<String>,
    /// Its name.
    pub name: String,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE`.
    pub cascades: bool,
    /// What the statement calls it.
    pub kind: TableKind,
}

fn has_connector(table: &TableDefinition) -> bool {
    table
        .options
        .iter()
        .any(|(key, _)| key.starts_with("connector"))
}

fn source_types(table: &TableDefinition) -> BTreeMap<String, String> {
    let limited = table.columns.iter().filter_map(|(name, column)| {
        let ColumnDefinition::Stored { declared, .. } = column else {
            return None;
        };
        Some((name.text.clone(), length::source_type(declared)?))
    });
    limited.collect()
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
    pub fn command(&mut self, text: &str, later: &[(Position, String)]) -> Result<Option<Command>> {
        let Some(mut parser) = parse::statements(text)?.into_iter().next() else {
            return Ok(None);
        };
        parser.refuse_statement()?;
        if parser.is("UPDATE") || parser.is("DELETE") {
            return self.modification(parser.lenient(), text).map(Some);
        } else if parser.is("ALTER TABLE") || parser.is("ALTER VIEW") {
            return self.alteration(parser.lenient());
        } else if parser.creates_view() {
            return self.new_view(parser, text);
        } else if !["CREATE", "DROP", "INSERT"]
            .iter()
            .any(|verb| parser.is(verb))
        {
            return Ok(None);
        }
        if let Some([clause, alias]) = parser.insert_alias() {
            // Blanks keep the positions of errors.
            let lines = Lines::new(text);
            let (head, tail) = (lines.rest(clause.start), lines.rest(clause.end));
            let blanks = lines.text(clause).replace(|it| it != '\n', " ");
            let plain = [&text[..text.len() - head.len()], &blanks, tail].concat();
            if let Some(Command::Insert(mut rows)) = self.command(&plain, later)?
                && !rows.is_declared
            {
                rows.alias = Some(lines.text(alias).to_owned());
                return Ok(Some(Command::Insert(rows)));
            }
        }
        if let Some(start) = parser.conflict_clause() {
            // The engine for queries evaluates the clause, as it does an UPDATE.
            let clause = Lines::new(text).rest(start);
            if let Some(Command::Insert(mut rows)) =
                self.command(&text[..text.len() - clause.len()], later)?
                && !rows.is_declared
            {
                rows.on_conflict = Some(clause.to_owned());
                return Ok(Some(Command::Insert(rows)));
            }
        }
        let is_view = parser.names_materialized_view();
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
                let source_types = source_types(&definition);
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
                    source_types,
                    if_missing,
                }))
            }
            Statement::Drop {
                name,
                if_exists,
                is_permanent_table,
                cascades,
            } if planner.is_of_cluster(&name)
                && (is_permanent_table
                    || (parser.is("DROP VIEW")
                        && !(if_exists && self.will_declare_view(&name, later))))
                && !(if_exists && is_declared_later(&name, later)) =>
            {
                let mut name = planner.without_default_schema(name);
                Some(Command::Drop(DroppedTable {
                    schema: name.qualifiers.pop(),
                    name: name.text,
                    if_exists,
                    cascades,
                    kind: match (is_permanent_table, is_view) {
                        (false, _) => TableKind::View,
                        (true, false) => TableKind::Table,
                        (true, true) => TableKind::MaterializedView,
                    },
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
                    on_conflict: None,
                    alias: None,
                    zone: self.planner.chosen_zone().unwrap_or(Zone::UTC),
                }))
            }
            _ => None,
        })
    }

    /// Whether a script that has connectors goes on to create a view of this name.
    fn will_declare_view(&self, view: &Name, later: &[(Position, String)]) -> bool {
        let mut parsers = later
            .iter()
            .flat_map(|(_, text)| parse::statements(text).unwrap_or_default());
        (!self.planner.names().is_empty() || with_connectors(later).next().is_some())
            && parsers.any(|mut it| it.created_table().as_ref() == Some(&view.text))
    }

    fn modification(&self, parser: Parser, text: &str) -> Result<Command> {
        let declared = self.planner.names();
        if let Some(name) = declared
            .iter()
            .find(|name| parser.has_name(|it| it == *name))
        {
            return fail(
                parser.position(),
                format!(
                    "UPDATE and DELETE are not supported with `{name}`, which this session has declared"
                ),
            );
        }
        Ok(Command::Modify(
            text.to_owned(),
            self.planner.chosen_zone().unwrap_or(Zone::UTC),
        ))
    }

    fn alteration(&self, mut parser: Parser) -> Result<Option<Command>> {
        let is_view = parser.eat_any(&["ALTER VIEW", "ALTER TABLE"]) == Some("ALTER VIEW");
        let if_exists = parser.eat_any(&["IF EXISTS"]).is_some();
        parser.eat_any(&["ONLY"]);
        let name = self.planner.without_default_schema(parser.table_name()?);
        let is_missing = || !matches!(self.planner.undeclared(&name, Access::Read), Ok(Some(_)));
        if !self.planner.is_of_cluster(&name) || (if_exists && !parser.is("ADD") && is_missing()) {
            return Ok(None);
        } else if is_view {
            return fail(
                name.position,
                "ALTER VIEW is not supported for a view of the cluster; use CREATE OR REPLACE VIEW",
            );
        } else if !name.qualifiers.is_empty() {
            return fail(
                name.position,
                "ALTER TABLE is not supported for a topic or the table of a job",
            );
        }
        Ok(Some(Command::AddColumns(NewColumns {
            columns: parser.added_columns()?,
            table: name.text,
            if_exists,
        })))
    }

    /// The query is not parsed here, because it may have whatever the engine for queries knows.
    fn new_view(&self, mut whole: Parser, text: &str) -> Result<Option<Command>> {
        let mut parser = whole.lenient();
        let replaces =
            parser.eat_any(&["CREATE VIEW", "CREATE OR REPLACE VIEW"]) != Some("CREATE VIEW");
        let if_missing = parser.eat_any(&["IF NOT EXISTS"]).is_some();
        let (name, columns) = parser.view_header()?;
        let name = self.planner.without_default_schema(name);
        let is_stored = self.planner.is_of_cluster(&name)
            && name.qualifiers.is_empty()
            && self.declared_table(&mut whole).is_none();
        Ok(is_stored.then(|| {
            Command::CreateView(NewView {
                name: name.text,
                columns: columns.into_iter().map(|it| it.text).collect(),
                reads_tables: !parser.table_names().is_empty(),
                zone: self.planner.chosen_zone().unwrap_or(Zone::UTC),
                query: Lines::new(text)
                    .rest(parser.position())
                    .trim_end()
                    .to_owned(),
                if_missing,
                replaces,
            })
        }))
    }
}
