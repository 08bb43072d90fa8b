//! Why a query fails.

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion::sql::sqlparser::parser::ParserError;

/// The result of everything in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// PostgreSQL's SQLSTATE codes.
pub(crate) mod code {
    pub(crate) const WARNING: &str = "01000";
    pub(crate) const PROTOCOL: &str = "08P01";
    pub(crate) const UNSUPPORTED: &str = "0A000";
    pub(crate) const CARDINALITY: &str = "21000";
    pub(crate) const DATA: &str = "22000";
    pub(crate) const OUT_OF_RANGE: &str = "22003";
    pub(crate) const DIVISION_BY_ZERO: &str = "22012";
    pub(crate) const DUPLICATE_KEY: &str = "23505";
    pub(crate) const ACTIVE_TRANSACTION: &str = "25001";
    pub(crate) const READ_ONLY: &str = "25006";
    pub(crate) const FAILED_TRANSACTION: &str = "25P02";
    pub(crate) const AUTHORIZATION: &str = "28000";
    pub(crate) const UNDEFINED_CURSOR: &str = "34000";
    pub(crate) const RETRY: &str = "40001";
    pub(crate) const INVALID: &str = "42000";
    pub(crate) const PRIVILEGE: &str = "42501";
    pub(crate) const SYNTAX: &str = "42601";
    pub(crate) const UNDEFINED_COLUMN: &str = "42703";
    pub(crate) const UNDEFINED_FUNCTION: &str = "42883";
    pub(crate) const UNDEFINED_TABLE: &str = "42P01";
    pub(crate) const INVALID_REFERENCE: &str = "42P10";
    pub(crate) const INVALID_DEFINITION: &str = "42P17";
    pub(crate) const MEMORY: &str = "53200";
    pub(crate) const LIMIT: &str = "54000";
    pub(crate) const CANCELED: &str = "57014";
    pub(crate) const SYSTEM: &str = "58000";
    pub(crate) const INTERNAL: &str = "XX000";
}

/// A message for the user, with its SQLSTATE.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub(crate) code: &'static str,
    pub(crate) message: String,
    position: Option<(usize, usize)>,
}

impl Error {
    pub(crate) fn new(code: &'static str, message: impl ToString) -> Self {
        Self {
            code,
            message: message.to_string(),
            position: None,
        }
    }

    /// The line and the column in the statement, from 1, if they are known.
    pub fn position(&self) -> Option<(usize, usize)> {
        self.position
    }

    /// A table cannot be read.
    pub fn unreadable(cause: impl ToString) -> Self {
        Self::new(code::SYSTEM, cause)
    }

    /// The user may not read a table.
    pub fn denied(cause: impl ToString) -> Self {
        Self::new(code::PRIVILEGE, cause)
    }

    /// A table will have other types when it is opened again.
    pub fn outdated(cause: impl ToString) -> Self {
        Self::new(code::RETRY, cause)
    }

    /// Whether it is [such an error](Self::outdated).
    pub fn is_outdated(&self) -> bool {
        self.code == code::RETRY
    }

    /// Whether DataFusion refuses two columns of one name.
    pub(crate) fn is_repeated_name(&self) -> bool {
        let texts = [
            "unique expression names",
            "which would be ambiguous",
            "Schema contains duplicate",
        ];
        texts.iter().any(|text| self.message.contains(text))
    }

    /// A statement is wrong, or has failed.
    pub fn invalid(cause: impl ToString) -> Self {
        Self::new(code::INVALID, cause)
    }

    /// A statement does not exist here.
    pub fn unsupported(cause: impl ToString) -> Self {
        Self::new(code::UNSUPPORTED, cause)
    }

    /// Other writers have kept a statement from its change.
    pub fn conflict(cause: impl ToString) -> Self {
        Self::new(code::RETRY, cause)
    }

    /// Names a statement that the engine does not run.
    pub(crate) fn of_statement(statement: &Statement) -> Self {
        let text = statement.to_string();
        let mut words = text.split(' ');
        let verb = words.next().unwrap_or_default();
        Self::unsupported(match statement {
            Statement::Copy { .. } => "COPY is not supported, except TO STDOUT in PostgreSQL clients; `thalweg produce` loads a file".to_owned(),
            Statement::Explain { .. } => "EXPLAIN is not supported for this statement; explain its query, or use `thalweg-flow explain`".to_owned(),
            _ if verb == "SHOW" => format!(
                "SHOW {} is not supported; there are SHOW TABLES, SHOW JOBS, SHOW CREATE and DESCRIBE, and the tables pg_views and pg_matviews",
                Vec::from_iter(words.take(2).take_while(|it| !["FROM", "IN", "LIKE"].contains(it))).join(" ")
            ),
            _ => format!("{verb} is not supported on this listener; use `thalweg-flow sql`"),
        })
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        let root = error.find_root();
        let code = match root {
            DataFusionError::External(cause) => {
                return cause
                    .downcast_ref()
                    .cloned()
                    .unwrap_or_else(|| Self::unreadable(cause));
            }
            DataFusionError::ResourcesExhausted(_) => {
                return Self::new(
                    code::MEMORY,
                    "the query needs more memory than --query-memory allows; add a filter or a LIMIT, or raise the limit",
                );
            }
            DataFusionError::SchemaError(..) => code::UNDEFINED_COLUMN,
            DataFusionError::NotImplemented(_) => code::UNSUPPORTED,
            DataFusionError::Plan(_) | DataFusionError::SQL(..) => code::INVALID,
            _ => code::DATA,
        };
        let span = error.diagnostic().and_then(|diagnostic| diagnostic.span);
        Self {
            position: span.map(|it| (it.start.line as usize, it.start.column as usize)),
            ..Self::new(code, without_internals(&root.message()))
        }
    }
}

/// DataFusion's messages name its settings and data structures, which users can neither see nor
/// change.
fn without_internals(message: &str) -> String {
    const SETTING: &str =
        " or disable the datafusion.sql_parser.enable_ident_normalization configuration";
    if message.contains("OuterReferenceColumn") {
        return "a query cannot use a column of an outer table at this place; to expand an array, write unnest(…) in the select list"
            .to_owned();
    }
    if message.starts_with("Physical plan does not support") && message.contains("<subquery>") {
        return "this form of a correlated subquery is not supported; write it as a join, or use a window function".to_owned();
    }
    match message.split_once(" You can use double quotes") {
        Some((start, rest)) if let Some((_, end)) = rest.split_once(SETTING) => {
            format!("{start}{}", end.trim_start_matches('.'))
        }
        _ => message.to_owned(),
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        Self::External(Box::new(error))
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        Self::new(code::DATA, error)
    }
}

impl From<ParserError> for Error {
    fn from(error: ParserError) -> Self {
        let message = error.to_string();
        // The parser has its position only in the text.
        let position = message.rsplit_once(" at Line: ").and_then(|(_, rest)| {
            let (line, column) = rest.split_once(", Column: ")?;
            Some((line.parse().ok()?, column.parse().ok()?))
        });
        Self {
            position,
            ..Self::new(code::SYNTAX, message)
        }
    }
}

impl From<flow_state::Error> for Error {
    fn from(error: flow_state::Error) -> Self {
        Self::unreadable(error)
    }
}

impl From<Error> for flow_state::Error {
    fn from(error: Error) -> Self {
        Self::Failed(error.to_string())
    }
}
