//! The flat map of settings, each with its origin.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use thalweg_text::properties;

use super::environment::{self, VariableKind};
use super::own;
use super::problem::Problem;
use super::remedy::{self, remedy, unquoted};
use crate::config::{ConfigType, StaticConfigs, broker_keys};

/// The default data directory.
pub const DATA_DEFAULT: &str = "./thalweg-data";

/// Single-node defaults for settings that Kafka requires.
const DEFAULTS: &[(&str, &str)] = &[
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("log.dirs", DATA_DEFAULT),
];

/// The source of a value, in increasing precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A built-in default.
    Default,
    /// A line of a properties file.
    File(PathBuf, usize),
    /// An environment variable.
    Environment(String),
    /// A command-line option.
    CommandLine(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(path, line) => write!(f, "{} line {line}", path.display()),
            Self::Environment(variable) => f.write_str(variable),
            Self::CommandLine(option) => f.write_str(option),
        }
    }
}

/// A value and its origin.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The value as it was given.
    pub value: String,
    /// Where it comes from.
    pub origin: Origin,
}

/// All settings.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    given: BTreeMap<String, Setting>,
    /// Keys with invalid values, for which no further problems are reported.
    refused: BTreeSet<String>,
    without_effect: Vec<String>,
    unquoted: Vec<String>,
}

impl Settings {
    /// The defaults for a standalone node.
    #[must_use]
    pub fn with_defaults() -> Self {
        let mut settings = Self::default();
        for (key, value) in DEFAULTS {
            settings.set(key, value, Origin::Default);
        }
        settings
    }

    /// The value of a boolean `thalweg.*` setting.
    ///
    /// # Errors
    /// It is neither true nor false.
    pub fn own_flag(&self, key: &str) -> Result<bool, Problem> {
        let text = self.get(key).unwrap_or_default().trim();
        let parsed = text.to_ascii_lowercase().parse();
        parsed.map_err(|_malformed| {
            self.problem(key, format!("{text} is not valid"), "use true or false")
        })
    }

    /// Sets a value. Call it in increasing order of precedence: the last value wins.
    pub fn set(&mut self, key: &str, value: &str, origin: Origin) {
        // `broker.id` is the old name of `node.id`, and `log.dir` of `log.dirs`: a name that is
        // given hides the default of the other.
        for (current, legacy) in [("node.id", "broker.id"), ("log.dirs", "log.dir")] {
            if key == legacy && self.origin(current) == Some(&Origin::Default) {
                self.given.remove(current);
            }
        }
        let value = value.to_owned();
        self.given.insert(key.to_owned(), Setting { value, origin });
    }

    /// Adds the entries of a properties file.
    ///
    /// # Errors
    /// An entry is no text, or has a malformed escape.
    pub fn add_file(&mut self, path: &Path, file: &[u8]) -> Result<(), properties::Error> {
        for entry in properties::parse(file)? {
            let origin = Origin::File(path.to_owned(), entry.line);
            // Java keeps trailing whitespace, but it is never intended in numbers and names.
            self.set(&entry.key, entry.value.trim_end(), origin);
        }
        Ok(())
    }

    /// Adds the settings among the variables, and returns the cluster id if one is given.
    pub fn add_environment(
        &mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Option<String> {
        let mut cluster_id = None;
        for (variable, value) in variables {
            // Trailing whitespace, such as the carriage return of a Windows env file, is never
            // intended.
            let value = value.trim_end();
            match environment::classify(&variable, value) {
                VariableKind::Ignored => {}
                VariableKind::WithoutEffect if value.is_empty() => {}
                VariableKind::WithoutEffect => self.without_effect.push(variable),
                VariableKind::ClusterId if value.is_empty() => {}
                VariableKind::ClusterId => {
                    cluster_id = Some(unquoted(value).unwrap_or(value).to_owned());
                }
                VariableKind::Setting(key) if is_unset(&key, value) => {}
                VariableKind::Setting(key) => self.set_variable(&key, value, variable),
            }
        }
        cluster_id
    }

    /// Strips quotes: `docker run --env-file` keeps those that a shell or a Compose file would
    /// remove.
    fn set_variable(&mut self, key: &str, value: &str, variable: String) {
        let inner = unquoted(value);
        if inner.is_some() {
            self.unquoted.push(variable.clone());
        }
        self.set(key, inner.unwrap_or(value), Origin::Environment(variable));
    }

    /// The Kafka image variables that were set but have no effect here.
    #[must_use]
    pub fn without_effect(&self) -> &[String] {
        &self.without_effect
    }

    /// Warnings about values that may have been read differently than intended.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.unquoted.is_empty() {
            let names = self.unquoted.join(", ");
            warnings.push(format!(
                "{names}: ignoring the quotation marks around the value"
            ));
        }

