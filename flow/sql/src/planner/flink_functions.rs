//! Registers the functions in Java classes and PyFlink modules that a script declares, and plans
//! their calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_expr::{Expr, ExprKind};
use flow_model::DataType;
use flow_plan::{Aggregate, JoinKind};

use super::Planner;
use super::bind::Scope;
use super::graph::Named;
use super::rewrite::{as_column, parts};
use super::type_of::{OPERATORS, of_literal};
use crate::ast::{FunctionAction, FunctionKind, FunctionStatement, Joined, Name, Term, TermKind};
use crate::parse::is_built_in;
use crate::{Argument, At, BoundFunction, FlinkCall, FlinkFunction, Result, fail};

/// Operators have these names here, which are free for functions in Flink.
const OPERATOR_NAMES: [&str; 2] = ["NEGATE", "ITEM"];

/// The Java and PyFlink functions that a script has declared, with its jars.
#[derive(Clone, Default)]
pub(super) struct FlinkFunctions {
    /// The declared functions, by their kinds and their full names in upper case.
    declared: BTreeMap<(FunctionKind, String), FlinkFunction>,
    /// As in Flink, each jar serves all functions.
    pub(super) jars: Vec<String>,
    /// Whether the script has called one so far.
    pub(super) are_called: bool,
    /// Whether the types of a call were [unknown](super::unknown).
    pub(super) are_unknown: bool,
}

impl FlinkFunctions {
    /// Whether any database has a function of this name.
    pub(super) fn has(&self, upper: &str) -> bool {
        self.declared
            .values()
            .any(|it| it.name.to_uppercase() == upper)
    }
}

/// Where a call stands.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Usage {
    Scalar,
    Table,
    Aggregate,
}

