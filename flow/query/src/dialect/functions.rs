//! The names of all functions, and the message for any other name.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use datafusion::execution::{SessionState, SessionStateBuilder};
use flow_model::dialect::FunctionKind::{self, Aggregate, Scalar, Window};

use super::aggregates::{OF_ONE, OF_TWO};
use super::allowed::is_allowed;
use super::call;
use crate::erased::Erased;
use crate::error::code;
use crate::{Error, Result};

/// The functions that are replaced by others before they are looked up.
const REPLACED_SCALARS: &str = "ceiling date json_build_array json_build_object jsonb_build_array jsonb_build_object localtimestamp mod substring to_hex unnest";
const REPLACED_AGGREGATES: &str = "avg every json_agg jsonb_agg mean percentile_cont quantile_cont stddev sum var var_population var_sample variance covar";
const TYPOS_MAX: usize = 2;

/// A session without tables.
pub(super) static SESSION: LazyLock<Erased<SessionState>> =
    LazyLock::new(|| Erased::new(super::install(SessionStateBuilder::new())));

/// The functions that a statement may call.
pub(super) static FUNCTIONS: LazyLock<BTreeMap<String, FunctionKind>> = LazyLock::new(|| {
    let scalars = SESSION
        .scalar_functions()
        .iter()
        .map(|(alias, it)| (alias, it.name(), Scalar));
    let windows = SESSION
        .window_functions()
        .iter()
        .map(|(alias, it)| (alias, it.name(), Window));
    let aggregates = SESSION
        .aggregate_functions()
        .iter()
        .map(|(alias, it)| (alias, it.name(), Aggregate));
    let registered = scalars.chain(windows).chain(aggregates);
    let usable =
        registered.filter(|(_, name, _)| is_allowed(name) || call::names().any(|it| it == *name));
    let statistics = REPLACED_AGGREGATES.split(' ').chain(OF_ONE).chain(OF_TWO);
    usable
        .map(|(alias, _, kind)| (alias.as_str(), kind))
        .chain(REPLACED_SCALARS.split(' ').map(|it| (it, Scalar)))
        .chain(statistics.map(|it| (it, Aggregate)))
        .filter(|(name, _)| name.starts_with(char::is_alphabetic) && !is_internal(name))
        .map(|(name, kind)| (name.to_owned(), kind))
        .collect()
});

fn is_internal(name: &str) -> bool {
    name.starts_with("dialect_")
}

/// Fails unless there is a function of this name in lower case.
pub(super) fn check_name(name: &str) -> Result<()> {
    if is_internal(name) || FUNCTIONS.contains_key(name) {
        return Ok(());
    }
    let similar = FUNCTIONS
        .keys()
        .filter(|it| it.len().abs_diff(name.len()) <= TYPOS_MAX);
    let advice = match similar.map(|it| (strsim::osa_distance(it, name), it)).min() {
        Some((typos, nearest)) if typos <= TYPOS_MAX.min(name.len() / 3) => {
            format!("did you mean {nearest}?")
        }
        _ => "the script of a job can define it with CREATE FUNCTION".to_owned(),
    };
    Err(Error::new(
        code::UNDEFINED_FUNCTION,
        format!("function {name} is not supported; {advice}"),
    ))
}
