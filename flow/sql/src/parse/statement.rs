//! Statements.

use flow_model::Options;

use super::Parser;
use crate::ast::{ColumnDefinition, Like, Name, Object, Statement, TableDefinition};
use crate::{Result, fail};

impl Parser {
    pub(crate) fn statement(&mut self) -> Result<Statement> {
        self.eat_any(&["EXECUTE STATEMENT SET BEGIN", "EXECUTE"]);
        self.refuse(&[
            "INSERT OVERWRITE",
            "CREATE CATALOG",
            "CREATE DATABASE",
            "CREATE MATERIALIZED TABLE",
            "CREATE OR REPLACE",
            "CREATE MODEL",
            "ADD JAR",
            "ALTER",
            "USE",
            "LOAD MODULE",
            "UPDATE",
            "DELETE",
            "CALL",
        ])?;
        let statement = match self.eat_any(&[
            "CREATE",
            "DROP",
            "INSERT INTO",
            "SET",
            "RESET",
            "BEGIN STATEMENT SET",
            "END",
            "SHOW",
            "DESCRIBE",
            "DESC",
            "EXPLAIN",
        ]) {
            None => Statement::Query(self.query()?),
            Some("CREATE") => self.create()?,
            Some("DROP") => {
                self.object_kind()?;
                Statement::Drop {
                    if_exists: self.eat("IF EXISTS"),
                    name: self.table_name()?,
                }
            }
            Some("INSERT INTO") => {
                let (table, hints) = (self.table_name()?, self.hints()?);
                self.refuse(&["PARTITION"])?;
                Statement::Insert {
                    table,
                    hints,
                    columns: if self.is_subquery() {
                        Vec::new()
                    } else {
                        self.names()?
                    },
                    query: self.query()?,
                }
            }
            Some("SET") => Statement::Set(
                self.text_until("="),
                Some(self.expect("=").map(|()| self.text_until(";"))?),
            ),
            Some("RESET") => Statement::Set(self.string()?, None),
            Some("BEGIN STATEMENT SET" | "END") => Statement::NoEffect,
            Some(_) => return Ok(Statement::NoEffect),
        };
        self.finish().map(|()| statement)
    }

    pub(super) fn finish(&self) -> Result {
        if self.class(0).is_some() {
            self.expected("the end of the statement")
        } else {
            Ok(())
        }
    }

    pub(super) fn table_name(&mut self) -> Result<Name> {
        let mut name = self.name()?;
        while self.eat(".") {
            if !matches!(name.text.as_str(), "default_catalog" | "default_database") {
                return fail(
                    name.position,
                    "catalogs and databases other than the default ones are not supported",
                );
            }
            name = self.name()?;
        }
        Ok(name)
    }

    pub(super) fn options(&mut self) -> Result<Options> {
        if self.eat("( )") {
            return Ok(Options::default());
        }
        Ok(self
            .group(|parser| {
                Ok((
                    parser.string()?,
                    parser.expect("=").and_then(|()| parser.string())?,
                ))
            })?
            .into_iter()
            .collect())
    }

    fn object_kind(&mut self) -> Result<&'static str> {
        self.eat_any(&["TEMPORARY SYSTEM", "TEMPORARY"]);
        if self.is("FUNCTION") {
            return fail(self.position(), "user-defined functions are not supported");
        }
        self.expect_any(&["TABLE", "VIEW"])
    }

    fn create(&mut self) -> Result<Statement> {
        let (kind, if_missing, name) = (
            self.object_kind()?,
            self.eat("IF NOT EXISTS"),
            self.table_name()?,
        );
        if kind == "VIEW" {
            let columns = self.names()?;
            self.clause("COMMENT", Self::string)?;
            self.expect("AS")?;
            return Ok(Statement::Create {
                name,
                if_missing,
                object: Object::View(columns, Box::new(self.query()?)),
            });
        }
        let mut definition = TableDefinition {
            position: name.position,
            ..TableDefinition::default()
        };
        if self.is("(") {
            self.group(|parser| parser.table_element(&mut definition))?;
        }
        self.clause("COMMENT", Self::string)?;
        definition.partition_keys = self
            .clause("PARTITIONED BY", Self::names)?
            .unwrap_or_default();
        definition.options = self.clause("WITH", Self::options)?.unwrap_or_default();
        let object = Object::Table {
            definition: Box::new(definition),
            like: self.clause("LIKE", Self::like)?,
            query: self.clause("AS", Self::query)?.map(Box::new),
        };
        Ok(Statement::Create {
            name,
            if_missing,
            object,
        })
    }

    fn like(&mut self) -> Result<Like> {
        let (table, mut rules) = (self.table_name()?, Vec::new());
        if self.eat("(") {
            while !self.eat(")") {
                rules.push((
                    self.expect_any(&["INCLUDING", "EXCLUDING", "OVERWRITING"])?,
                    self.expect_any(&[
                        "ALL",
                        "CONSTRAINTS",
                        "DISTRIBUTION",
                        "GENERATED",
                        "METADATA",
                        "OPTIONS",
                        "PARTITIONS",
                        "WATERMARKS",
                    ])?,
                ));
                self.eat(",");
            }
        }
        Ok(Like(table, rules))
    }

    fn table_element(&mut self, table: &mut TableDefinition) -> Result {
        let position = self.position();
        if self.eat("WATERMARK FOR") {
            let watermark = (self.name()?, self.expect("AS").and_then(|()| self.term())?);
            return table.watermark.replace(watermark).map_or(Ok(()), |_| {
                fail(position, "a table has at most one watermark")
            });
        }
        let primary_key = |parser: &mut Self| {
            parser
                .eat_any(&["CONSTRAINT _ PRIMARY KEY", "PRIMARY KEY"])
                .is_some()
        };
        let key = if primary_key(self) {
            Some(self.group(Self::name)?)
        } else {
            let name = self.name()?;
            let column = if self.eat("AS") {
                ColumnDefinition::Computed(self.term()?)
            } else {
                let declared = self.data_type()?;
                let metadata = self.clause("METADATA", |parser| {
                    Ok(parser
                        .clause("FROM", Self::string)?
                        .unwrap_or_else(|| name.text.clone()))
                })?;
                ColumnDefinition::Stored {
                    declared,
                    is_virtual: metadata.is_some() && self.eat("VIRTUAL"),
                    metadata,
                }
            };
            table.columns.push((name.clone(), column));
            primary_key(self).then(|| vec![name])
        };
        if key.is_some_and(|key| !std::mem::replace(&mut table.primary_key, key).is_empty()) {
            return fail(position, "a table has at most one primary key");
        }
        self.eat("NOT ENFORCED");
        self.clause("COMMENT", Self::string).map(drop)
    }
}
