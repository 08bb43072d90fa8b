//! `CREATE FUNCTION`, and calls of such functions.

use flow_expr::Expr;
use flow_model::DataType;

use super::Planner;
use crate::ast::Name;
use crate::{At, FunctionBody, FunctionDefinition, Result, fail};

/// The signature and the body of a function that a script has declared.
#[derive(Clone)]
pub(super) struct Declared {
    parameters: Vec<DataType>,
    result: DataType,
    body: FunctionBody,
}

impl Planner<'_> {
    pub(crate) fn has_function(&self, name: &str) -> bool {
        self.functions.contains_key(name) || self.flink_functions.has(name)
    }

    pub(super) fn create_function(
        &mut self,
        name: &Name,
        definition: FunctionDefinition,
    ) -> Result {
        let upper = name.text.to_uppercase();
        if self.has_function(&upper) || crate::parse::is_built_in(&upper) {
            return fail(name.position, format!("function {upper} exists already"));
        }
        let body = (self.runner)
            .ok_or_else(|| "functions can be declared in jobs only".to_owned())
            .and_then(|runner| runner.define(&definition));
        let declared = Declared {
            body: body.at(name.position)?,
            parameters: definition.parameters,
            result: definition.result,
        };
        self.functions.insert(upper, declared);
        Ok(())
    }

    /// Binds a function of the script, or else a built-in one.
    pub(super) fn call(&self, name: &str, args: Vec<Expr>) -> Result<Expr, String> {
        let Some(declared) = self.functions.get(name).cloned() else {
            if name == "CURRENT_DATABASE" && args.is_empty() {
                return Ok(Expr::literal(
                    self.namespaces.database().into(),
                    DataType::String,
                ));
            }
            if args.iter().any(|arg| self.is_unknown(arg)) {
                return self.call_with_unknown(name, args);
            }
            if self.cluster.dialect().is_some() {
                return self.built_in_with_dialect(name, args);
            }
            return self.built_in(name, args);
        };
        let count = declared.parameters.len();
        if args.len() != count {
            return Err(format!(
                "{name} takes {count} arguments, not {}",
                args.len()
            ));
        }
        let args = args.into_iter().zip(&declared.parameters);
        let args = args
            .map(|(arg, wanted)| flow_expr::assign(flow_expr::source_types::text(arg)?, wanted));
        let args = args
            .collect::<Result<_, _>>()
            .map_err(|cause| format!("{name}: {cause}"))?;
        flow_expr::call_external(name, args, declared.result, move |values| {
            (declared.body)(values)
        })
    }
}
