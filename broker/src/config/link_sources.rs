//! The client properties that an operator has put on this node for a link, or for the core of an
//! edge.
//!
//! They may name files and use config providers, because they include the target address: no
//! request can redirect their secrets to another host.

use std::path::Path;

use thalweg_metadata::start::{LINK_SOURCES_DIR, Settings};
use thalweg_model::check_topic_name;

use super::{BrokerConfig, providers};

impl BrokerConfig {
    /// The entries of a link's file as it is now, with its placeholders resolved.
    pub(crate) fn link_source(&self, link: &str) -> Result<Vec<(String, String)>, String> {
        let directory = self.static_configs.get(LINK_SOURCES_DIR).map(str::trim);
        let directory = directory.filter(|directory| !directory.is_empty());
        let directory = directory.ok_or_else(|| format!("{LINK_SOURCES_DIR} is not set"))?;
        // A valid topic name cannot escape the directory.
        check_topic_name(link).map_err(|_invalid| "the link's name is invalid")?;
        let path = Path::new(directory).join(format!("{link}.properties"));
        read_client_file(&path)
    }
}

/// The entries of a client properties file, with its placeholders resolved.
pub(crate) fn read_client_file(path: &Path) -> Result<Vec<(String, String)>, String> {
    read(path).map_err(|reason| format!("{}: {reason}", path.display()))
}

fn read(path: &Path) -> Result<Vec<(String, String)>, String> {
    let bytes = std::fs::read(path).map_err(|cause| cause.to_string())?;
    let mut settings = Settings::default();
    let added = settings.add_file(path, &bytes);
    added.map_err(|cause| cause.to_string())?;
    let environment: Vec<_> = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect();
    // Warnings are errors here: the only one means that an unresolved placeholder would be used as
    // the secret.
    let problems = providers::resolve(&mut settings, &environment)
        .unwrap_or_else(|problems| problems.iter().map(ToString::to_string).collect());
    if !problems.is_empty() {
        return Err(problems.join("; "));
    }
    let entries = settings.explicit();
    Ok(entries
        .map(|(key, setting)| (key.to_owned(), setting.value.clone()))
        .collect())
}
