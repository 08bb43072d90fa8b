//! Secrets. A connector file holds only their names; the process that runs it has the values.

use std::collections::BTreeMap;
use std::path::Path;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::values::percent_decode;

/// Only variables with this prefix are secrets, so that a connector file cannot read the rest of a
/// worker's environment.
const VARIABLE_PREFIX: &str = "THALWEG_SECRET_";

/// The values of a connector's secrets.
#[derive(Default)]
pub struct Secrets {
    values: BTreeMap<String, String>,
    /// The forms in which they could show in a message, longest first.
    forms: Vec<String>,
}

/// Splits text at its first `${{ secrets.NAME }}`: what precedes it, the name, and the rest.
pub fn split_reference(text: &str) -> Result<Option<(&str, &str, &str)>, String> {
    let Some((before, rest)) = text.split_once("${{") else {
        return Ok(None);
    };
    let reference = rest
        .split_once("}}")
        .and_then(|(inner, after)| Some((before, inner.trim().strip_prefix("secrets.")?, after)));
    reference
        .map(Some)
        .ok_or_else(|| "a reference must have the form ${{ secrets.NAME }}".to_owned())
}

/// Returns the error for a secret that `meta.secrets` does not list.
pub fn undeclared(name: &str) -> String {
    format!("secret '{name}' is not listed in `meta.secrets`")
}

/// Reads lines of `NAME=value`.
fn read_file(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let file = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|cause| format!("cannot read {file}: {cause}"))?;
    let text = flow_yaml::decode(&file, &bytes).map_err(|error| error.to_string())?;
    let lines = text.lines().map(str::trim).zip(1..);
    let entries = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    entries
        .map(|(line, number)| {
            let entry = line.strip_prefix("export ").unwrap_or(line).split_once('=');
            let (name, value) = entry.ok_or(format!("{file}:{number}: expected NAME=value"))?;
            let value = value.trim();
            let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
            let value = unquoted('"').or(unquoted('\'')).unwrap_or(value);
            Ok((name.trim().to_owned(), value.to_owned()))
        })
        .collect()
}

impl Secrets {
    /// Takes each of `names` from `file`, or else from its environment variable.
    pub fn load<'a>(
        names: impl IntoIterator<Item = &'a str>,
        file: Option<&Path>,
    ) -> Result<Self, String> {
        let mut stored = file.map(read_file).transpose()?.unwrap_or_default();
        let mut secrets = Self::default();
        for name in names {
            let variable = format!("{VARIABLE_PREFIX}{}", name.replace(['-', '.'], "_"));
            let value = stored
                .remove(name)
                .or_else(|| std::env::var(&variable).ok());
            let value = value.ok_or_else(|| {
                format!("secret '{name}' has no value: set {variable}, or add it to the file that --secrets names")
            })?;
            secrets.insert(name, value);
        }
        Ok(secrets)
    }

    fn insert(&mut self, name: &str, value: String) {
        let url = url::Url::parse(&value).ok();
        let password = url.as_ref().and_then(url::Url::password);
        for part in [value.trim()].into_iter().chain(password) {
            self.forms.extend([
                part.to_owned(),
                percent_decode(part),
                part.escape_debug().to_string(),
                utf8_percent_encode(part, NON_ALPHANUMERIC).to_string(),
                form_urlencoded::byte_serialize(part.as_bytes()).collect(),
            ]);
        }
        self.forms.retain(|form| !form.is_empty());
        self.forms.sort_by_key(|form| std::cmp::Reverse(form.len()));
        self.values.insert(name.to_owned(), value);
    }

    /// Replaces the references in a text. Values are not searched for further references.
    pub fn substitute(&self, mut text: &str) -> Result<String, String> {
        let mut result = String::new();
        while let Some((before, name, after)) = split_reference(text)? {
            result += before;
            result += self.values.get(name).ok_or_else(|| undeclared(name))?;
            text = after;
        }
        Ok(result + text)
    }

    /// Replaces the references in all strings of a value.
    pub fn substitute_all(&self, value: &mut Value) -> Result<(), String> {
        match value {
            Value::String(text) => *text = self.substitute(text)?,
            Value::Array(all) => all.iter_mut().try_for_each(|v| self.substitute_all(v))?,
            Value::Object(all) => all.values_mut().try_for_each(|v| self.substitute_all(v))?,
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
        Ok(())
    }

    /// Hides the secrets in a message.
    pub fn redact(&self, message: &str) -> String {
        let hide = |message: String, form: &String| message.replace(form, "***");
        self.forms.iter().fold(message.to_owned(), hide)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_from_a_file_are_substituted_once_and_hidden_in_every_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}# note\r\nexport A=\"${{ secrets.B }}\"\r\nB = x://u:p%40ss@h\r\n";
        std::fs::write(&file, text).unwrap();
        let secrets = Secrets::load(["A", "B"], Some(file.path())).unwrap();
        let both = secrets.substitute("${{secrets.A}} ${{ secrets.B }}");
        assert_eq!(both.unwrap(), "${{ secrets.B }} x://u:p%40ss@h");
        assert_eq!(secrets.redact("x://u:p%40ss@h or p@ss"), "*** or ***");
        assert!(secrets.substitute("${{ secrets.PATH }}").is_err());
        assert!(Secrets::load(["PATH"], Some(file.path())).is_err());
    }
}
