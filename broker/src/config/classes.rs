//! Detects settings that name Java security classes, which cannot run here.

use thalweg_metadata::start::{IGNORE_SECURITY_CLASSES, Problem, Settings};

use super::ConfigError;

const PACKAGE: &str = "org.apache.kafka.common.security.";

/// Each setting, with the classes of [`PACKAGE`] whose behaviour is built in.
const SETTINGS: [(&str, &[&str]); 6] = [
    ("alter.config.policy.class.name", &[]),
    ("create.topic.policy.class.name", &[]),
    (
        "principal.builder.class",
        &["authenticator.DefaultKafkaPrincipalBuilder"],
    ),
    (
        "sasl.server.callback.handler.class",
        &[
            "authenticator.SaslServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
        ],
    ),
    ("security.providers", &[]),
    ("ssl.engine.factory.class", &["ssl.DefaultSslEngineFactory"]),
];

/// The settings that name such a class.
#[derive(Debug)]
pub(crate) struct UnsupportedClasses {
    pub(super) problems: Vec<Problem>,
    is_accepted: bool,
}

impl UnsupportedClasses {
    pub(super) fn from_settings(settings: &Settings) -> Self {
        let accepted = settings.get(IGNORE_SECURITY_CLASSES).unwrap_or_default();
        let is_accepted = accepted.trim().eq_ignore_ascii_case("true");
        let remedy = if is_accepted {
            format!("{IGNORE_SECURITY_CLASSES} accepts that")
        } else {
            format!("remove the setting, or accept the risk with {IGNORE_SECURITY_CLASSES}=true")
        };

        let problems = settings.explicit().filter_map(|(key, setting)| {
            let is_key = |name: &str| {
                key == name || key.starts_with("listener.name.") && key.ends_with(name)
            };
            let (_, built_in) = SETTINGS.iter().find(|(name, _)| is_key(name))?;
            let class = setting.value.trim();
            let is_built_in = class
                .strip_prefix(PACKAGE)
                .is_some_and(|name| built_in.contains(&name));
            let reason =
                format!("the Java class {class} cannot be loaded, so its checks do not apply");
            (!class.is_empty() && !is_built_in).then(|| settings.problem(key, reason, &remedy))
        });

        Self {
            problems: problems.collect(),
            is_accepted,
        }
    }

    /// Logs each class whose risk is accepted.
    ///
    /// # Errors
    /// There is such a class, and the risk is not accepted.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        if !self.is_accepted && !self.problems.is_empty() {
            return Err(ConfigError::Invalid(self.problems.clone()));
        }
        for problem in &self.problems {
            tracing::warn!("{problem}");
        }
        Ok(())
    }
}
