//! Refuses dynamic changes to TLS and SASL settings. Listeners read only their static settings, so
//! such a change would be stored and restrict nothing.

use super::describe::base_key;
use super::error::ConfigError;
use super::layers::StaticConfigs;
use super::list;
use crate::image::ConfigMap;

/// Whether a broker key, with or without a listener's prefix, configures TLS or SASL.
#[must_use]
pub fn is_security_setting(name: &str) -> bool {
    let prefixes = ["ssl.", "sasl.", "connections.max.reauth.ms"];
    base_key(name).is_some_and(|key| prefixes.iter().any(|prefix| key.name.starts_with(prefix)))
}

/// Only changed values are checked, so that one which an earlier release stored blocks no other
/// change. The value in use is accepted, because Kafka's users set it again to reload a keystore.
pub(crate) fn check_security_changes(
    before: &ConfigMap,
    after: &ConfigMap,
    settings: &StaticConfigs,
) -> Result<(), ConfigError> {
    for (name, value) in after {
        if is_security_setting(name)
            && before.get(name) != Some(value)
            && value_in_use(name, settings).map(str::trim) != Some(value.trim())
            && !is_for_plaintext(name, settings)
        {
            return Err(ConfigError::Rule(format!(
                "{name} cannot be changed while the broker runs: change the static configuration and restart, or replace the file that it names"
            )));
        }
    }
    Ok(())
}

fn value_in_use<'a>(name: &str, settings: &'a StaticConfigs) -> Option<&'a str> {
    settings.get(name).or_else(|| {
        let key = base_key(name)?;
        // A SASL listener does not inherit this setting.
        let inherited = settings
            .get(key.name)
            .filter(|_| key.name != "ssl.client.auth");
        inherited.or_else(|| key.default.text())
    })
}

/// Whether the key is for a listener without TLS and SASL, where it has no effect in Kafka either.
fn is_for_plaintext(name: &str, settings: &StaticConfigs) -> bool {
    let rest = name.strip_prefix("listener.name.");
    let Some((listener, _)) = rest.and_then(|rest| rest.split_once('.')) else {
        return false;
    };
    let map = settings.get("listener.security.protocol.map");
    let mut entries = list::split(map.unwrap_or("PLAINTEXT:PLAINTEXT")).into_iter();
    entries.any(|entry| entry.eq_ignore_ascii_case(&format!("{listener}:PLAINTEXT")))
}
