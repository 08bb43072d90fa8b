//! Aggregate functions and their types.

use flow_model::DataType;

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
}

impl Reducer {
    /// Whether the engine for queries lacks this function.
    #[doc(hidden)]
    pub fn is_only_in_streams(self) -> bool {
        match self {
            Self::ListAgg
            | Self::Collect
            | Self::JsonArrayAgg
            | Self::JsonObjectAgg
            | Self::Percentile => true,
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
#[derive(Debug, Clone, PartialEq)]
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

impl Aggregate {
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
