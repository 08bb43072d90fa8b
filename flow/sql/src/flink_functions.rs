//! The interface through which the planner looks up the types of functions in Java classes and
//! PyFlink modules.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_expr::BatchFunction;
use flow_model::{DataType, Value};

use crate::parse;

/// What `CREATE FUNCTION name AS 'identifier'` says.
#[derive(Clone)]
pub struct FlinkFunction {
    /// The function's name, as it is written.
    pub name: String,
    /// A class, or a module and a name in it.
    pub identifier: String,
    /// Whether its language is Python, and not one of the JVM.
    pub is_python: bool,
}

/// An argument of a call.
pub struct Argument {
    /// Its type.
    pub data_type: DataType,
    /// The argument's type in Flink's words, with its length and `NOT NULL` as far as they are
    /// known.
    pub sql_type: String,
    /// Its value, if it is a constant.
    pub literal: Option<Value>,
}

/// A call of a [`FlinkFunction`].
pub struct FlinkCall<'a> {
    /// What is called.
    pub function: &'a FlinkFunction,
    /// What it is given.
    pub arguments: Vec<Argument>,
    /// The jars or Python files that the script has named so far, as it has written them.
    pub files: Vec<&'a str>,
    /// What `SET` has said so far.
    pub settings: &'a BTreeMap<String, String>,
}

/// The type of a parameter or result.
#[derive(Clone)]
pub struct FunctionType {
    /// The type itself.
    pub data_type: DataType,
    /// The length of a string type, and whether it is fixed.
    pub length: Option<(usize, bool)>,
}

impl FunctionType {
    /// Parses a type, including those that no column can have.
    pub fn parse(text: &str) -> Result<Self, String> {
        let special = [
            DataType::Null,
            DataType::IntervalMillis,
            DataType::IntervalMonths,
        ];
        if let Some(data_type) = special.into_iter().find(|it| it.to_string() == text) {
            return Ok(Self {
                data_type,
                length: None,
            });
        }

        let parsed = parse::statements(text).and_then(|mut parsers| {
            let mut parser = parsers.pop().unwrap_or_default();
            parser
                .data_type()
                .and_then(|declared| parser.finish().map(|()| declared))
        });
        let declared = parsed.map_err(|error| format!("{text}: {}", error.message))?;
        Ok(Self {
            data_type: declared.data_type,
            length: declared
                .length
                .filter(|(length, _)| *length < i32::MAX as usize),
        })
    }
}

/// A function that has accepted the arguments of a call.
pub struct BoundFunction {
    /// What each argument is converted to.
    pub parameters: Vec<FunctionType>,
    /// The result's type, which for a table function is an array of its rows.
    pub result: DataType,
    /// Whether it belongs in `FROM`.
    pub is_table: bool,
    /// Computes it.
    pub body: Arc<dyn BatchFunction>,
}
