//! The expression tree and its evaluation.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use flow_model::aggregation::SharedFunction;
use flow_model::{DataType, Value, Zone};

use crate::date_pattern::RecentTimes;
use crate::shortcut::Form;
use crate::{Result, text_form};

/// A typed expression over the columns of a row.
#[derive(Debug, Clone, PartialEq)]
pub struct Expr {
    /// What it computes.
    pub kind: ExprKind,
    /// The type of its result.
    pub data_type: DataType,
}

/// The forms of an expression.
#[derive(Debug, Clone, PartialEq)]
#[repr(u8)]
pub enum ExprKind {
    /// A column, by position.
    Column(usize),
    /// A constant.
    Literal(Value),
    /// A field of a ROW, by position.
    Field(Box<Expr>, usize),
    /// A function or operator with its arguments.
    Call(Function, Vec<Expr>),
}

pub(crate) type Body = dyn Fn(&[Expr], &[Value], &mut Context) -> Result<Value> + Send + Sync;

/// A function, bound to the types of its arguments and to those that are literals.
#[derive(Clone)]
pub struct Function {
    pub(crate) name: &'static str,
    /// What determines the result besides the name and the arguments, such as the target of a cast.
    pub(crate) parameters: String,
    pub(crate) body: Arc<Body>,
    pub(crate) form: Form,
    /// Computes the same as `body`, for many rows.
    pub(crate) batched: Option<Arc<dyn crate::BatchFunction>>,
    /// The aggregate function whose arguments `body` packs.
    pub(crate) aggregate: Option<SharedFunction>,
}

impl Function {
    /// The name given to [`crate::call()`], or `CAST`.
    pub fn name(&self) -> &str {
        self.name
    }

    /// Whether it is PostgreSQL's variant of Flink's function of that name.
    pub fn is_standard(&self) -> bool {
        self.parameters == " STANDARD"
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.parameters == other.parameters
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, self.parameters)
    }
}

/// What expressions read besides the row.
#[derive(Debug, Clone)]
pub struct Context {
    /// Processing time.
    pub now_ms: i64,
    /// The current watermark, or `i64::MIN` before the first.
    pub watermark: i64,
    /// The session time zone.
    pub zone: Zone,
    /// Whether any decimal has [lost digits](flow_model::exact::has_lost_digits) that PostgreSQL keeps.
    pub has_lost_digits: bool,
    pub(crate) random: fastrand::Rng,
    pub(crate) recent_times: RecentTimes,
}

impl Context {
    /// `seed` determines the results of `RAND` and `UUID`.
    pub fn new(zone: Zone, seed: u64) -> Self {
        Self {
            now_ms: 0,
            watermark: i64::MIN,
            zone,
            has_lost_digits: false,
            random: fastrand::Rng::with_seed(seed),
            recent_times: RecentTimes::default(),
        }
    }
}

impl Expr {
    /// A column.
    pub fn column(index: usize, data_type: DataType) -> Self {
        Self {
            kind: ExprKind::Column(index),
            data_type,
        }
    }

    /// A constant.
    pub fn literal(value: Value, data_type: DataType) -> Self {
        Self {
            kind: ExprKind::Literal(value),
            data_type,
        }
    }

    /// The value for one row.
    #[inline]
    pub fn eval(&self, row: &[Value], context: &mut Context) -> Result<Value> {
        match &self.kind {
            ExprKind::Column(index) => Ok(row[*index].clone()),
            ExprKind::Literal(value) => Ok(value.clone()),
            ExprKind::Field(parent, index) => {
                parent.eval_field(*index, row, context).map(Cow::into_owned)
            }
            ExprKind::Call(function, args) => (function.body)(args, row, context),
        }
    }

    /// As [`Self::eval`], but borrows columns, their fields and literals.
    #[inline]
    pub fn eval_ref<'a>(
        &'a self,
        row: &'a [Value],
        context: &mut Context,
    ) -> Result<Cow<'a, Value>> {
        match &self.kind {
            ExprKind::Column(index) => Ok(Cow::Borrowed(&row[*index])),
            ExprKind::Literal(value) => Ok(Cow::Borrowed(value)),
            ExprKind::Field(parent, index) => parent.eval_field(*index, row, context),
            ExprKind::Call(function, args) => (function.body)(args, row, context).map(Cow::Owned),
        }
    }

    fn eval_field<'a>(
        &'a self,
        index: usize,
        row: &'a [Value],
        context: &mut Context,
    ) -> Result<Cow<'a, Value>> {
        Ok(match self.eval_ref(row, context)? {
            Cow::Borrowed(parent) => {
                Cow::Borrowed(parent.as_list().get(index).unwrap_or(&Value::Null))
            }
            Cow::Owned(parent) => Cow::Owned(parent.as_list().get(index).cloned().into()),
        })
    }

    /// The direct subexpressions.
    pub fn children(&self) -> &[Self] {
        match &self.kind {
            ExprKind::Column(_) | ExprKind::Literal(_) => &[],
            ExprKind::Field(parent, _) => std::slice::from_ref(parent),
            ExprKind::Call(_, args) => args,
        }
    }

    /// The direct subexpressions. A replacement must have the same type, and literals must stay as
    /// they are.
    pub fn children_mut(&mut self) -> &mut [Self] {
        match &mut self.kind {
            ExprKind::Column(_) | ExprKind::Literal(_) => &mut [],
            ExprKind::Field(parent, _) => std::slice::from_mut(parent),
            ExprKind::Call(_, args) => args,
        }
    }

    /// Replaces the outermost subexpressions for which `with` has a replacement.
    pub fn replace(&self, with: &dyn Fn(&Self) -> Option<Self>) -> Self {
        fn visit(expr: &mut Expr, with: &dyn Fn(&Expr) -> Option<Expr>) {
            match with(expr) {
                Some(replacement) => *expr = replacement,
                None => expr
                    .children_mut()
                    .iter_mut()
                    .for_each(|child| visit(child, with)),
            }
        }
        let mut expr = self.clone();
        visit(&mut expr, with);
        expr
    }

    /// Its value, if it is a constant.
    pub fn as_literal(&self) -> Option<&Value> {
        if let ExprKind::Literal(value) = &self.kind {
            Some(value)
        } else {
            None
        }
    }

    /// Evaluates a call whose arguments are literals. It must not depend on the context. One that
    /// loses digits stays a call, so that the job learns of it.
    pub(crate) fn folded(self) -> Self {
        let mut context = Context::new(Zone::UTC, 0);
        if self
            .children()
            .iter()
            .all(|child| child.as_literal().is_some())
            && let Ok(value) = self.eval(&[], &mut context)
            && !context.has_lost_digits
        {
            return Self::literal(value, self.data_type);
        }
        self
    }
}

impl fmt::Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            ExprKind::Column(index) => write!(f, "${index}"),
            ExprKind::Literal(Value::String(text)) => write!(f, "'{}'", text.replace('\'', "''")),
            ExprKind::Literal(value) => {
                f.write_str(text_form::to_text(value, &self.data_type, Zone::UTC).as_str())
            }
            ExprKind::Field(parent, index) => write!(f, "{parent}.{index}"),
            ExprKind::Call(
                Function {
                    name, parameters, ..
                },
                args,
            ) => {
                let args: Vec<_> = args.iter().map(Self::to_string).collect();
                if matches!(*name, "AND" | "OR") || !name.starts_with(char::is_alphabetic) {
                    write!(f, "({})", args.join(&format!(" {name} ")))
                } else {
                    write!(f, "{name}({}{parameters})", args.join(", "))
                }
            }
        }
    }
}