        let is_known =
            |key: &str| broker_keys().get(key).is_some() || own::thalweg_default(key).is_some();
        for (key, Setting { value, origin }) in &self.given {
            if !is_known(key) {
                continue;
            }
            let is_secret = own::is_thalweg_secret(key)
                || broker_keys().get(key).is_some_and(|key| key.is_sensitive());
            let comment = remedy::split_comment(value, origin);
            if is_secret && comment.is_some() {
                warnings.push(format!(
                    "{key} ({origin}): what looks like a comment belongs to the value; {}",
                    remedy::comment_hint(origin)
                ));
            } else if let Some((intended, comment)) = comment {
                warnings.push(format!(
                    "{key} ({origin}): `{comment}` belongs to the value; {}: write {}={intended}",
                    remedy::comment_hint(origin),
                    remedy::written_name(key, origin)
                ));
            } else if let (Origin::File(..), Some(_)) = (origin, unquoted(value)) {
                warnings.push(format!(
                    "{key} ({origin}): the quotation marks belong to the value; remove them unless that is intended"
                ));
            }
        }

        warnings
    }

    /// A value, or Kafka's default.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        match self.given.get(key) {
            Some(setting) => Some(&setting.value),
            None => match own::thalweg_default(key) {
                Some(default) => Some(default),
                None => broker_keys().get(key)?.default.text(),
            },
        }
    }

    /// A value that was set by the user or by this module. Kafka's defaults do not count.
    #[must_use]
    pub fn given(&self, key: &str) -> Option<&str> {
        self.given.get(key).map(|setting| setting.value.as_str())
    }

    /// Where a value comes from.
    #[must_use]
    pub fn origin(&self, key: &str) -> Option<&Origin> {
        self.given.get(key).map(|setting| &setting.origin)
    }

    /// Builds a problem for `key`, with the origin of its value.
    #[must_use]
    pub fn problem(&self, key: &str, reason: impl Into<String>, remedy: &str) -> Problem {
        Problem::new(
            key,
            self.origin(key).unwrap_or(&Origin::Default),
            reason,
            remedy,
        )
    }

    /// The elements of a list.
    #[must_use]
    pub fn list(&self, key: &str) -> Vec<String> {
        let text = self.get(key).unwrap_or_default();
        let elements = text.split(',').map(str::trim);
        elements
            .filter(|element| !element.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// An integer value, or `None` if it is invalid, so that it causes no follow-up errors.
    #[must_use]
    pub fn valid_integer(&self, key: &str) -> Option<i64> {
        self.valid_value(key)?.trim().parse().ok()
    }

    /// A value; `None` if it was refused.
    #[must_use]
    pub(super) fn valid_value(&self, key: &str) -> Option<&str> {
        let is_valid = !self.refused.contains(key);
        is_valid.then(|| self.get(key))?
    }

    /// Removes a value so that it can move to another key.
    pub(super) fn take(&mut self, key: &str) -> Option<(String, Origin)> {
        let Setting { value, origin } = self.given.remove(key)?;
        (!value.trim().is_empty()).then_some((value, origin))
    }

    /// An integer that passed its check; 0 for one that did not, which is reported anyway.
    #[must_use]
    pub fn integer(&self, key: &str) -> i64 {
        let value = self.get(key).and_then(|text| text.trim().parse().ok());
        value.unwrap_or(0)
    }

    /// The settings that the user set, with their origins.
    pub fn explicit(&self) -> impl Iterator<Item = (&str, &Setting)> {
        let all = self
            .given
            .iter()
            .map(|(key, setting)| (key.as_str(), setting));
        all.filter(|(_, setting)| setting.origin != Origin::Default)
    }

    /// Translates legacy names and reports every invalid value.
    pub fn check_values(&mut self) -> Vec<Problem> {
        self.normalize();
        let mut problems = Vec::new();
        for (key, Setting { value, origin }) in &self.given {
            let Some(known) = broker_keys().get(key) else {
                continue;
            };
            if let Err(error) = known.parse(value) {
                self.refused.insert(key.clone());
                let remedy = remedy(known, value, origin);
                problems.push(Problem::new(key, origin, error.to_string(), remedy));
            }
        }
        problems
    }

    /// The values alone.
    #[must_use]
    pub fn into_static(self) -> StaticConfigs {
        let values = self
            .given
            .into_iter()
            .map(|(key, setting)| (key, setting.value));
        StaticConfigs::new(values.collect())
    }
}

/// Compose passes unset variables as empty strings. They count as unset for types that cannot be
/// empty.
fn is_unset(key: &str, value: &str) -> bool {
    let kind = broker_keys().get(key).map(|key| key.kind);
    value.is_empty() && !matches!(kind, None | Some(ConfigType::String | ConfigType::List))
}
