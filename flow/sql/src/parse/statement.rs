//! Parses statements.

use flow_model::{DataType, Options};

use super::Parser;
use super::cursor::Class;
use crate::ast::{
    Change, ColumnDefinition, Declared, Like, Name, Namespace, NamespaceAction, Object, Statement,
    TableDefinition,
};
use crate::{Result, fail};

impl Parser {
    pub(crate) fn statement(&mut self) -> Result<Statement> {
        self.eat_any(&["EXECUTE STATEMENT SET BEGIN", "EXECUTE"]);
        self.refuse_statement()?;
        if let Some(verb) = ["UPDATE", "DELETE"].iter().find(|it| self.is(it)) {
            return fail(
                self.position(),
                format!("{verb} is not supported in a job; `thalweg-flow sql` runs it"),
            );
        }
        if self.eat_any(&["QUIT", "EXIT"]).is_some() {
            return self.finish().map(|()| Statement::NoEffect);
        }
        // There is no other module, so this changes nothing.
        if self.eat("USE MODULES") {
            return self
                .expect("CORE")
                .and_then(|()| self.finish())
                .map(|()| Statement::NoEffect);
        }
        if let Some(statement) = self.function_statement()? {
            return self.finish().map(|()| statement);
        }
        if let Some(statement) = self.namespace_statement()? {
            return self.finish().map(|()| statement);
        }
        let statement = match self.eat_any(&[
            "CREATE OR REPLACE",
            "CREATE",
            "DROP",
            "ALTER",
            "ADD JAR",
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
            Some(verb @ ("CREATE" | "CREATE OR REPLACE")) => self.create(verb != "CREATE")?,
            Some("DROP") => {
                let is_permanent_table = self.is("TABLE") || self.is("MATERIALIZED");
                self.object_kind()?;
                let (if_exists, name) = (self.eat("IF EXISTS"), self.table_name()?);
                if self.is(",") {
                    return fail(
                        self.position(),
                        "DROP of several tables is not supported; write a statement for each",
                    );
                }
                Statement::Drop {
                    cascades: self.eat_any(&["CASCADE", "RESTRICT"]) == Some("CASCADE"),
                    is_permanent_table,
                    if_exists,
                    name,
                }
            }
            Some("ALTER") => Statement::Alter {
                if_exists: self
                    .expect_any(&["TABLE", "VIEW"])
                    .map(|_| self.eat("IF EXISTS"))?,
                name: self.table_name()?,
                change: self.change()?,
            },
            Some("ADD JAR") => Statement::AddJar(self.string()?),
            Some("INSERT INTO") => {
                let (table, hints) = (self.table_name()?, self.hints("OPTIONS")?);
                let constant = |parser: &mut Self| {
                    Ok((
                        parser.name()?,
                        parser.expect("=").and_then(|()| parser.term())?,
                    ))
                };
                Statement::Insert {
                    table,
                    hints,
                    partition: self
                        .clause("PARTITION", |parser| parser.group(constant))?
                        .unwrap_or_default(),
                    columns: if self.is_subquery() {
                        Vec::new()
                    } else {
                        self.names()?
                    },
                    query: self.refuse_clause().and_then(|()| self.query())?,
                }
            }
            Some("SET") => Statement::Set(
                self.text_until(|it| it.is("=")),
                Some(self.expect("=").and_then(|()| self.setting_value())?),
            ),
            Some("RESET") if self.class(0).is_none() => Statement::ResetAll,
            Some("RESET") => Statement::Set(self.string()?, None),
            Some("BEGIN STATEMENT SET" | "END") => Statement::NoEffect,
            // The explained statement is skipped, but a later INSERT or SET is another one.
            Some("EXPLAIN") => {
                self.text_until(|it| it.is("INSERT INTO") || it.is("SELECT"));
                self.eat("INSERT INTO");
                let stops = ["INSERT INTO", "SET", "CHARACTER SET"];
                loop {
                    self.text_until(|it| stops.iter().any(|stop| it.is(stop)));
                    if !self.eat("CHARACTER SET") {
                        break;
                    }
                }
                Statement::NoEffect
            }
            // SHOW and DESCRIBE are skipped, but not with a statement after a missing semicolon.
            Some(_) => {
                let line = self.position().line;
                let starts = ["INSERT INTO", "SELECT", "SET"];
                self.text_until(|it| it.position().line > line && starts.iter().any(|s| it.is(s)));
                Statement::NoEffect
            }
        };
        self.finish().map(|()| statement)
    }

    /// A string, or the rest of the line. It must not take in a statement that follows.
    fn setting_value(&mut self) -> Result<String> {
        let start = self.position();
        if self.class(0) == Some(Class::String) {
            return self.string();
        }
        if self
            .ambiguous_comment
            .is_some_and(|it| it.line == start.line)
        {
            return fail(start, "put this value in quotes, since // starts a comment");
        }
        Ok(self.text_until(|it| it.position().line != start.line))
    }

    pub(crate) fn finish(&self) -> Result {
        if self.class(0).is_some() {
            self.refuse_clause()?;
            self.expected("the end of the statement")
        } else {
            Ok(())
        }
    }

    pub(crate) fn table_name(&mut self) -> Result<Name> {
        let mut name = self.name()?;
        while name.qualifiers.len() < 2 && self.eat(".") {
            let last = self.name()?.text;
            name.qualifiers
                .push(std::mem::replace(&mut name.text, last));
        }
        Ok(name)
    }

    fn namespace_statement(&mut self) -> Result<Option<Statement>> {
        let Some(words) = self.eat_any(&[
            "CREATE CATALOG",
            "CREATE DATABASE",
            "DROP CATALOG",
            "DROP DATABASE",
            "USE CATALOG",
            "USE",
        ]) else {
            return Ok(None);
        };
        let (verb, namespace) = match words.split_once(' ') {
            Some((verb, "CATALOG")) => (verb, Namespace::Catalog),
            other => (other.map_or(words, |(verb, _)| verb), Namespace::Database),
        };
        let is_lenient = self.eat_any(&["IF NOT EXISTS", "IF EXISTS"]).is_some();
        let name = self.table_name()?;
        self.clause("COMMENT", Self::string)?;
        let action = match verb {
            "CREATE" => NamespaceAction::Create {
                if_missing: is_lenient,
                options: self.clause("WITH", Self::options)?.unwrap_or_default(),
            },
            "DROP" => NamespaceAction::Drop {
                if_exists: is_lenient,
                cascade: self.eat_any(&["CASCADE", "RESTRICT"]) == Some("CASCADE"),
            },
            _ => NamespaceAction::Use,
        };
        Ok(Some(Statement::Namespace(namespace, name, action)))
    }

    fn change(&mut self) -> Result<Change> {
        Ok(
            match self.expect_any(&[
                "RENAME TO",
                "RENAME",
                "AS",
                "SET",
                "RESET",
                "ADD",
                "MODIFY",
                "DROP",
            ])? {
                "RENAME TO" => Change::Rename(self.table_name()?),
                "RENAME" => Change::RenameColumn(
                    self.name()?,
                    self.expect("TO").and_then(|()| self.name())?,
                ),
                "AS" => Change::Query(Box::new(self.query()?)),
                "SET" => Change::Set(self.options()?),
                "RESET" => Change::Reset(self.group(Self::string)?),
                "DROP" if self.eat("WATERMARK") => Change::DropWatermark,
                "DROP" if self.eat_any(&["PRIMARY KEY", "CONSTRAINT _"]).is_some() => {
                    Change::DropPrimaryKey
                }
                "DROP" if self.is("(") => Change::DropColumns(self.names()?),
                "DROP" => Change::DropColumns(vec![self.name()?]),
                verb => {
                    let mut parts = TableDefinition::default();
                    self.at += usize::from(self.is("COLUMN _ _"));
                    if self.is("(") {
                        self.group(|parser| parser.placed_element(&mut parts))?;
                    } else {
                        self.placed_element(&mut parts)?;
                    }
                    Change::Define(Box::new(parts), verb == "MODIFY")
                }
            },
        )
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
        self.eat_any(&["MATERIALIZED VIEW"])
            .map_or_else(|| self.expect_any(&["TABLE", "VIEW"]), Ok)
    }

    fn function_definition(&mut self) -> Result<Statement> {
        let name = self.name()?;
        let parameters = match self.eat("( )") {
            true => Vec::new(),
            false => self.group(|it| Ok(it.name().and_then(|_| it.data_type())?.data_type))?,
        };
        let definition = crate::FunctionDefinition {
            name: name.text.clone(),
            parameters,
            result: self
                .expect("RETURNS")
                .and_then(|()| self.data_type())?
                .data_type,
            language: match self.is("AS") {
                true => {
                    return fail(
                        self.position(),
                        "a function in PostgreSQL's form is not supported; LANGUAGE comes before AS, and is not SQL",
                    );
                }
                false => self.expect("LANGUAGE").and_then(|()| self.name())?.text,
            },
            line: self.expect("AS").map(|()| self.position().line)?,
            code: self.string()?,
        };
        Ok(Statement::CreateFunction(name, definition))
    }

    fn create(&mut self, replaces: bool) -> Result<Statement> {
        let is_temporary = self
            .eat_any(&["TEMPORARY SYSTEM", "TEMPORARY", "TEMP"])
            .is_some();
        if self.eat("FUNCTION") {
            return self.function_definition();
        }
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
                replaces,
                is_temporary,
                object: Object::View(columns, Box::new(self.query()?)),
            });
        }
        let mut definition = TableDefinition {
            position: name.position,
            ..TableDefinition::default()
        };
        if self.is("( _ ,") || self.is("( _ )") {
            return fail(
                self.position(),
                "a list of columns without types is not supported; name the columns of a query with AS",
            );
        } else if self.is("(") {
            self.group(|parser| parser.table_element(&mut definition))?;
        }
        definition.comment = self.clause("COMMENT", Self::string)?;
        self.clause("DISTRIBUTED", Self::distribution)?;
        definition.partition_keys = self
            .clause("PARTITIONED BY", Self::names)?
            .unwrap_or_default();
        definition.options = self.clause("WITH", Self::options)?.unwrap_or_default();
        if kind != "TABLE" && !self.is("AS") {
            return self.expected("AS");
        }
        let object = Object::Table {
            definition: Box::new(definition),
            like: self.clause("LIKE", Self::like)?,
            query: self.clause("AS", Self::query)?.map(Box::new),
        };
        self.eat("WITH DATA");
        Ok(Statement::Create {
            name,
            if_missing,
            replaces,
            is_temporary,
            object,
        })
    }

    /// Buckets are a hint to a sink, and no connector here has any.
    fn distribution(&mut self) -> Result {
        if self.eat("BY") {
            self.eat_any(&["HASH", "RANGE"]);
            self.group(Self::name)?;
        } else if !self.is("INTO") {
            return self.expected("BY or INTO");
        }
        let buckets = |parser: &mut Self| parser.integer().and_then(|_| parser.expect("BUCKETS"));
        self.clause("INTO", buckets).map(drop)
    }

    fn placed_element(&mut self, table: &mut TableDefinition) -> Result {
        let count = table.columns.len();
        self.table_element(table)?;
        if let Some((name, _)) = table.columns.get(count)
            && let Some(word) = self.eat_any(&["FIRST", "AFTER"])
        {
            let previous = (word == "AFTER").then(|| self.name()).transpose()?;
            table.placements.push((name.clone(), previous));
        }
        Ok(())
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

    pub(super) fn table_element(&mut self, table: &mut TableDefinition) -> Result {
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
        let count = table.columns.len();
        let key = if primary_key(self) {
            Some(self.group(Self::name)?)
        } else {
            let constraints = ["CHECK (", "UNIQUE (", "FOREIGN KEY"];
            if constraints
                .iter()
                .any(|it| self.is(&format!("CONSTRAINT _ {it}")))
            {
                self.eat("CONSTRAINT _");
            }
            self.refuse(&constraints)?;
            let name = self.name()?;
            let column = if self.eat("AS") {
                ColumnDefinition::Computed(self.term()?)
            } else {
                let mut declared = self.data_type()?;
                if self.is_lenient && self.eat("[ ]") {
                    declared = Declared {
                        members: vec![declared.clone()],
                        ..Declared::plain(DataType::array(declared.data_type))
                    };
                    declared.nullable = self.eat_any(&["NOT NULL", "NULL"]) != Some("NOT NULL");
                }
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
        self.refuse_clause()?;
        let comment = self.clause("COMMENT", Self::string)?;
        let column = table.columns.get(count).map(|(name, _)| name.text.clone());
        table.column_comments.extend(column.zip(comment));
        Ok(())
    }
}
