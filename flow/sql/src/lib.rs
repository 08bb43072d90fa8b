//! Turns a Flink SQL script into a plan, or into a list of errors with their positions.

mod ast;
mod catalog;
mod command;
pub mod documents;
mod flink_functions;
mod length;
mod lines;
mod misspelling;
mod parse;
mod planner;
mod session;

use std::sync::Arc;

pub use catalog::{
    Access, COLUMN_COMMENT, Catalog, DEFAULT_SCHEMA, DERIVED_KEY, HIDDEN_KEY, KEY_COLUMN,
    LookupError, MARKS_CHANGES, OWNS_TOPIC, Obstacle, REPLACES_TABLE, ROW_PER_RECORD, TYPED_SCHEMA,
    UNTYPED_FIELDS, WIDE_KEY, column_of_field, declaration, field_of_column, hidden_key,
    record_columns, view_declaration, watermark_clause,
};
pub use command::{
    Command, DroppedTable, NewColumn, NewColumns, NewJob, NewRows, NewTable, NewView, TableKind,
};
pub use flink_functions::{Argument, BoundFunction, FlinkCall, FlinkFunction, FunctionType};
pub use flow_expr::{BatchFunction, BatchResult};
use flow_model::{Changelog, DataType, Field, Options, Value, Zone};
use flow_plan::{Plan, Position, Table};
pub use length::{Length, check_digits, check_places, is_plain_numeric};
use lines::Lines;
pub use misspelling::suggest_option;
pub use parse::cluster::{DefiningQuery, check_supported, defining_queries, stays_in_cluster};
pub use parse::excerpt::Excerpt;
pub use planner::{check_column, value_of_text};
pub use session::{Outcome, Session};

/// What is wrong or unsupported in a script, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}:{}: {message}", position.line, position.column)]
pub struct SqlError {
    /// Where it is.
    pub position: Position,
    /// What it is.
    pub message: String,
    /// Why the statement cannot use a table, if that is the cause.
    pub obstacle: Option<Obstacle>,
    kind: ErrorKind,
}

impl SqlError {
    /// Reports the error of a view's query at the name of that view.
    fn in_view(self, position: Position, view: &str) -> Self {
        Self {
            obstacle: self.obstacle,
            ..ErrorKind::Other.at(position, format!("{view}: {}", self.message))
        }
    }
}

/// The errors after which the planner tries something else.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ErrorKind {
    /// A name means nothing, several things, or a column that is not grouped.
    Name,
    /// An endless input would have to be sorted.
    UnboundedSort,
    Other,
}

impl ErrorKind {
    fn at(self, position: Position, message: impl Into<String>) -> SqlError {
        SqlError {
            position,
            message: message.into(),
            obstacle: None,
            kind: self,
        }
    }
}

type Result<T = (), E = SqlError> = std::result::Result<T, E>;

fn fail<T>(position: Position, message: impl Into<String>) -> Result<T> {
    Err(ErrorKind::Other.at(position, message))
}

/// Adds a position in the script to an error.
trait At<T> {
    /// Gives a message its position.
    fn at(self, position: Position) -> Result<T>;
}

impl<T, E: Into<String>> At<T> for Result<T, E> {
    fn at(self, position: Position) -> Result<T> {
        self.or_else(|message| fail(position, message))
    }
}

impl<T> At<T> for Result<T, LookupError> {
    fn at(self, position: Position) -> Result<T> {
        self.map_err(|LookupError(obstacle, message)| SqlError {
            obstacle,
            ..ErrorKind::Other.at(position, message)
        })
    }
}

/// What the planner asks about connectors.
pub trait Connectors {
    /// Validates a table's options for reading, and returns what it produces.
    fn source(&self, table: &Table) -> Result<Changelog, String>;

    /// Validates a table's options for writing, and returns what it accepts.
    fn sink(&self, table: &Table) -> Result<Changelog, String>;

