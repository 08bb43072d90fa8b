//! Config providers (KIP-421): `${NAME:KEY}` and `${NAME:PATH:KEY}` in a value stand for a
//! variable, an entry of a properties file, or a file in a directory.
//!
//! Kafka keeps a placeholder that it cannot resolve, which makes its text the password. Here that
//! stops the start.

use std::path::{Path, PathBuf};

use regex::{Captures, Regex};
use thalweg_metadata::start::{Problem, Settings};
use thalweg_text::{encoding, properties};

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Strimzi's providers, which read from the Kubernetes API.
const KUBERNETES: [&str; 2] = [
    "io.strimzi.kafka.KubernetesConfigMapConfigProvider",
    "io.strimzi.kafka.KubernetesSecretConfigProvider",
];

/// Provider, optional path, and key.
const PLACEHOLDER: &str = r"\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}";

/// Replaces the placeholders of declared providers, once: what a provider returns is not searched
/// again. Returns warnings.
///
/// # Errors
/// Every placeholder of a declared provider that has no value.
pub(super) fn resolve(
    settings: &mut Settings,
    environment: &[(String, String)],
) -> Result<Vec<String>, Vec<Problem>> {
    let pending: Vec<_> = settings
        .explicit()
        .filter(|(key, setting)| setting.value.contains("${") && !key.starts_with(PROVIDERS))
        .map(|(key, setting)| (key.to_owned(), setting.clone()))
        .collect();
    if pending.is_empty() {
        return Ok(Vec::new());
    }

    let placeholder = Regex::new(PLACEHOLDER).expect("the pattern is a valid constant");
    let declared = settings.list(PROVIDERS);
    let (mut warnings, mut problems) = (Vec::new(), Vec::new());
    for (key, setting) in pending {
        let value = placeholder.replace_all(&setting.value, |found: &Captures<'_>| {
            let name = &found[1];
            if !declared.iter().any(|provider| provider == name) {
                // It may be part of a password, so it is not quoted.
                warnings.push(format!(
                    "{key} ({}): a placeholder is used as literal text, because {PROVIDERS} does not list its provider",
                    setting.origin
                ));
                return found[0].to_owned();
            }
            let provider = Provider { name, settings };
            let path = found.get(2).map_or("", |path| path.as_str());
            provider.get(path, &found[3], environment).unwrap_or_else(|cause| {
                let reason = format!("cannot resolve {}: {cause}", &found[0]);
                problems.push(settings.problem(&key, reason, "supply the value or correct the placeholder"));
                String::new()
            })
        });
        // Kafka trims every value, which drops the newline at the end of a secret's file.
        settings.set(&key, value.trim(), setting.origin.clone());
    }

    warnings.dedup();
    if problems.is_empty() {
        Ok(warnings)
    } else {
        Err(problems)
    }
}

/// As [`resolve`]. A keystore whose placeholders name the two files of a mounted TLS secret then
/// becomes that directory, so that a renewed secret is reloaded.
pub(super) fn resolve_for_node(
    settings: &mut Settings,
    environment: &[(String, String)],
) -> Result<Vec<String>, Vec<Problem>> {
    let secrets = Vec::from_iter(settings.explicit().filter_map(|(key, setting)| {
        let prefix = key
            .strip_suffix("key")
            .filter(|it| it.ends_with("ssl.keystore."))?;
        let is_listeners = prefix.starts_with("ssl.") || prefix.starts_with("listener.name.");
        let start = setting
            .value
            .strip_suffix(":tls.key}")
            .filter(|_| is_listeners)?;
        let (_, directory) = start.strip_prefix("${")?.split_once(':')?;
        let chain = settings.given(&format!("{prefix}certificate.chain"))?;
        (chain == format!("{start}:tls.crt}}") && Path::new(directory).is_dir()).then(|| {
            (
                prefix.to_owned(),
                directory.to_owned(),
                setting.origin.clone(),
            )
        })
    }));
    let warnings = resolve(settings, environment)?;
    for (prefix, directory, origin) in secrets {
        for (key, value) in [
            ("key", ""),
            ("certificate.chain", ""),
            ("location", &directory),
        ] {
            settings.set(&format!("{prefix}{key}"), value, origin.clone());
        }
    }
    Ok(warnings)
}

/// A name in `config.providers`.
struct Provider<'a> {
    name: &'a str,
    settings: &'a Settings,
}