impl Planner<'_> {
    fn function_key(&self, kind: FunctionKind, name: &Name) -> (FunctionKind, String) {
        let is_global = kind == FunctionKind::System && name.qualifiers.is_empty();
        let full = if is_global {
            name.text.clone()
        } else {
            self.full_name(name)
        };
        (kind, full.to_uppercase())
    }

    pub(super) fn manage_function(&mut self, statement: FunctionStatement) -> Result {
        let FunctionStatement {
            name,
            kind,
            action,
            is_lenient,
            jars,
        } = statement;
        let key = self.function_key(kind, &name);
        let refuse = |cause| fail(name.position, format!("function {} {cause}", name.text));
        if self.runner.is_none() {
            return refuse("can be declared in jobs only");
        } else if self.functions.contains_key(&key.1) {
            return refuse("exists already, with its code in the script");
        } else if kind == FunctionKind::System
            && flow_plan::AGGREGATES.iter().any(|it| it.0 == key.1)
        {
            return refuse("cannot replace a built-in aggregate function");
        }

        let all = &mut self.flink_functions;
        match (action, all.declared.contains_key(&key)) {
            (FunctionAction::Create(function), false)
            | (FunctionAction::Alter(function), true)
            | (FunctionAction::Replace(function), _) => all.declared.insert(key, function),
            (FunctionAction::Drop, true) => all.declared.remove(&key),
            _ if is_lenient => return Ok(()),
            (_, true) => return refuse("exists already"),
            (_, false) => return refuse("does not exist"),
        };
        all.jars.extend(jars);
        self.redefinitions += 1;
        Ok(())
    }

    /// What a term calls. Only a system function hides a built-in one.
    pub(super) fn flink_function(&self, term: &Term, usage: Usage) -> Option<FlinkFunction> {
        let TermKind::Call(call) = &term.kind else {
            return None;
        };
        let name = call.written.as_ref()?;
        let find = |kind| {
            self.flink_functions
                .declared
                .get(&self.function_key(kind, name))
                .cloned()
        };
        let is_free = || {
            usage == Usage::Table
                || OPERATOR_NAMES.contains(&&*call.name)
                || !is_built_in(&call.name)
        };
        let in_database = find(FunctionKind::Temporary).or_else(|| find(FunctionKind::Catalog));
        find(FunctionKind::System).or(in_database.filter(|_| is_free()))
    }

    /// Whether Flink's type of an expression over `rows` is certainly `NOT NULL`.
    fn is_required(&self, rows: Option<usize>, expr: &Expr) -> bool {
        let is_required = |arg| self.is_required(rows, arg);
        match (&expr.kind, parts(expr)) {
            (ExprKind::Literal(value), _) => !value.is_null(),
            (ExprKind::Column(column), _) => {
                let summary = rows.and_then(|node| self.summary_of_column(node, *column));
                summary.is_some_and(|(_, is_nullable)| !is_nullable)
            }
            (_, ("COALESCE" | "IFNULL", args)) => args.iter().any(is_required),
            (_, (name, args)) => OPERATORS.contains(&name) && args.iter().all(is_required),
        }
    }

    fn argument(&self, rows: Option<usize>, expr: &Expr) -> Argument {
        let column = rows.zip(as_column(expr));
        let declared = column.and_then(|(node, column)| self.summary_of_column(node, column));
        // Flink cannot read the type of an empty literal.
        let exact = declared.or_else(|| of_literal(expr).filter(|it| !it.0.ends_with("(0)")));
        let plain = || match &expr.data_type {
            DataType::IntervalMillis => "INTERVAL SECOND(3)".to_owned(),
            other => flow_model::Field::new("", other.clone()).type_sql(),
        };
        let suffix = if self.is_required(rows, expr) {
            " NOT NULL"
        } else {
            ""
        };
        Argument {
            data_type: expr.data_type.clone(),
            sql_type: exact.map_or_else(plain, |(text, _)| text) + suffix,
            literal: expr.as_literal().cloned(),
        }
    }

    fn files_of(&self, function: &FlinkFunction) -> Vec<&str> {
        let listed = |key: &str, separators: &'static [char]| {
            let list = self.plan.settings.all.get(key).into_iter();
            list.flat_map(move |list| list.trim_matches(['[', ']']).split(separators))
                .map(|file| file.trim_matches([' ', '\n', '\'', '"']))
                .filter(|file| !file.is_empty())
        };
        if function.is_python {
            return listed("python.files", &[','])
                .chain(listed("python.pythonpath", &[':']))
                .collect();
        }
        let set = ["pipeline.jars", "pipeline.classpaths"].map(|key| listed(key, &[';', ',']));
        let added = self.flink_functions.jars.iter().map(String::as_str);
        added.chain(set.into_iter().flatten()).collect()
    }

    /// The aggregate function that a term calls. One that cannot be loaded is taken for an
    /// aggregate if the call has a clause of those.
    pub(super) fn user_aggregate(&self, term: &Term) -> Result<Option<FlinkFunction>> {
        let function = self.flink_function(term, Usage::Aggregate);
        let (Some(function), Some(runner), TermKind::Call(call)) =
            (function, self.runner, &term.kind)
        else {
            return Ok(None);
        };
        let known = runner.is_aggregate(&FlinkCall {
            function: &function,
            arguments: Vec::new(),
            files: self.files_of(&function),
            settings: &self.plan.settings.all,
        });
        let known = known.map_err(|cause| format!("function {}: {cause}", function.name));
        let has_clause = call.distinct || call.filter.is_some() || call.over.is_some();
        let is_aggregate = known.at(term.position)?.unwrap_or(has_clause);
        Ok(is_aggregate.then_some(function))
    }

    /// Adds the arguments of an aggregate function to `items`, a projection of `input`.
    pub(super) fn call_user_aggregate(
        &mut self,
        function: &FlinkFunction,
        args: Vec<Expr>,
        input: usize,
        items: &mut Vec<Named>,
    ) -> Result<Aggregate, String> {
        let args = args
            .into_iter()
            .map(flow_expr::source_types::text)
            .collect::<Result<_, _>>()?;
        let name = &function.identifier;
        let (args, bound) =
            self.bind_flink_function(function, Usage::Aggregate, Some(input), args)?;
        let (packed, result) =
            match bound.and_then(|it| Some((it.body.into_aggregate()?, it.result))) {
                Some((body, result)) => (
                    flow_expr::aggregate_arguments(name, args, &result, body)?,
                    result,
                ),
                None => (super::unknown::call(name, args)?, DataType::Null),
            };
        let column = self.place(input, items, packed);
        Ok(Aggregate::new(
            flow_plan::Reducer::User,
            vec![column],
            result,
        ))
    }

    /// `args` are over `rows`. A table function gives an array.
    pub(super) fn call_flink_function(
        &mut self,
        function: &FlinkFunction,
        usage: Usage,
        rows: Option<usize>,
        args: Vec<Expr>,
    ) -> Result<Expr, String> {
        let args = args
            .into_iter()
            .map(flow_expr::source_types::text)
            .collect::<Result<_, _>>()?;
        let name = &function.identifier;
        match self.bind_flink_function(function, usage, rows, args)? {
            (args, Some(bound)) => flow_expr::call_batched(name, args, bound.result, bound.body),
            (args, None) => super::unknown::call_or_aggregate(name, args),
        }
    }

    /// Converts the arguments for a function, which is returned unless its types are unknown.
    fn bind_flink_function(
        &mut self,
        function: &FlinkFunction,
        usage: Usage,
        rows: Option<usize>,
        args: Vec<Expr>,
    ) -> Result<(Vec<Expr>, Option<BoundFunction>), String> {
        let named = |cause: String| format!("function {}: {cause}", function.name);
        self.flink_functions.are_called = true;
        let call = FlinkCall {
            function,
            arguments: args.iter().map(|arg| self.argument(rows, arg)).collect(),
            files: self.files_of(function),
            settings: &self.plan.settings.all,
        };
        let bound = match self
            .runner
            .filter(|_| !args.iter().any(|arg| self.is_unknown(arg)))
        {
            Some(runner) => runner.bind(&call).map_err(named)?,
            None => None,
        };
        let Some(bound) = bound else {
            self.flink_functions.are_unknown = true;
            return Ok((args, None));
        };

        let kind = match Arc::clone(&bound.body).into_aggregate() {
            Some(_) => Usage::Aggregate,
            None if bound.is_table => Usage::Table,
            None => Usage::Scalar,
        };
        if kind != usage {
            let cause = match kind {
                Usage::Table => "it is a table function, which belongs in LATERAL TABLE(…)",
                Usage::Scalar => "it is a scalar function, not a table function",
                Usage::Aggregate => "it is an aggregate function, which is not allowed here",
            };
            return Err(named(cause.to_owned()));
        } else if bound.parameters.len() != args.len() {
            return Err(named(format!(
                "it takes {} arguments, not {}",
                bound.parameters.len(),
                args.len()
            )));
        }

        let converted = args.into_iter().zip(&bound.parameters).map(|(arg, to)| {
            // Flink casts no value that has the type already, even if it is too long for it.
            let own = crate::FunctionType::parse(&self.argument(rows, &arg).sql_type);
            let length = to
                .length
                .filter(|_| own.is_ok_and(|own| own.length != to.length));
            flow_expr::cast(arg, &to.data_type, length, false)
        });
        let args = converted.collect::<Result<_, _>>().map_err(named)?;
        Ok((args, Some(bound)))
    }

    /// Joins `left` with the rows of a table function.
    pub(super) fn table_function(
        &mut self,
        scope: &mut Scope,
        left: usize,
        call: &Term,
        item: &Joined,
    ) -> Result<usize> {
        let Some(function) = self.flink_function(call, Usage::Table) else {
            return fail(
                call.position,
                format!(
                    "table function {} is not declared, and is not TUMBLE, HOP, CUMULATE or SESSION",
                    call.function()
                ),
            );
        };
        let args = self.bind_all(scope, &call.args)?;
        let rows = self
            .call_flink_function(&function, Usage::Table, Some(left), args)
            .and_then(|rows| self.assume_rows(rows, item.columns.len()))
            .at(call.position)?;
        let has_fields =
            matches!(&rows.data_type, DataType::Array(it) if matches!(**it, DataType::Row(_)));
        let node = self
            .unnest(left, rows, item.kind == JoinKind::Left, false)
            .at(call.position)?;

        let mut items = self.identity(node);
        if !has_fields {
            items[self.width(left)].0 = "EXPR$0".to_owned();
        }
        Ok(self.project(node, items))
    }
}
