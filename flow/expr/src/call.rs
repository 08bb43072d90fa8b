//! Binds a call: checks and converts its arguments, then attaches the code that evaluates it.

use std::sync::Arc;

use flow_model::{DataType, Value, infinity};

use crate::shortcut::Form;
use crate::{Context, Expr, ExprKind, Function, Result, cast, common_type};

/// What a function accepts in one position. Each also accepts a bare NULL.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Param {
    Any,
    Bool,
    Int,
    Number,
    /// A number, converted to DOUBLE.
    Double,
    Text,
    /// STRING or BYTES.
    Binary,
    Temporal,
    Array,
}

impl Param {
    fn accepts(self, data_type: &DataType) -> bool {
        *data_type == DataType::Null
            || match self {
                Self::Any => true,
                Self::Bool => *data_type == DataType::Boolean,
                Self::Int => data_type.is_integer(),
                Self::Number | Self::Double => data_type.is_numeric(),
                Self::Text => *data_type == DataType::String,
                Self::Binary => matches!(data_type, DataType::String | DataType::Bytes),
                Self::Temporal => data_type.is_temporal(),
                Self::Array => matches!(data_type, DataType::Array(_)),
            }
    }
}

type Kernel = dyn Fn(&[Value], &mut Context) -> Result<Value> + Send + Sync;

/// A call that is not bound yet.
pub(crate) struct Call {
    pub(crate) name: &'static str,
    pub(crate) parameters: String,
    pub(crate) args: Vec<Expr>,
    /// Whether it computes with its dates and timestamps, and does not only compare or store them.
    pub(crate) uses_calendar: bool,
}

impl Call {
    pub(crate) fn new(name: &'static str, args: Vec<Expr>) -> Self {
        Self {
            name,
            parameters: String::new(),
            args,
            uses_calendar: false,
        }
    }

    pub(crate) fn type_of(&self, index: usize) -> DataType {
        self.args
            .get(index)
            .map_or(DataType::Null, |arg| arg.data_type.clone())
    }

    pub(crate) fn literal(&self, index: usize) -> Option<&Value> {
        self.args.get(index)?.as_literal()
    }

    /// A unit or mode, which the parser passes as a string literal.
    pub(crate) fn keyword(&self, index: usize) -> &str {
        self.literal(index).map_or("", Value::as_str)
    }

    pub(crate) fn mismatch(&self) -> String {
        let types: Vec<_> = self
            .args
            .iter()
            .map(|arg| arg.data_type.to_string())
            .collect();
        format!(
            "cannot apply {} to ({}); check the arguments, or convert them with CAST",
            self.name,
            types.join(", ")
        )
    }

    pub(crate) fn require(&self, condition: bool) -> Result<()> {
        if condition {
            Ok(())
        } else {
            Err(self.mismatch())
        }
    }

    pub(crate) fn takes(self, required: &[Param]) -> Result<Self> {
        self.takes_optional(required, &[])
    }

    pub(crate) fn takes_optional(mut self, required: &[Param], optional: &[Param]) -> Result<Self> {
        self.require(
            (required.len()..=required.len() + optional.len()).contains(&self.args.len()),
        )?;
        for (index, param) in required
            .iter()
            .chain(optional)
            .take(self.args.len())
            .enumerate()
        {
            self.require(param.accepts(&self.args[index].data_type))?;
            if matches!(param, Param::Double) {
                self.convert(index, &DataType::Double)?;
            }
        }
        Ok(self)
    }

    pub(crate) fn takes_repeated(self, required: &[Param], rest: Param) -> Result<Self> {
        let rest = vec![rest; self.args.len()];
        self.takes_optional(required, &rest)
    }

    pub(crate) fn convert(&mut self, index: usize, to: &DataType) -> Result<()> {
        let arg = std::mem::replace(
            &mut self.args[index],
            Expr::literal(Value::Null, DataType::Null),
        );
        self.args[index] = cast(arg, to, None, false)?;
        Ok(())
    }

    /// Converts the arguments at the `selected` positions to their common type, and returns it.
    pub(crate) fn unify(&mut self, selected: impl Fn(usize) -> bool) -> Result<DataType> {
        self.unify_by(common_type, selected)
    }

    /// Unifies arguments like [`Self::unify`], with another rule for the common type.
    pub(crate) fn unify_by(
        &mut self,
        common_type: fn(&DataType, &DataType) -> Option<DataType>,
        selected: impl Fn(usize) -> bool,
    ) -> Result<DataType> {
        let positions: Vec<_> = (0..self.args.len())
            .filter(|index| selected(*index))
            .collect();
        let common = positions
            .iter()
            .try_fold(DataType::Null, |common, index| {
                common_type(&common, &self.type_of(*index))
            })
            .ok_or_else(|| self.mismatch())?;
        for index in positions {
            self.convert(index, &common)?;
        }
        Ok(common)
    }

    /// A function that evaluates its arguments itself.
    pub(crate) fn lazy(
        self,
        data_type: DataType,
        body: impl Fn(&[Expr], &[Value], &mut Context) -> Result<Value> + Send + Sync + 'static,
    ) -> Result<Expr> {
        let function = Function {
            name: self.name,
            parameters: self.parameters,
            body: Arc::new(body),
            form: Form::Other,
            batched: None,
            aggregate: None,
        };
        Ok(Expr {
            kind: ExprKind::Call(function, self.args),
            data_type,
        })
    }

