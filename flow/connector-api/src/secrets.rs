//! Secrets. A connector file holds only their names; the process that runs it has the values.

use std::collections::BTreeMap;
use std::path::Path;

use flow_state::secrets::{self, Place, Store};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::values::percent_decode;

pub use flow_state::secrets::split_reference;

/// The values of a connector's secrets.
#[derive(Default)]
pub struct Secrets {
    values: BTreeMap<String, String>,
    /// The forms in which they could show in a message, longest first.
    forms: Vec<String>,
}

/// Returns the error for a secret that `meta.secrets` does not list.
pub fn undeclared(name: &str) -> String {
    format!("secret '{name}' is not listed in `meta.secrets`")
}

impl Secrets {
    /// Takes each of `names` from `file`, or else from its environment variable.
    pub fn load<'a>(
        names: impl IntoIterator<Item = &'a str>,
        file: Option<&Path>,
    ) -> Result<Self, String> {
        let store = Store::read(file)?;
        let mut secrets = Self::default();
        for name in names {
            secrets.insert(name, store.value(name)?);
        }
        Ok(secrets)
    }

    /// Takes the values that `names` have for a job.
    pub fn of_job<'a>(
        job: &str,
        names: impl IntoIterator<Item = &'a str>,
        file: Option<&Path>,
    ) -> Result<Self, String> {
        let store = Store::read(file)?;
        let mut own = Self::default();
        for name in names {
            own.insert(name, store.value_for(secrets::unbound(name, job), job)?);
        }
        Ok(own)
    }

    fn insert(&mut self, name: &str, value: String) {
        let url = url::Url::parse(value.trim().trim_start_matches("jdbc:")).ok();
        let password = url.as_ref().and_then(url::Url::password);
        let parameters = url
            .iter()
            .filter_map(url::Url::query)
            .flat_map(|it| it.split('&'));
        let in_query = parameters.filter_map(|it| it.strip_prefix("password="));
        for part in [value.trim()].into_iter().chain(password).chain(in_query) {
            let places = [Place::JaasQuoted, Place::UserInfo, Place::UrlPassword];
            self.forms.extend(places.map(|it| it.escape(part)));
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

    /// Replaces the references in the value of `key`, each escaped for its place. Values are not
    /// searched for further references.
    pub fn substitute(&self, key: &str, text: &str) -> Result<String, String> {
        // In a connector file, a `${{` that starts no reference is an error.
        let mut rest = text;
        while let Some((_, _, after)) = split_reference(rest)? {
            rest = after;
        }
        secrets::replace(text, |name, around| {
            let value = self.values.get(name).ok_or_else(|| undeclared(name))?;
            Ok(around.in_option(key).escape(value))
        })
    }

    /// Replaces the references in all strings of a value.
    pub fn substitute_all(&self, value: &mut Value) -> Result<(), String> {
        match value {
            Value::String(text) => *text = self.substitute("", text)?,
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

    /// Hides the secrets in the error of a job.
    pub fn redact_error(&self, error: flow_state::Error) -> flow_state::Error {
        use flow_state::Error::{Denied, Failed, Interrupted, Row};
        match error {
            Failed(cause) => Failed(self.redact(&cause)),
            Denied(cause) => Denied(self.redact(&cause)),
            Interrupted(cause) => Interrupted(self.redact(&cause)),
            Row(row, cause) => Row(row, self.redact(&cause)),
            other => other,
        }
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
        let both = secrets.substitute("", "${{secrets.A}} ${{ secrets.B }}");
        assert_eq!(both.unwrap(), "${{ secrets.B }} x://u:p%40ss@h");
        assert_eq!(secrets.redact("x://u:p%40ss@h or p@ss"), "*** or ***");
        assert!(secrets.substitute("", "${{ secrets.PATH }}").is_err());
        assert!(Secrets::load(["PATH"], Some(file.path())).is_err());
    }
}
