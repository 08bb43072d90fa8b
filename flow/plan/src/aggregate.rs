//! Aggregate functions and their types.

use std::fmt;

use flow_expr::ExprKind;
use flow_model::DataType;
use flow_model::aggregation::SharedFunction;

use crate::{Keyed, Operator, Plan};

/// What an aggregate computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the SQL function of its name")]
pub enum Reducer {
    Count,
    Sum,
    Avg,
    Min,
    Max,
    VarPop,
    VarSamp,
    StddevPop,
    StddevSamp,
    FirstValue,
    LastValue,
    ListAgg,
    ArrayAgg,
    Collect,
    JsonArrayAgg,
    JsonObjectAgg,
    SingleValue,
    Lag,
    Lead,
    Rank,
    DenseRank,
    Percentile,
    /// A function that the user wrote. Its [arguments](flow_expr::aggregate_arguments) are packed
    /// in one column. Like `ARRAY_AGG`, it depends on all rows and on their order.
    User,
}

impl Reducer {
    /// Whether the engine for queries lacks this function.
    pub fn is_only_in_streams(self) -> bool {
        match self {
            Self::ListAgg
            | Self::Collect
            | Self::JsonArrayAgg
            | Self::JsonObjectAgg
            | Self::Percentile
            | Self::User => true,
            Self::Count
            | Self::Sum
            | Self::Avg
            | Self::Min
            | Self::Max
            | Self::VarPop
            | Self::VarSamp
            | Self::StddevPop
            | Self::StddevSamp
            | Self::FirstValue
            | Self::LastValue
            | Self::ArrayAgg
            | Self::SingleValue
            | Self::Lag
            | Self::Lead
            | Self::Rank
            | Self::DenseRank => false,
        }
    }
}

/// The aggregate functions by name.
pub const AGGREGATES: &[(&str, Reducer)] = &[
    ("COUNT", Reducer::Count),
    ("SUM", Reducer::Sum),
    ("AVG", Reducer::Avg),
    ("MIN", Reducer::Min),
    ("MAX", Reducer::Max),
    ("VAR_POP", Reducer::VarPop),
    ("VAR_SAMP", Reducer::VarSamp),
    ("VARIANCE", Reducer::VarSamp),
    ("STDDEV_POP", Reducer::StddevPop),
    ("STDDEV_SAMP", Reducer::StddevSamp),
    ("STDDEV", Reducer::StddevSamp),
    ("FIRST_VALUE", Reducer::FirstValue),
    ("LAST_VALUE", Reducer::LastValue),
    ("LISTAGG", Reducer::ListAgg),
    ("ARRAY_AGG", Reducer::ArrayAgg),
    ("COLLECT", Reducer::Collect),
    ("JSON_ARRAYAGG", Reducer::JsonArrayAgg),
    ("JSON_OBJECTAGG", Reducer::JsonObjectAgg),
    ("PERCENTILE", Reducer::Percentile),
    ("SINGLE_VALUE", Reducer::SingleValue),
    ("LAG", Reducer::Lag),
    ("LEAD", Reducer::Lead),
    ("RANK", Reducer::Rank),
    ("DENSE_RANK", Reducer::DenseRank),
];

/// One aggregate call.
#[derive(Clone, PartialEq)]
pub struct Aggregate {
    /// The function.
    pub reducer: Reducer,
    /// The input columns of its arguments, or for a rank, of its order.
    pub arguments: Vec<usize>,
    /// `DISTINCT`.
    pub distinct: bool,
    /// The input column of its `FILTER`.
    pub filter: Option<usize>,
    /// The scale of the first argument.
    pub scale: u8,
    /// The result type.
    pub data_type: DataType,
}

/// Stored fingerprints hash this text, so it never changes.
impl fmt::Debug for Aggregate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (reducer, scale) = self.fingerprinted();
        f.debug_struct("Aggregate")
            .field("reducer", &reducer)
            .field("arguments", &self.arguments)
            .field("distinct", &self.distinct)
            .field("filter", &self.filter)
            .field("scale", &scale)
            .field("data_type", &self.data_type)
            .finish()
    }
}

impl Aggregate {
    /// The function and the scale by which stored fingerprints know the call.
    pub(crate) fn fingerprinted(&self) -> (Reducer, u8) {
        match self.reducer {
            Reducer::User => (Reducer::ArrayAgg, u8::MAX),
            reducer => (reducer, self.scale),
        }
    }

