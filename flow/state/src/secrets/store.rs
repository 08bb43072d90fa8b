//! The file of secrets, and which of its values a job gets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{BOUND_TO, FILE_VARIABLE, file, unbound};

/// Only variables with this prefix are secrets, so that a job cannot read the rest of a worker's
/// environment.
const VARIABLE_PREFIX: &str = "THALWEG_SECRET_";

/// The variable that holds a secret. Several names can share one.
fn variable_of(name: &str) -> String {
    format!("{VARIABLE_PREFIX}{}", name.replace(['-', '.'], "_"))
}

fn no_value(name: &str) -> String {
    let file = match file() {
        Some(_) => "the file of secrets".to_owned(),
        None => format!("a file that {FILE_VARIABLE} names"),
    };
    let variable = variable_of(name);
    format!("secret '{name}' has no value: set {variable}, or add it to {file}")
}

/// The content of a file of secrets.
#[derive(Default)]
pub struct Store {
    /// The values before the first section.
    shared: BTreeMap<String, String>,
    sections: Vec<Section>,
}

/// The secrets of some jobs.
struct Section {
    patterns: Vec<String>,
    /// A name without a value stands for the shared value or the variable.
    values: BTreeMap<String, Option<String>>,
}

impl Section {
    /// Returns how closely a pattern matches the job. Its name is closer than any prefix.
    fn closeness(&self, job: &str) -> Option<usize> {
        let of_pattern = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => job.starts_with(prefix).then_some(prefix.len()),
            None => (job == pattern).then_some(usize::MAX),
        };
        self.patterns.iter().filter_map(of_pattern).max()
    }

    /// Returns the entries for all names that share the variable of this one.
    fn spellings(&self, name: &str) -> impl Iterator<Item = &Option<String>> {
        let (variable, entries) = (variable_of(name), self.values.iter());
        entries.filter_map(move |(name, value)| (variable_of(name) == variable).then_some(value))
    }
}

impl Store {
    /// Reads the file of this process, if it has one.
    pub fn of_process() -> Result<Self, String> {
        Self::read(file().as_deref())
    }

    /// Reads lines of `NAME=value`. After a line `[JOB, PREFIX*]`, the secrets are for those jobs
    /// alone, and a `NAME` without a value limits the secret of that variable.
    pub fn read(path: Option<&Path>) -> Result<Self, String> {
        let Some(path) = path else {
            return Ok(Self::default());
        };
        let file = path.display().to_string();
        let bytes = std::fs::read(path).map_err(|cause| format!("cannot read {file}: {cause}"))?;
        let text = flow_yaml::decode(&file, &bytes).map_err(|error| error.to_string())?;
        Self::parse(&text).map_err(|line| format!("{file}:{line}: expected NAME=value"))
    }

