//! Reads Redpanda's properties from its configuration files and from `--set`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde_json::Value;
use thalweg_text::encoding;

/// The node's file, unless `--config` names another.
const NODE_FILE: &str = "/etc/redpanda/redpanda.yaml";
/// The cluster's first properties, in the directory of the node's file.
const BOOTSTRAP_FILE: &str = ".bootstrap.yaml";

/// One scalar of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Property {
    /// The keys and list indexes that lead to the value, joined by dots and without `redpanda.`.
    pub(super) path: String,
    pub(super) value: String,
    /// The file or the flag that sets the property.
    pub(super) origin: String,
}

impl Property {
    /// The keys of the path, without the list indexes.
    pub(super) fn keys(&self) -> Vec<&str> {
        let parts = self.path.split('.');
        parts.filter(|key| key.parse::<u32>().is_err()).collect()
    }

    /// Whether the value is anything but a spelling of false or of nothing.
    pub(super) fn is_on(&self) -> bool {
        let off = ["", "0", "disabled", "false", "n", "no", "none", "off"];
        !off.contains(&self.value.trim().to_ascii_lowercase().as_str())
    }
}

/// The properties of all sources. A later source replaces the values of an earlier one.
#[derive(Debug, Default)]
pub(super) struct Properties {
    pub(super) all: Vec<Property>,
    /// The files that were read.
    pub(super) files: Vec<PathBuf>,
}

impl Properties {
    /// Reads the files that exist. `config` is the value of `--config`.
    pub(super) fn from_files(config: Option<&str>) -> Result<Self, String> {
        let beside_caller = Some("redpanda.yaml").filter(|name| Path::new(name).exists());
        let node = PathBuf::from(config.or(beside_caller).unwrap_or(NODE_FILE));
        let bootstrap = node.with_file_name(BOOTSTRAP_FILE);

        let mut properties = Self::default();
        // Redpanda's image has the default file, so compose files name it without mounting one.
        let is_default = node == Path::new(NODE_FILE);
        for (file, is_optional) in [(bootstrap, true), (node, is_default)] {
            let origin = file.display().to_string();
            let unreadable = |cause: String| {
                format!("cannot read {origin}, which may have security properties: {cause}")
            };
            let bytes = match std::fs::read(&file) {
                Ok(bytes) => bytes,
                Err(error) if is_optional && error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(unreadable(error.to_string())),
            };
            let text = encoding::decode(&bytes).map_err(|error| unreadable(error.to_string()))?;
            let document = parse(&text).map_err(unreadable)?;
            if !document.is_object() && !document.is_null() {
                return Err(unreadable(
                    "expected lines of the form KEY: VALUE".to_owned(),
                ));
            }
            properties.add("", &document, &origin);
            properties.files.push(file);
        }
        Ok(properties)
    }

    /// Adds `--set KEY=VALUE`, whose value may be a YAML list or mapping.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        // A compose file passes on the quotation marks that a shell would remove.
        let [key, value] = [key, value].map(|text| text.trim().trim_matches(['"', '\'']));
        let value = match value {
            "null" | "~" => Value::Null,
            _ if value.starts_with(['[', '{']) || value.contains(": ") => {
                parse(value).map_err(|cause| format!("cannot read --set {key}: {cause}"))?
            }
            _ => value.into(),
        };
        self.add(&key.replace('[', ".").replace(']', ""), &value, "--set");
        Ok(())
    }

    fn add(&mut self, path: &str, value: &Value, origin: &str) {
        let path = path.trim_start_matches('.').to_ascii_lowercase();
        let path = path.strip_prefix("redpanda.").unwrap_or(&path);
        if !value.is_object() {
            let prefix = format!("{path}.");
            self.all
                .retain(|old| old.path != path && !old.path.starts_with(&prefix));
        }
        match value {
            Value::Null => {}
            Value::Object(entries) => {
                for (key, value) in entries {
                    self.add(&format!("{path}.{key}"), value, origin);
                }
            }
            Value::Array(elements) => {
                for (index, value) in elements.iter().enumerate() {
                    self.add(&format!("{path}.{index}"), value, origin);
                }
            }
            Value::Bool(_) | Value::Number(_) | Value::String(_) => self.all.push(Property {
                path: path.to_owned(),
                value: value.as_str().map_or_else(|| value.to_string(), Into::into),
                origin: origin.to_owned(),
            }),
        }
    }

    /// The value of `key` in the mapping that `property` is in.
    pub(super) fn sibling(&self, property: &Property, key: &str) -> Option<&str> {
        Some(&self.find_sibling(property, key)?.value)
    }

    /// Whether that mapping turns `key` off explicitly.
    pub(super) fn is_sibling_off(&self, property: &Property, key: &str) -> bool {
        self.find_sibling(property, key)
            .is_some_and(|sibling| !sibling.is_on())
    }

    fn find_sibling(&self, property: &Property, key: &str) -> Option<&Property> {
        let path = format!("{}.{key}", property.path.rsplit_once('.')?.0);
        self.all.iter().find(|other| other.path == path)
    }
}

#[cfg(feature = "yaml")]
fn parse(text: &str) -> Result<Value, String> {
    // A snippet of the file could show a password.
    let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| error.to_string())
}

#[cfg(not(feature = "yaml"))]
fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("the edge build reads only JSON: {error}"))
}
