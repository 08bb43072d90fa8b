//! The flat map of settings, each with its origin.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use super::environment::{self, Meaning};
use super::own;
use super::problem::Problem;
use super::properties::{self, MalformedEscape};
use super::remedy::{self, remedy, unquoted};
use crate::config::{ConfigType, StaticConfigs, broker_keys};

/// Where data goes if nobody says.
pub const DATA_DEFAULT: &str = "./thalweg-data";

/// What Kafka wants to be told and one node knows by itself.
const DEFAULTS: &[(&str, &str)] = &[
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("log.dirs", DATA_DEFAULT),
];

/// Where a value comes from, from weak to strong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Nobody gave it.
    Default,
    /// A line of a properties file.
    File(PathBuf, usize),
    /// A variable.
    Environment(String),
    /// An option.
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
    /// Keys whose values were refused: nothing else is said about them.
    refused: BTreeSet<String>,
    without_effect: Vec<String>,
    unquoted: Vec<String>,
}

impl Settings {
    /// What one node needs to work by itself.
    #[must_use]
    pub fn with_defaults() -> Self {
        let mut settings = Self::default();
        for (key, value) in DEFAULTS {
            settings.set(key, value, Origin::Default);
        }
        settings
    }

    /// Gives a setting a value; one from a stronger source must come later.
    pub fn set(&mut self, key: &str, value: &str, origin: Origin) {
        // `broker.id` is the old name of `node.id`, and `log.dir` of `log.dirs`: a name that is given hides the
        // default of the other.
        for (one, other) in [("node.id", "broker.id"), ("log.dirs", "log.dir")] {
            if key == other && self.origin(one) == Some(&Origin::Default) {
                self.given.remove(one);
            }
        }
        let value = value.to_owned();
        self.given.insert(key.to_owned(), Setting { value, origin });
    }

    /// Adds the entries of a properties file.
    ///
    /// # Errors
    /// It is not such a file.
    pub fn add_file(&mut self, path: &Path, text: &str) -> Result<(), MalformedEscape> {
        for entry in properties::parse(text)? {
            let origin = Origin::File(path.to_owned(), entry.line);
            // Java keeps blanks at the end of a line; in numbers and names they are never meant.
            self.set(&entry.key, entry.value.trim_end(), origin);
        }
        Ok(())
    }

