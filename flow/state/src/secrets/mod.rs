//! The secrets of this process, and the references `${{ secrets.NAME }}` that stand for them.
//!
//! Scripts, plans and stored state hold only references. A value is looked up when a connection is
//! opened, so a changed secret takes effect with the next one.

mod place;
mod store;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use flow_model::Options;

pub use place::{Place, Surroundings};
pub use store::Store;

/// The variable that names the file of secrets.
pub const FILE_VARIABLE: &str = "THALWEG_FLOW_SECRETS";
/// Separates the name of a secret from that of its job in a [bound](bind) reference.
const BOUND_TO: &str = " of job ";

static FILE: OnceLock<PathBuf> = OnceLock::new();

/// Names the file of this process's secrets, in place of [`FILE_VARIABLE`].
pub fn use_file(path: &Path) {
    FILE.get_or_init(|| path.to_owned());
}

/// Returns the file of this process's secrets.
pub fn file() -> Option<PathBuf> {
    let variable = || std::env::var_os(FILE_VARIABLE).filter(|it| !it.is_empty());
    FILE.get().cloned().or_else(|| variable().map(Into::into))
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

/// Splits an option or a client property as [`split_reference`] does. There, a `${{` that starts no
/// reference is text, as it may be part of a password.
fn next_reference(text: &str) -> Option<(&str, &str, &str)> {
    let is_reference = |at: usize| text[at + 3..].trim_start().starts_with("secrets.");
    let (at, _) = text
        .match_indices("${{")
        .find(|(at, _)| is_reference(*at))?;
    let (_, name, after) = split_reference(&text[at..]).ok()??;
    Some((&text[..at], name, after))
}

/// Returns the names of the secrets that an option or a client property refers to.
pub fn references(mut text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    while let Some((_, name, after)) = next_reference(text) {
        names.push(name);
        text = after;
    }
    names
}

/// Replaces the [`references`] in a text with the secrets of the process itself. Values are not
/// searched for further references.
pub fn substitute(text: &str) -> Result<String, String> {
    substitute_with(text, |value| value)
}

/// Replaces the [`references`] in a text with their values in the form that `escape` gives them.
pub fn substitute_with(text: &str, escape: fn(String) -> String) -> Result<String, String> {
    replace(text, |name, _| value_of(name, None).map(escape))
}

/// Replaces each of the [`references`] with what `value` returns for its name and surroundings.
pub fn replace<E>(
    mut text: &str,
    mut value: impl FnMut(&str, Surroundings<'_>) -> Result<String, E>,
) -> Result<String, E> {
    let (mut outline, mut found) = (String::new(), Vec::new());
    while let Some((before, name, after)) = next_reference(text) {
        outline += before;
        found.push((before, name, outline.len()));
        outline.push('x');
        text = after;
    }
    outline += text;

    let mut result = String::new();
    for (literal, name, at) in found {
        let (before, after) = (&outline[..at], &outline[at + 1..]);
        result += literal;
        result += &value(name, Surroundings { before, after })?;
    }
    Ok(result + text)
}

/// Marks the references in a text as those of a job. The client properties of a table need this,
/// because they are mixed with those of the process before they are resolved.
pub fn bind(text: &str, job: &str) -> String {
    let Ok(bound) = replace::<Infallible>(text, |name, _| {
        Ok(format!("${{{{ secrets.{name}{BOUND_TO}{job} }}}}"))
    });
    bound
}

/// Returns the name of a secret without the mark that [`bind`] has added for this job.
pub fn unbound<'a>(name: &'a str, job: &str) -> &'a str {
    let own = name
        .strip_suffix(job)
        .and_then(|it| it.strip_suffix(BOUND_TO));
    own.unwrap_or(name)
}

fn value_of(name: &str, job: Option<&str>) -> Result<String, String> {
    let store = Store::of_process()?;
    match (job, name.rsplit_once(BOUND_TO)) {
        (Some(job), _) => store.value_for(unbound(name, job), job),
        (None, Some((name, job))) => store.value_for(name, job),
        (None, None) => store.value(name),
    }
}

/// Returns an option or a client property with the secrets of `job`, each escaped for its place.
/// Without a job, they are those of the process, unless they are [bound](bind).
pub fn resolve(key: &str, text: &str, job: Option<&str>) -> Result<String, String> {
    replace(text, |name, around| {
        Ok(around.in_option(key).escape(&value_of(name, job)?))
    })
}

/// Applies [`resolve`] to all options.
pub fn resolve_all(options: &Options, job: Option<&str>) -> Result<Options, String> {
    let resolved = |(key, text)| Ok((key, resolve(key, text, job)?));
    options.iter().map(resolved).collect()
}

/// Applies [`resolve`] to the options in a SQL statement.
pub fn resolve_statement(statement: &str, job: &str) -> Result<String, String> {
    replace(statement, |name, around| {
        let value = around.in_statement().escape(&value_of(name, Some(job))?);
        Ok(value.replace('\'', "''"))
    })
}

/// Whether more of a URL than its login is a secret, so that only its job can check it.
pub fn hides_address(url: &str) -> bool {
    let of_login = replace(url, |_, around| match around.in_option("") {
        Place::UserInfo | Place::UrlPassword => Ok(String::new()),
        Place::Verbatim | Place::JaasQuoted | Place::JaasBare => Err(()),
    });
    of_login.is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_cannot_bind_a_reference_to_another_job() {
        let bound = bind("${{secrets.A}} ${{ secrets.A of job hr }}", "shop");
        let names = references(&bound).into_iter().map(|it| unbound(it, "shop"));
        assert_eq!(Vec::from_iter(names), ["A", "A of job hr"]);
        let error = resolve("", "${{ secrets.A of job hr }}", Some("shop")).unwrap_err();
        assert!(error.starts_with("job 'shop' may not use"));
    }

    #[test]
    fn other_braces_in_an_option_are_text() {
        assert_eq!(references("${{secrets.A}}:${{ secrets.B }}"), ["A", "B"]);
        assert_eq!(references("u${{ser:${{ secrets.B }}"), ["B"]);
        assert_eq!(substitute("p${{ss").unwrap(), "p${{ss");
    }
}
