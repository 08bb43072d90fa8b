//! Connection profiles: brokers and client properties saved under a name.

mod command;
mod store;

pub(crate) use command::{ProfileArgs, execute};

use crate::failure::Failure;
use store::{Profile, Store};

/// Overrides the current profile. An empty value selects none.
const PROFILE_VARIABLE: &str = "THALWEG_PROFILE";

/// The profile with this name, else the one in the environment, else the current one.
pub(crate) fn selected(name: Option<&str>) -> Result<Option<Profile>, Failure> {
    selected_name(name)?
        .map(|name| Store::open()?.load(&name))
        .transpose()
}

fn selected_name(name: Option<&str>) -> Result<Option<String>, Failure> {
    match (name, std::env::var_os(PROFILE_VARIABLE)) {
        (Some(name), _) => Ok(Some(name.to_owned())),
        (None, Some(name)) => Ok((!name.is_empty()).then(|| name.to_string_lossy().into_owned())),
        (None, None) => Store::locate().map_or(Ok(None), |store| store.current()),
    }
}
