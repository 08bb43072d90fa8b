//! Parses what only the statements about a cluster's tables have.

use flow_model::Options;

use super::{Parser, statements};
use crate::ast::{ColumnDefinition, Name, Object, Statement, TableDefinition};
use crate::lines::Lines;
use crate::{NewColumn, Result, fail, length};

/// The `CREATE TABLE … AS` or `CREATE MATERIALIZED VIEW` of a script.
pub struct DefiningQuery {
    /// The table's name.
    pub table: String,
    /// Whether the statement says `MATERIALIZED VIEW`.
    pub is_materialized_view: bool,
    /// The text of the whole statement.
    pub statement: String,
    /// The text of its query.
    pub query: String,
    /// The options and the hints that the statement has.
    pub options: Vec<Options>,
}

/// Returns the statements of a script that create a table from a query.
pub fn defining_queries(script: &str) -> Vec<DefiningQuery> {
    let lines = Lines::new(script);
    let parsers = statements(script).unwrap_or_default().into_iter();
    let found = parsers.filter_map(|parser| {
        let mut lenient = parser.lenient();
        let Ok(Statement::Create {
            name,
            object:
                Object::Table {
                    definition,
                    query: Some(query),
                    ..
                },
            ..
        }) = lenient.statement()
        else {
            return None;
        };
        let hints = lenient.tables.into_iter().map(|it| it.1);
        Some(DefiningQuery {
            table: name.text,
            is_materialized_view: parser.names_materialized_view(),
            statement: lines.text(parser.position()..parser.end).to_owned(),
            query: lines.text(query.position..parser.end).to_owned(),
            options: hints.chain([definition.options]).collect(),
        })
    });
    found.collect()
}

/// Fails for a kind of statement that does not exist here.
pub fn check_supported(text: &str) -> Result {
    statements(text)
        .iter()
        .flatten()
        .try_for_each(Parser::refuse_statement)
}

/// Whether a statement gives a session no connector, catalog, code or setting of the process.
pub fn stays_in_cluster(text: &str) -> bool {
    statements(text).into_iter().flatten().all(|mut parser| {
        match parser.lenient().statement().or_else(|_| parser.statement()) {
            Ok(Statement::Set(key, _)) => {
                key.starts_with("table.exec.") || key == "execution.runtime-mode"
            }
            Ok(Statement::Create {
                object:
                    Object::Table {
                        definition,
                        like,
                        query: None,
                    },
                ..
            }) => like.is_some() && definition.options.iter().next().is_none(),
            Ok(
                Statement::Create { .. }
                | Statement::Drop { .. }
                | Statement::Insert { .. }
                | Statement::Query(_)
                | Statement::NoEffect,
            )
            | Err(_) => true,
            Ok(_) => false,
        }
    })
}

impl Parser {
    pub(crate) fn creates_view(&self) -> bool {
        self.is("CREATE VIEW") || self.is("CREATE OR REPLACE VIEW")
    }

    /// Parses `TABLE name (columns)`, with which a catalog tells what a view has known of a table.
    pub(crate) fn known_columns(&mut self) -> Result<(String, Vec<String>)> {
        self.expect("TABLE")?;
        Ok((
            self.table_name()?.text,
            self.names()?.into_iter().map(|it| it.text).collect(),
        ))
    }

    pub(crate) fn names_materialized_view(&self) -> bool {
        self.is("_ MATERIALIZED") || self.is("_ OR REPLACE MATERIALIZED")
    }

    /// Parses a view's name and columns, up to its query.
    pub(crate) fn view_header(&mut self) -> Result<(Name, Vec<Name>)> {
        let header = (self.table_name()?, self.names()?);
        self.clause("COMMENT", Self::string)?;
        if self.is("WITH") || self.has_words("CHECK OPTION") {
            return fail(header.0.position, "the options of a view are not supported");
        }
        self.expect("AS").map(|()| header)
    }

    /// Parses PostgreSQL's statement that sets the time zone, if this is one.
    pub(crate) fn time_zone(&mut self) -> Result<Option<String>> {
        if self
            .eat_any(&["SET TIME ZONE", "SET TIMEZONE TO", "SET TIMEZONE ="])
            .is_some()
        {
            let zone = self.string()?;
            return self.finish().map(|()| Some(zone));
        } else if self.is("SET _ TO") {
            return fail(
                self.position(),
                "SET … TO is not supported here, but only in PostgreSQL clients; write SET 'key' = 'value'",
            );
        }
        Ok(None)
    }

    /// Parses the actions of `ALTER TABLE`.
    pub(crate) fn added_columns(&mut self) -> Result<Vec<NewColumn>> {
        let actions = self.list(|parser| {
            if !parser.eat("ADD") {
                let Name { text, position, .. } = parser.name()?;
                let action = text.to_uppercase();
                return fail(position, format!("ALTER TABLE … {action} is not supported; a table of the cluster has only ADD COLUMN"));
            }
            parser.eat("COLUMN");
            match parser.is("(") {
                true => parser.group(Self::added_column),
                false => Ok(vec![parser.added_column()?]),
            }
        })?;
        self.finish().map(|()| actions.concat())
    }

    fn added_column(&mut self) -> Result<NewColumn> {
        let (if_missing, position) = (self.eat("IF NOT EXISTS"), self.position());
        let mut table = TableDefinition::default();
        self.table_element(&mut table)?;
        self.refuse(&["FIRST", "AFTER"])?;
        match table.columns.pop() {
            Some((
                name,
                ColumnDefinition::Stored {
                    declared,
                    metadata: None,
                    ..
                },
            )) if declared.nullable && table.primary_key.is_empty() => Ok(NewColumn {
                source_type: length::source_type(&declared),
                field: declared.field(name.text),
                if_missing,
            }),
            _ => fail(
                position,
                "ADD is not supported with NOT NULL, a key, a watermark, metadata or an expression; a new column is NULL in the rows that exist",
            ),
        }
    }
}