    /// The error is the number of the invalid line.
    fn parse(text: &str) -> Result<Self, usize> {
        let mut store = Self::default();
        let lines = text.lines().map(str::trim).zip(1..);
        for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
            if let Some(rest) = line.strip_prefix('[') {
                let jobs = rest.strip_suffix(']').ok_or(number)?.split(',');
                store.sections.push(Section {
                    patterns: jobs.map(|it| it.trim().to_owned()).collect(),
                    values: BTreeMap::new(),
                });
                continue;
            }
            let entry = line.strip_prefix("export ").unwrap_or(line);
            let assignment = entry.split_once('=').map(|(name, value)| {
                let value = value.trim();
                let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
                let value = unquoted('"').or(unquoted('\'')).unwrap_or(value);
                (name.trim().to_owned(), value.to_owned())
            });
            match (assignment, store.sections.last_mut()) {
                (Some((name, value)), None) => _ = store.shared.insert(name, value),
                (Some((name, value)), Some(section)) => {
                    _ = section.values.insert(name, Some(value))
                }
                (None, Some(section)) if !entry.contains([' ', ':', '[']) => {
                    section.values.entry(entry.to_owned()).or_default();
                }
                (None, _) => return Err(number),
            }
        }
        Ok(store)
    }

    /// Returns a secret of the process itself: that of the section `[]`, the shared one, that of its
    /// environment variable, or else the only value that the sections have.
    pub fn value(&self, name: &str) -> Result<String, String> {
        let value = |section: &Section| section.values.get(name).cloned().flatten();
        let mut own = self.sections.iter().rev().filter(|it| it.patterns == [""]);
        if let Some(own) = own.find_map(value).or_else(|| self.shared_value(name)) {
            return Ok(own);
        }
        let mut all = BTreeSet::from_iter(self.sections.iter().filter_map(value));
        match all.len() {
            0 | 1 => all.pop_first().ok_or_else(|| no_value(name)),
            _ => Err(format!(
                "secret '{name}' differs between jobs; put the value for the process itself in a section [] of the file of secrets"
            )),
        }
    }

    /// Returns a secret from the section that matches the job most closely, or else the shared one.
    pub fn value_for(&self, name: &str, job: &str) -> Result<String, String> {
        self.find_for(name, job)?.ok_or_else(|| no_value(name))
    }

    /// Whether the first of these secrets that a job cannot get merely has no value in this process.
    pub fn lacks<'a>(&self, names: impl IntoIterator<Item = &'a str>, job: &str) -> bool {
        let mut found = names
            .into_iter()
            .map(|it| self.find_for(unbound(it, job), job));
        found.find(|it| !matches!(it, Ok(Some(_)))) == Some(Ok(None))
    }

    fn find_for(&self, name: &str, job: &str) -> Result<Option<String>, String> {
        self.check_job(name, job)?;
        let entries = self
            .sections
            .iter()
            .filter_map(|it| Some((it.closeness(job)?, it.values.get(name)?)));
        let mut entries = BTreeSet::from_iter(entries);
        match (entries.pop_last(), entries.last()) {
            (Some((closest, _)), Some((next, _))) if closest == *next => Err(format!(
                "two sections of the file of secrets give job '{job}' different values of secret '{name}'; remove one"
            )),
            (Some((_, Some(value))), _) => Ok(Some(value.clone())),
            _ => Ok(self.shared_value(name)),
        }
    }

    fn shared_value(&self, name: &str) -> Option<String> {
        let value = self.shared.get(name).cloned();
        value.or_else(|| std::env::var(variable_of(name)).ok())
    }

    /// Fails if the secret is limited to other jobs.
    pub fn check_job(&self, name: &str, job: &str) -> Result<(), String> {
        // Another job's own value does not limit a shared one, and a name without a value does.
        let limits = |value: &Option<String>| value.is_none() || !self.shared.contains_key(name);
        let grants = |section: &Section| {
            section.closeness(job).is_some()
                && (section.values.contains_key(name)
                    || section.spellings(name).any(Option::is_none))
        };
        let is_limited = self
            .sections
            .iter()
            .any(|it| it.spellings(name).any(limits));
        if name.contains(BOUND_TO) || (is_limited && !self.sections.iter().any(grants)) {
            return Err(format!(
                "job '{job}' may not use secret '{name}'; add the job to that secret's section in the file of secrets"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_limits_its_secrets_under_every_spelling() {
        let store =
            Store::parse("OPEN=1\n[pay, hr-*]\nDB_PW='a=b'\nTOKEN\n[]\nOWN=2\n[audit]\nTOKEN")
                .unwrap();
        assert_eq!(store.value("DB_PW").unwrap(), "a=b");
        for (name, job, is_allowed) in [
            ("OPEN", "any", true),
            ("DB_PW", "pay", true),
            ("DB_PW", "hr-daily", true),
            ("DB_PW", "payroll", false),
            ("DB-PW", "other", false),
            ("TOKEN", "audit", true),
            ("TOKEN", "other", false),
            ("OWN", "pay", false),
        ] {
            assert_eq!(
                store.check_job(name, job).is_ok(),
                is_allowed,
                "{name} {job}"
            );
        }
        assert_eq!(Store::parse("A=1\nB").err(), Some(2));
        assert_eq!(Store::parse("[a]\nB: secret").err(), Some(2));
    }

    #[test]
    fn a_job_never_gets_the_value_of_another() {
        for (lines, expected) in [
            ("[shop] PW=a [pay] PW=b", Ok("a")),
            ("[pay] PW=b [shop] PW=old PW=a", Ok("a")),
            ("[shop] PW=a [shop*] PW=b [*] PW=c", Ok("a")),
            ("[sh*] PW=a [s*] PW=b", Ok("a")),
            ("[shop] PW=a [shop,pay] PW=a", Ok("a")),
            ("PW=b [shop] PW=a", Ok("a")),
            ("PW=a [pay] PW=b", Ok("a")),
            ("PW=a [shop] PW [pay] PW=b", Ok("a")),
            ("PW=b [pay] PW", Err("may not use")),
            ("[pay] PW=b", Err("may not use")),
            ("[shop] PW [pay] PW=b", Err("has no value")),
            ("[shop] PW=a [shop,pay] PW=b", Err("different values")),
        ] {
            let store = Store::parse(&lines.replace(' ', "\n")).unwrap();
            let is_missing = expected == Err("has no value");
            assert_eq!(store.lacks(["PW"], "shop"), is_missing, "{lines}");
            match (store.value_for("PW", "shop"), expected) {
                (Err(error), Err(part)) => assert!(error.contains(part), "{lines}: {error}"),
                (found, _) => assert_eq!(found.ok().as_deref(), expected.ok(), "{lines}"),
            }
        }
        let store = Store::parse("A_B=b\n[pay]\nA_B\n[shop]\nA-B=a").unwrap();
        assert!(store.value_for("A_B", "shop").is_err());
        assert_eq!(Store::parse("[pay] # team=hr\nPW=b").err(), Some(1));
    }

    #[test]
    fn the_process_does_not_choose_between_the_values_of_jobs() {
        let own = |more| {
            Store::parse(&format!("{more}\n[a]\nPW=a\n[b]\nPW=b"))
                .unwrap()
                .value("PW")
        };
        assert!(own("").unwrap_err().contains("in a section []"));
        assert_eq!(own("[]\nPW=own").unwrap(), "own");
        assert_eq!(own("PW=shared").unwrap(), "shared");
    }
}