impl Provider<'_> {
    fn setting(&self, suffix: &str) -> String {
        format!("{PROVIDERS}.{}.{suffix}", self.name)
    }

    fn get(
        &self,
        path: &str,
        key: &str,
        environment: &[(String, String)],
    ) -> Result<String, String> {
        let setting = self.setting("class");
        let class = self.settings.given(&setting).map(str::trim);
        let class = class.map(|class| class.strip_prefix(PACKAGE).unwrap_or(class));
        match (class, self.name) {
            (Some("EnvVarConfigProvider"), _) | (None, "env") => {
                self.variable(path, key, environment)
            }
            (Some("FileConfigProvider"), _) | (None, "file") => self.property(path, key),
            (Some("DirectoryConfigProvider"), _) | (None, "dir" | "directory") => {
                self.file(path, key)
            }
            (Some(class), _) if KUBERNETES.contains(&class) => self.mounted(class, path, key),
            _ => Err(format!(
                "{setting} must be {PACKAGE}EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }

    fn variable(
        &self,
        path: &str,
        key: &str,
        environment: &[(String, String)],
    ) -> Result<String, String> {
        if !path.is_empty() {
            return Err("an environment variable has no path".to_owned());
        }
        let setting = self.setting("param.allowlist.pattern");
        if let Some(pattern) = self.settings.given(&setting) {
            let allowed = Regex::new(&format!("^(?:{pattern})$"));
            let allowed = allowed.map_err(|error| format!("{setting} is invalid: {error}"))?;
            if !allowed.is_match(key) {
                return Err(format!("{setting} does not allow the variable"));
            }
        }
        let found = environment.iter().find(|(name, _)| name == key);
        let (_, value) = found.ok_or("the environment variable is not set")?;
        Ok(value.clone())
    }

    fn property(&self, path: &str, key: &str) -> Result<String, String> {
        let file = std::fs::read(self.allowed_path(path)?).map_err(|error| error.to_string())?;
        let entries = properties::parse(&file).map_err(|error| error.to_string())?;
        let entry = entries.into_iter().rfind(|entry| entry.key == key);
        Ok(entry.ok_or("the file has no such key")?.value)
    }

    fn file(&self, path: &str, key: &str) -> Result<String, String> {
        if key.contains('/') {
            return Err("the key must be the name of a file in the directory".to_owned());
        }
        read(&self.allowed_path(path)?.join(key))
    }

    /// Reads `[NAMESPACE/]NAME:KEY` from a mounted volume. A key with `*` stands for all files that
    /// match, joined by newlines.
    fn mounted(&self, class: &str, resource: &str, key: &str) -> Result<String, String> {
        let name = resource.rsplit('/').next().unwrap_or_default();
        let setting = self.setting("param.mount.path");
        let Some(root) = self.settings.given(&setting) else {
            return Err(format!(
                "the Java class {class} cannot be loaded; mount {name} at DIRECTORY/{name} and set {setting}=DIRECTORY"
            ));
        };

        let directory = Path::new(root.trim()).join(name);
        let failed = |error| format!("cannot read {}: {error}", directory.display());
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&directory).map_err(failed)? {
            let file = entry.map_err(failed)?.path();
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            let matches = match key.split_once('*') {
                Some((start, end)) => name
                    .strip_prefix(start)
                    .is_some_and(|rest| rest.ends_with(end)),
                None => name == key,
            };
            if matches && file.is_file() {
                files.push(file);
            }
        }

        if files.is_empty() {
            return Err(format!("{} has no file {key}", directory.display()));
        }
        files.sort();
        let texts: Result<Vec<_>, _> = files.iter().map(|file| read(file)).collect();
        Ok(texts?.join("\n"))
    }

    fn allowed_path(&self, path: &str) -> Result<PathBuf, String> {
        if path.is_empty() {
            return Err(format!(
                "the path is missing, as in ${{{}:PATH:KEY}}",
                self.name
            ));
        }
        let path = std::fs::canonicalize(path).map_err(|error| error.to_string())?;
        let setting = self.setting("param.allowed.paths");
        let allowed = self.settings.list(&setting);
        let mut roots = allowed.iter().flat_map(std::fs::canonicalize);
        if allowed.is_empty() || roots.any(|root| path.starts_with(root)) {
            Ok(path)
        } else {
            Err(format!("{setting} does not allow the path"))
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let text = encoding::decode(&bytes).map_err(|error| error.to_string())?;
    Ok(text.into_owned())
}
