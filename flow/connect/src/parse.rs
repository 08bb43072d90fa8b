//! Recognizes a connector file, and reads it as the type that it names.

use flow_connector_api::secrets::{split_reference, undeclared};
use flow_yaml::{Error, Spanned};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::Connector;
use crate::file::ApiVersion;
use crate::registry::{TYPES, WEBHOOK};

impl Connector {
    /// Parses a connector file, which is YAML with `meta.type` or a `webhook` section. Any other
    /// text gives none.
    pub fn parse(file: &str, text: &str) -> Result<Option<Self>, Error> {
        let version = || flow_yaml::parse::<Versioned>(file, text).map(|it| it.version);
        let head = match flow_yaml::parse::<Head>(file, text) {
            Ok(head) => head,
            Err(error) => return version().map_or(Ok(None), |_| Err(error)),
        };
        let HeadMeta {
            r#type: named,
            topic,
        } = head.meta.unwrap_or_default();
        let kind = match (&named, head.webhook) {
            (Some(kind), _) => kind.value.rsplit('/').next().unwrap_or_default(),
            (None, Some(_)) => WEBHOOK,
            (None, None) => {
                let message = "a connector needs `meta.type`, or a `webhook` section";
                return match (topic, version()) {
                    (Some(at), _) => Err(Error::at(file, &at, message)),
                    (None, Ok(at)) => Err(Error::at(file, &at, message)),
                    (None, Err(_)) => Ok(None),
                };
            }
        };
        let Some((_, read)) = TYPES.iter().find(|(known, _)| *known == kind) else {
            let known = Vec::from_iter(TYPES.iter().map(|(kind, _)| *kind)).join(", ");
            let message = format!("unknown connector type '{kind}'; use one of: {known}");
            return named.map_or(Ok(None), |at| Err(Error::at(file, &at, message)));
        };
        let connector = read(file, text)?;
        connector.check_references(file, text)?;
        Ok(Some(connector))
    }

    fn check_references(&self, file: &str, text: &str) -> Result<(), Error> {
        for (line, number) in text.lines().zip(1..) {
            let error = |message| Error::new(file, number, 1, message);
            let mut rest = line;
            while let Some(at) = rest.find("${{")
                && !rest[..at].contains(" #")
                && !line.starts_with('#')
                && let Some((_, name, after)) = split_reference(rest).map_err(error)?
            {
                if !self.meta.secret_names().any(|declared| declared == name) {
                    return Err(error(undeclared(name)));
                }
                rest = after;
            }
        }
        Ok(())
    }
}

/// A file with a connector's version is a connector, whatever else is wrong with it.
#[derive(Deserialize)]
struct Versioned {
    #[serde(rename = "apiVersion")]
    version: Spanned<ApiVersion>,
}

/// Just enough of a file to choose its type.
#[derive(Deserialize)]
struct Head {
    meta: Option<HeadMeta>,
    webhook: Option<IgnoredAny>,
}

/// The keys of `meta` that identify a connector file.
#[derive(Default, Deserialize)]
struct HeadMeta {
    r#type: Option<Spanned<String>>,
    topic: Option<Spanned<IgnoredAny>>,
}