    /// A plain call, of arguments without a scale.
    pub fn new(reducer: Reducer, arguments: Vec<usize>, data_type: DataType) -> Self {
        Self {
            reducer,
            arguments,
            distinct: false,
            filter: None,
            scale: 0,
            data_type,
        }
    }

    /// Whether it calls a function that the user wrote.
    pub(crate) fn is_of_user(&self) -> bool {
        self.reducer == Reducer::User
    }

    /// Whether it is a variance that gives only the text of its [spread](flow_model::exact::spread).
    pub fn is_spread(&self) -> bool {
        self.reducer == Reducer::VarPop && self.data_type == DataType::String
    }

    /// The name of its function in the text of a plan.
    pub fn label(&self) -> String {
        if self.is_of_user() {
            "UserAggregate".to_owned()
        } else {
            format!("{:?}", self.reducer)
        }
    }
}

impl Plan {
    /// The function that the user wrote for a call of the node `index`, if it is such a call.
    pub fn user_aggregate(&self, index: usize, call: &Aggregate) -> Option<SharedFunction> {
        let mut column = *call.arguments.first().filter(|_| call.is_of_user())?;
        let mut node = &self.nodes[index];
        loop {
            node = &self.nodes[node.inputs[0]];
            if let Operator::Project(exprs) = &node.operator {
                let ExprKind::Column(source) = exprs[column].kind else {
                    let function = exprs[column].aggregate_function();
                    return Some(function.expect("the planner packs the arguments").clone());
                };
                column = source;
            }
        }
    }
}

impl Operator {
    /// Whether it calls an aggregate function that the user wrote.
    pub fn has_user_aggregate(&self) -> bool {
        let Self::Keyed { logic, .. } = self else {
            return false;
        };
        match logic {
            Keyed::Aggregate(calls, _)
            | Keyed::EarlyAggregate(calls, ..)
            | Keyed::Over(.., calls) => calls.iter().any(Aggregate::is_of_user),
            Keyed::MergedWindows(merged) => merged.calls.iter().any(Aggregate::is_of_user),
            Keyed::SortedOver(over) => over.call.is_of_user(),
            Keyed::Pattern(pattern) => {
                let mut arguments = pattern.references.iter().flat_map(|it| &it.arguments);
                arguments.any(|it| it.aggregate_function().is_some())
            }
            Keyed::Sessions(..)
            | Keyed::Rank(_)
            | Keyed::Join(_)
            | Keyed::IntervalJoin(..)
            | Keyed::TemporalJoin(..)
            | Keyed::Normalize
            | Keyed::Materialize
            | Keyed::OldRows(_)
            | Keyed::During(_)
            | Keyed::Sort(..) => false,
        }
    }
}

impl Reducer {
    /// Whether it has a result for each row of an ordered partition, and none for a group.
    pub fn needs_over(self) -> bool {
        matches!(self, Self::Lag | Self::Lead | Self::Rank | Self::DenseRank)
    }

    /// Flink's result type, or `None` if the function does not take these arguments.
    pub fn result_type(self, arguments: &[DataType]) -> Option<DataType> {
        let is_mean = matches!(
            self,
            Self::Avg | Self::VarPop | Self::VarSamp | Self::StddevPop | Self::StddevSamp
        );
        Some(match (self, arguments) {
            (Self::Count, _) | (Self::Rank | Self::DenseRank, []) => DataType::BigInt,
            (Self::Sum, [DataType::Decimal(_, scale)]) => DataType::Decimal(38, *scale),
            (_, [DataType::Decimal(_, scale)]) if is_mean => DataType::Decimal(38, (*scale).max(6)),
            (_, [number]) if (is_mean || self == Self::Sum) && number.is_numeric() => {
                number.clone()
            }
            (
                Self::Min
                | Self::Max
                | Self::FirstValue
                | Self::LastValue
                | Self::SingleValue
                | Self::Lag
                | Self::Lead,
                [any],
            ) => any.clone(),
            (Self::Lag | Self::Lead, [any, offset] | [any, offset, _]) if offset.is_integer() => {
                any.clone()
            }
            (Self::ListAgg | Self::JsonArrayAgg, [DataType::String])
            | (Self::ListAgg | Self::JsonObjectAgg, [DataType::String, DataType::String]) => {
                DataType::String
            }
            (Self::Percentile, [DataType::Double, fractions, frequency @ ..])
                if frequency.len() < 2 && frequency.iter().all(DataType::is_integer) =>
            {
                fractions.clone()
            }
            (Self::ArrayAgg, [any]) => DataType::array(any.clone()),
            (Self::Collect, [any]) => DataType::Multiset(any.clone().into()),
            _ => return None,
        })
    }
}
