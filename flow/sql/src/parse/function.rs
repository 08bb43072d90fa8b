//! The statements for functions in Java classes and PyFlink modules.

use super::Parser;
use crate::ast::{FunctionAction, FunctionKind, FunctionStatement, Statement};
use crate::{FlinkFunction, Result};

impl Parser {
    /// Parses a statement about a function, if one comes next.
    pub(super) fn function_statement(&mut self) -> Result<Option<Statement>> {
        let start = self.at;
        let verb = self.eat_any(&["CREATE OR REPLACE", "CREATE", "ALTER", "DROP"]);
        let kind = match self.eat_any(&["TEMPORARY SYSTEM", "TEMPORARY"]) {
            None => FunctionKind::Catalog,
            Some("TEMPORARY") => FunctionKind::Temporary,
            Some(_) => FunctionKind::System,
        };
        // With parameters, its code is in the script.
        let Some(verb) = verb.filter(|_| !self.is("FUNCTION _ (") && self.eat("FUNCTION")) else {
            self.at = start;
            return Ok(None);
        };

        let is_lenient = self.eat(if verb == "CREATE" {
            "IF NOT EXISTS"
        } else {
            "IF EXISTS"
        });
        let name = self.table_name()?;
        let action = match verb {
            "DROP" => FunctionAction::Drop,
            "ALTER" => FunctionAction::Alter(self.flink_function(&name.text)?),
            "CREATE" => FunctionAction::Create(self.flink_function(&name.text)?),
            _ => FunctionAction::Replace(self.flink_function(&name.text)?),
        };
        let jar = |parser: &mut Self| parser.expect("JAR").and_then(|()| parser.string());
        let jars = self
            .clause("USING", |parser| parser.list(jar))?
            .unwrap_or_default();
        Ok(Some(Statement::Function(FunctionStatement {
            name,
            kind,
            action,
            is_lenient,
            jars,
        })))
    }

    fn flink_function(&mut self, name: &str) -> Result<FlinkFunction> {
        let identifier = self.expect("AS").and_then(|()| self.string())?;
        let language = self.clause("LANGUAGE", |it| it.expect_any(&["JAVA", "SCALA", "PYTHON"]))?;
        Ok(FlinkFunction {
            name: name.to_owned(),
            identifier,
            is_python: language == Some("PYTHON"),
        })
    }
}