    /// An operator that is NULL if either operand is. It borrows them.
    pub(crate) fn binary(
        self,
        data_type: DataType,
        body: impl Fn(&Value, &Value) -> Result<Value> + Send + Sync + 'static,
    ) -> Result<Expr> {
        self.lazy(data_type, move |args, row, context| {
            args[0].with(row, context, |a, context| {
                args[1].with(row, context, |b, _| {
                    if a.is_null() || b.is_null() {
                        Ok(Value::Null)
                    } else {
                        body(a, b)
                    }
                })
            })
        })
    }

    /// Binds a function like [`Self::binary`], with three operands.
    pub(crate) fn ternary(
        self,
        data_type: DataType,
        body: impl Fn([&Value; 3]) -> Option<Value> + Send + Sync + 'static,
    ) -> Result<Expr> {
        let apply = move |values: [&Value; 3]| {
            let has_null = values.iter().any(|value| value.is_null());
            Ok(if has_null {
                Value::Null
            } else {
                body(values).into()
            })
        };
        self.lazy(data_type, move |args, row, context| {
            args[0].with(row, context, |a, context| {
                args[1].with(row, context, |b, context| {
                    args[2].with(row, context, |c, _| apply([a, b, c]))
                })
            })
        })
    }

    /// A function that is NULL if any argument is.
    pub(crate) fn strict<T: Into<Value>>(
        self,
        data_type: DataType,
        body: impl Fn(&[Value]) -> T + Send + Sync + 'static,
    ) -> Result<Expr> {
        self.eager(
            data_type,
            usize::MAX,
            Box::new(move |values, _| Ok(body(values).into())),
        )
    }

    /// As [`Self::strict`], for a function that can fail or reads the context.
    pub(crate) fn fallible<T: Into<Value>>(
        self,
        data_type: DataType,
        body: impl Fn(&[Value], &mut Context) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Expr> {
        self.eager(
            data_type,
            usize::MAX,
            Box::new(move |values, context| body(values, context).map(Into::into)),
        )
    }

    /// A function that is called with NULL arguments too, except among the first `strict` ones.
    pub(crate) fn nullable<T: Into<Value>>(
        self,
        data_type: DataType,
        strict: usize,
        body: impl Fn(&[Value]) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Expr> {
        self.eager(
            data_type,
            strict,
            Box::new(move |values, _| body(values).map(Into::into)),
        )
    }

    /// Makes a function of the calendar pass an infinite argument on, or fail if its result cannot.
    fn with_infinity(&self, result: &DataType, kernel: Box<Kernel>) -> Box<Kernel> {
        let (name, result) = (self.name, result.clone());
        let types = Vec::from_iter(self.args.iter().map(|it| it.data_type.clone()));
        if !self.uses_calendar || !types.iter().any(DataType::is_temporal) {
            return kernel;
        }
        Box::new(move |values, context| {
            match values.iter().zip(&types).find_map(|(value, it)| infinity::of(value, it)) {
            None => kernel(values, context),
            Some(days) => infinity::to_value(days, &result).ok_or_else(|| format!("{name} cannot take an infinite time; leave it out with NULLIF(x, 'infinity')")),
        }
        })
    }

    /// Binds a function like [`Self::nullable`], which also gets the context.
    pub(crate) fn eager(
        self,
        data_type: DataType,
        strict: usize,
        kernel: Box<Kernel>,
    ) -> Result<Expr> {
        let kernel = self.with_infinity(&data_type, kernel);
        self.lazy(data_type, move |args, row, context| {
            let apply = |values: &[Value], context: &mut Context| {
                if values.iter().take(strict).any(Value::is_null) {
                    Ok(Value::Null)
                } else {
                    kernel(values, context)
                }
            };
            let mut eval = |arg: &Expr| match arg.stored(row) {
                Some(value) => Ok(value.clone()),
                None => arg.eval(row, context),
            };
            let values: &[Value] = match args {
                [a] => {
                    return a.with(row, context, |a, context| {
                        apply(std::slice::from_ref(a), context)
                    });
                }
                [a, b] => &[eval(a)?, eval(b)?],
                [a, b, c] => &[eval(a)?, eval(b)?, eval(c)?],
                _ => &args.iter().map(eval).collect::<Result<Vec<_>>>()?,
            };
            apply(values, context)
        })
    }

    /// The pattern argument at `index`, or `default` if the call has fewer arguments.
    pub(crate) fn pattern<T>(
        &self,
        index: usize,
        default: &str,
        compile: fn(&str) -> Result<T>,
    ) -> Result<Pattern<T>> {
        let text = if index < self.args.len() {
            self.literal(index)
                .filter(|value| !value.is_null())
                .map(Value::as_str)
        } else {
            Some(default)
        };
        Ok(Pattern {
            index,
            compile,
            constant: text.map(compile).transpose()?,
        })
    }
}

/// A pattern argument: compiled once if it is a literal, and otherwise for each row.
pub(crate) struct Pattern<T> {
    index: usize,
    compile: fn(&str) -> Result<T>,
    constant: Option<T>,
}

impl<T> Pattern<T> {
    pub(crate) fn with<R>(&self, values: &[Value], apply: impl FnOnce(&T) -> R) -> Result<R> {
        Ok(match &self.constant {
            Some(compiled) => apply(compiled),
            None => apply(&(self.compile)(values[self.index].as_str())?),
        })
    }
}