    /// What to change so that a table that accepts only inserts takes updates.
    fn advice_for_updates(&self, _table: &Table) -> &'static str {
        "write to a table that accepts updates"
    }

    /// Validates the properties of an Iceberg catalog.
    fn iceberg_catalog(&self, _options: &Options) -> Result<(), String> {
        Err("catalogs of type 'iceberg' are not supported here".to_owned())
    }

    /// Whether a table with these options is stored in an Iceberg catalog. The default follows
    /// Flink's name of the connector.
    fn is_in_catalog(&self, options: &Options) -> bool {
        options.get("connector") == Some("iceberg")
    }

    /// Adds what a connector takes from `SET` to the options of a table.
    fn with_settings(&self, options: Options, _settings: &flow_plan::Settings) -> Options {
        options
    }

    /// The type of a metadata key.
    fn metadata(&self, options: &Options, key: &str, write: bool) -> Result<DataType, String>;

    /// The metadata keys that tell rows with equal primary keys apart, if a source has shards.
    fn shard_metadata(&self, _table: &Table) -> Vec<&'static str> {
        Vec::new()
    }

    /// Whether a source with shards has only their changes, without the rows from before its start.
    fn skips_snapshot(&self, _table: &Table) -> bool {
        false
    }

    /// Whether a lookup join can read the table.
    fn has_lookups(&self, _table: &Table) -> bool {
        false
    }

    /// Whether its lookups match text by a collation, in which different strings can be equal.
    fn collates_keys(&self, _table: &Table) -> bool {
        false
    }

    /// Whether Flink advances the table's watermark on a timer, and not with each row.
    fn has_periodic_watermark(&self, _table: &Table) -> bool {
        false
    }

    /// Whether a sink keeps its rows, as opposed to printing or discarding them.
    fn stores_rows(&self, sink: &Table) -> bool {
        !matches!(sink.options.get("connector"), Some("print" | "blackhole"))
    }

    /// Whether reading `source` ends with the rows that exist at the start, and `sink` adds to
    /// them.
    fn misses_writes(&self, _source: &Table, _sink: &Table) -> bool {
        false
    }
}

/// What `CREATE FUNCTION` says.
#[derive(Clone)]
pub struct FunctionDefinition {
    /// The function's name, as it is written.
    pub name: String,
    /// The types of its arguments.
    pub parameters: Vec<DataType>,
    /// The type of its result.
    pub result: DataType,
    /// The function's language, as it is written.
    pub language: String,
    /// The line of the script on which `code` starts.
    pub line: usize,
    /// Its source.
    pub code: String,
}

/// Computes a declared function.
pub type FunctionBody = Arc<dyn Fn(&[Value]) -> Result<Value, String> + Send + Sync>;

/// Runs the functions that a script declares.
pub trait Functions {
    /// Checks a definition without running any of it.
    fn define(&self, definition: &FunctionDefinition) -> Result<FunctionBody, String>;

    /// Finds the types of a call. `None` leaves them unknown, which gives a plan that cannot run.
    fn bind(&self, _call: &FlinkCall<'_>) -> Result<Option<BoundFunction>, String> {
        Err("Java classes and Python modules cannot be loaded here".to_owned())
    }

    /// Whether a call, which has no arguments yet, is that of an aggregate function. `None` says
    /// that the function cannot be loaded.
    fn is_aggregate(&self, _call: &FlinkCall<'_>) -> Result<Option<bool>, String> {
        Ok(Some(false))
    }
}

/// What a script needs to use the tables of a cluster.
pub struct InCluster<'a> {
    /// The catalog of the tables that the script does not declare.
    pub catalog: Arc<dyn Catalog>,
    /// The table that stores the result of a script whose only output is a `SELECT`. Without one,
    /// that is printed.
    pub result_table: Option<&'a str>,
}

/// Plans all statements as one job, with `zone` as the default session zone. For each statement
/// that fails, returns its first error and all its unsupported functions. With `functions`, the
/// script may declare some. With `cluster`, it may use tables that it does not declare.
pub fn plan(
    script: &str,
    zone: Zone,
    connectors: &dyn Connectors,
    functions: Option<&dyn Functions>,
    cluster: Option<InCluster<'_>>,
) -> Result<Plan, Vec<SqlError>> {
    let (mut planner, mut errors) = (planner::Planner::new(zone, connectors), Vec::new());
    let result_table = cluster.as_ref().and_then(|it| it.result_table);
    planner.runner = functions;
    planner.cluster.catalog = cluster.map(|it| it.catalog);
    let (mut has_quit, mut is_in_explained_set) = (false, false);
    for mut parser in parse::statements(script).map_err(|error| vec![error])? {
        let (position, created) = (parser.position(), parser.created_table());
        if std::mem::replace(&mut has_quit, parser.is("QUIT") || parser.is("EXIT")) {
            errors.extend(fail::<()>(position, "Flink never runs what follows QUIT or EXIT").err());
            break;
        }
        if std::mem::replace(&mut is_in_explained_set, parser.explains_set()) && !parser.is("END") {
            let message = "EXPLAIN of a statement set with several statements is not supported";
            errors.extend(fail::<()>(position, message).err());
            break;
        }
        let executed = planner.parse(&mut parser).and_then(|statement| {
            let statement = match (statement, result_table) {
                (ast::Statement::Query(query), Some(name)) => ast::Statement::storing(query, name),
                (other, _) => other,
            };
            planner.execute(statement, position)
        });
        if let Err(first) = executed {
            planner.cluster.undeclarable.extend(created);
            let mut found = vec![first];
            // The functions of queries have more names.
            if planner.cluster.rules == planner::Rules::Flink {
                found.extend(parser.unsupported(&|name| planner.has_function(name)));
            }
            found.sort_by_key(|error| error.position);
            found.dedup_by_key(|error| error.position);
            errors.extend(found);
        }
    }
    errors.dedup();
    if errors.is_empty() {
        planner.finish().map_err(|error| vec![error])
    } else {
        Err(errors)
    }
}