    /// Adds the settings among the variables; the id of a new cluster, if one of them is that.
    pub fn add_environment(
        &mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Option<String> {
        let mut cluster_id = None;
        for (variable, value) in variables {
            // What a file of variables from Windows leaves at the end of a line is never meant, nor are blanks.
            let value = value.trim_end();
            match environment::meaning(&variable, value) {
                Meaning::Nothing => {}
                Meaning::WithoutEffect if value.is_empty() => {}
                Meaning::WithoutEffect => self.without_effect.push(variable),
                Meaning::ClusterId if value.is_empty() => {}
                Meaning::ClusterId => {
                    cluster_id = Some(unquoted(value).unwrap_or(value).to_owned());
                }
                Meaning::Setting(key) if is_unset(&key, value) => {}
                Meaning::Setting(key) => self.set_variable(&key, value, variable),
            }
        }
        cluster_id
    }

    /// `docker run --env-file` hands quotation marks on that a shell and a compose file take off.
    fn set_variable(&mut self, key: &str, value: &str, variable: String) {
        let inner = unquoted(value);
        if inner.is_some() {
            self.unquoted.push(variable.clone());
        }
        self.set(key, inner.unwrap_or(value), Origin::Environment(variable));
    }

    /// Variables that people set for an image of Kafka and that mean nothing here.
    #[must_use]
    pub fn without_effect(&self) -> &[String] {
        &self.without_effect
    }

    /// What a person may have meant otherwise than it was taken.
    #[must_use]
    pub fn doubts(&self) -> Vec<String> {
        let mut doubts = Vec::new();
        if !self.unquoted.is_empty() {
            let names = self.unquoted.join(", ");
            doubts.push(format!(
                "{names}: ignoring the quotation marks around the value"
            ));
        }
        let is_known =
            |key: &str| broker_keys().get(key).is_some() || own::own_default(key).is_some();
        for (key, Setting { value, origin }) in &self.given {
            if !is_known(key) {
                continue;
            }
            let is_secret = own::is_own_secret(key)
                || broker_keys().get(key).is_some_and(|key| key.is_sensitive());
            let comment = remedy::comment(value, origin);
            if is_secret && comment.is_some() {
                doubts.push(format!(
                    "{key} ({origin}): what looks like a comment belongs to the value; {}",
                    remedy::comments(origin)
                ));
            } else if let Some((meant, comment)) = comment {
                doubts.push(format!(
                    "{key} ({origin}): `{comment}` belongs to the value; {}: write {}={meant}",
                    remedy::comments(origin),
                    remedy::written_name(key, origin)
                ));
            } else if let (Origin::File(..), Some(_)) = (origin, unquoted(value)) {
                doubts.push(format!(
                    "{key} ({origin}): the quotation marks belong to the value; remove them unless that is intended"
                ));
            }
        }
        doubts
    }

    /// A value, or Kafka's default.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        match self.given.get(key) {
            Some(setting) => Some(&setting.value),
            None => match own::own_default(key) {
                Some(default) => Some(default),
                None => broker_keys().get(key)?.default.text(),
            },
        }
    }

    /// A value that somebody gave, a person or we.
    #[must_use]
    pub fn given(&self, key: &str) -> Option<&str> {
        self.given.get(key).map(|setting| setting.value.as_str())
    }

    /// Where a value comes from.
    #[must_use]
    pub fn origin(&self, key: &str) -> Option<&Origin> {
        self.given.get(key).map(|setting| &setting.origin)
    }

    /// What is wrong with a value that was given, or with its absence.
    #[must_use]
    pub fn problem(&self, key: &str, why: impl Into<String>, remedy: &str) -> Problem {
        Problem::new(
            key,
            self.origin(key).unwrap_or(&Origin::Default),
            why,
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

    /// An integer; `None` if it was refused, so that nothing is concluded from it.
    #[must_use]
    pub fn sound_integer(&self, key: &str) -> Option<i64> {
        self.sound(key)?.trim().parse().ok()
    }

    /// A value; `None` if it was refused.
    #[must_use]
    pub(super) fn sound(&self, key: &str) -> Option<&str> {
        let is_sound = !self.refused.contains(key);
        is_sound.then(|| self.get(key))?
    }

    /// Takes a value away that is said elsewhere from now on.
    pub(super) fn taken(&mut self, key: &str) -> Option<(String, Origin)> {
        let Setting { value, origin } = self.given.remove(key)?;
        (!value.trim().is_empty()).then_some((value, origin))
    }

    /// An integer that passed its check; 0 for one that did not, which is reported anyway.
    #[must_use]
    pub fn integer(&self, key: &str) -> i64 {
        let value = self.get(key).and_then(|text| text.trim().parse().ok());
        value.unwrap_or(0)
    }

    /// Settings that a person gave, with their origins.
    pub fn given_by_people(&self) -> impl Iterator<Item = (&str, &Setting)> {
        let all = self
            .given
            .iter()
            .map(|(key, setting)| (key.as_str(), setting));
        all.filter(|(_, setting)| setting.origin != Origin::Default)
    }

    /// Settles what is said under old names and reports every value that its key refuses.
    pub fn check_values(&mut self) -> Vec<Problem> {
        self.settle();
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

/// Compose files pass variables on that nobody set: for what cannot be empty they say nothing.
fn is_unset(key: &str, value: &str) -> bool {
    let kind = broker_keys().get(key).map(|key| key.kind);
    value.is_empty() && !matches!(kind, None | Some(ConfigType::String | ConfigType::List))
}
