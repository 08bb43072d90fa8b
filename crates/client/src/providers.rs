//! Resolves the placeholders of config providers in client properties.

use std::path::{Path, PathBuf};

use thalweg_text::{encoding, properties};

/// Replaces `${NAME:KEY}` and `${NAME:PATH:KEY}` for the providers that `config.providers` lists
/// (KIP-421). Returns the files that they have read.
pub fn resolve(properties: &mut [(String, String)]) -> Result<Vec<PathBuf>, String> {
    let given = properties.to_vec();
    let get = |key: &str| {
        given
            .iter()
            .rfind(|(name, _)| name == key)
            .map(|(_, value)| value.trim())
    };
    let mut files = Vec::new();
    for (key, value) in properties {
        let mut parts = value.split("${");
        let mut resolved = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let placeholder = part
                .split_once('}')
                .and_then(|(inner, rest)| Some((inner.split_once(':')?, rest)));
            let mut providers = get("config.providers").unwrap_or_default().split(',');
            match placeholder.filter(|((name, _), _)| providers.any(|it| it.trim() == *name)) {
                Some(((name, argument), rest)) => {
                    let class = get(&format!("config.providers.{name}.class"));
                    let found = provide(class.unwrap_or(name), argument, &mut files);
                    let failed =
                        |cause| format!("{key}: cannot resolve ${{{name}:{argument}}}: {cause}");
                    resolved.extend([found.map_err(failed)?.trim(), rest]);
                }
                None => resolved.extend(["${", part]),
            }
        }
        *value = resolved;
    }
    Ok(files)
}

/// `provider` is a class of Kafka, or the name of a provider that has no class.
pub fn provide(provider: &str, argument: &str, files: &mut Vec<PathBuf>) -> Result<String, String> {
    let class = provider.trim_start_matches("org.apache.kafka.common.config.provider.");
    let found = match (class, argument.split_once(':')) {
        ("EnvVarConfigProvider" | "env", None) => std::env::var(argument).ok(),
        ("FileConfigProvider" | "file", Some((path, key))) => {
            files.push(path.into());
            let entries = read(path.as_ref(), properties::parse)?;
            entries
                .into_iter()
                .rfind(|it| it.key == key)
                .map(|it| it.value)
        }
        ("DirectoryConfigProvider" | "dir" | "directory", Some((directory, name))) => {
            let path = Path::new(directory).join(name);
            let text = read(&path, |bytes| encoding::decode(bytes).map(String::from))?;
            files.push(path);
            Some(text)
        }
        _ => {
            let forms = "${env:VARIABLE}, ${file:PATH:KEY} and ${dir:PATH:FILE}";
            return Err(format!(
                "only Kafka's own providers are supported, as in {forms}"
            ));
        }
    };
    found.ok_or_else(|| "it has no value".to_owned())
}

fn read<T, E: ToString>(path: &Path, parse: fn(&[u8]) -> Result<T, E>) -> Result<T, String> {
    let bytes = std::fs::read(path).map_err(|cause| cause.to_string());
    let content = bytes.and_then(|bytes| parse(&bytes).map_err(|cause| cause.to_string()));
    content.map_err(|cause| format!("cannot read {}: {cause}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_providers_are_resolved_once_and_other_text_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("login");
        std::fs::write(&path, "user=${env:HOME}\n").unwrap();
        let with = |value: String| {
            let pairs = [
                ("config.providers", "file, d, env"),
                ("config.providers.d.class", "DirectoryConfigProvider"),
                ("a", &value),
            ];
            let mut properties =
                Vec::from_iter(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
            resolve(&mut properties).map(|files| (properties.remove(2).1, files))
        };

        let text = format!(
            "${{file:{}:user}} ${{x:y}} ${{{{ secrets.A }}}}",
            path.display()
        );
        let expected = "${env:HOME} ${x:y} ${{ secrets.A }}".to_owned();
        assert_eq!(with(text).unwrap(), (expected, vec![path.clone()]));
        let whole = with(format!("${{d:{}:login}}", directory.path().display()));
        assert_eq!(whole.unwrap(), ("user=${env:HOME}".to_owned(), vec![path]));
        let error = with("${env:THALWEG_UNSET}".to_owned()).unwrap_err();
        assert_eq!(
            error,
            "a: cannot resolve ${env:THALWEG_UNSET}: it has no value"
        );
    }
}