/// What the tokens of a script show, without planning it.
#[derive(Debug, Default)]
pub struct Outline {
    /// The value of `pipeline.name`.
    pub pipeline_name: Option<String>,
    /// The first table that is created from a query, without a connector.
    pub result_table: Option<String>,
    /// Whether its only output is one `SELECT`.
    pub is_one_query: bool,
    /// How many jobs Flink starts for it. A statement set is one.
    pub flink_jobs: usize,
    /// The options of each table that it declares.
    pub tables: Vec<Options>,
}

/// Statements that cannot be parsed are skipped.
pub fn outline(script: &str) -> Outline {
    use ast::{Object, Statement};
    let (mut outline, mut queries, mut writes) = (Outline::default(), 0, 0);
    let mut is_in_set = false;
    for parser in parse::statements(script).unwrap_or_default() {
        let (opens_set, outputs) = (parser.is("_ STATEMENT SET"), queries + writes);
        is_in_set = opens_set || (is_in_set && !parser.is("END"));
        let statement = parser.lenient().statement();
        if let Ok(Statement::Create {
            object: Object::Table { definition, .. },
            ..
        }) = &statement
        {
            outline.tables.push(definition.options.clone());
        }
        match statement {
            Ok(Statement::Set(key, value)) if key == "pipeline.name" => {
                outline.pipeline_name = value
            }
            Ok(Statement::ResetAll) if outputs == 0 => outline.pipeline_name = None,
            Ok(Statement::Query(_)) => queries += 1,
            Ok(Statement::Insert { .. }) => writes += 1,
            Ok(Statement::Create {
                name,
                object:
                    Object::Table {
                        definition,
                        query: Some(_),
                        ..
                    },
                ..
            }) => {
                writes += 1;
                if definition.options.get("connector").is_none() {
                    outline.result_table.get_or_insert(name.text);
                }
            }
            Ok(_) | Err(_) => {}
        }
        outline.flink_jobs += usize::from(opens_set || (!is_in_set && queries + writes > outputs));
    }
    outline.is_one_query = (queries, writes) == (1, 0);
    outline
}

/// Whether text that follows would start a new statement.
pub fn is_complete(script: &str) -> bool {
    split(&format!("{script}\nnext"))
        .is_ok_and(|texts| texts.last().is_some_and(|(_, last)| last == "next"))
}

/// A field of the type that `text` names, such as `ARRAY<INT> NOT NULL`.
pub fn field(name: &str, text: &str) -> Result<Field> {
    Ok(parse::statements(text)?
        .pop()
        .unwrap_or_default()
        .data_type()?
        .field(name.to_owned()))
}

/// The position and the text of each statement. `EXECUTE STATEMENT SET BEGIN … END` is one.
pub fn split(script: &str) -> Result<Vec<(Position, String)>> {
    let lines = Lines::new(script);
    let (mut texts, mut set_start) = (Vec::new(), None);
    for parser in parse::statements(script)? {
        if parser.is("EXECUTE STATEMENT SET") {
            set_start = Some(parser.position());
        } else if set_start.is_none() || parser.is("END") {
            let start = set_start.take().unwrap_or(parser.position());
            texts.push((start, lines.text(start..parser.end).to_owned()));
        }
    }
    set_start.map_or(Ok(texts), |start| {
        fail(start, "the statement set has no END")
    })
}
