//! Turns Redpanda's security properties into Kafka's settings, and refuses those that have no
//! counterpart.

use std::collections::BTreeMap;

use super::properties::{Properties, Property};

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const MECHANISMS: &str = "KAFKA_SASL_ENABLED_MECHANISMS";
const PROTOCOLS: &str = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP";

/// Properties whose values Kafka's settings take unchanged.
const RENAMED: &[(&str, &str)] = &[
    (
        "kafka_connection_rate_limit",
        "max.connection.creation.rate",
    ),
    ("kafka_connections_max", "max.connections"),
    ("kafka_connections_max_per_ip", "max.connections.per.ip"),
    ("kafka_sasl_max_reauth_ms", "connections.max.reauth.ms"),
];

/// A property with one of these in its name is taken to restrict access, so that the properties of
/// later Redpanda releases are refused too.
const SECURITY_WORDS: &[&str] = &[
    "acl",
    "auth",
    "connection_rate_limit",
    "connections_max_overrides",
    "fips",
    "nodelete",
    "noproduce",
    "sasl",
    "ssl",
    "tls",
];

/// Prefixes of properties that restrict no access to this node. They configure outgoing
/// connections, or the details of a mechanism whose own switch is refused.
const UNRELATED: &[&str] = &[
    "audit_",
    "cloud_storage_",
    "iceberg_",
    "kafka_mtls_",
    "oidc_",
    "openssl_",
    "pandaproxy_client",
    "rpk",
    "sasl_kerberos_",
    "schema_registry_client",
    "tls_enable_renegotiation",
    "tls_min_version",
];

/// Returns the value of an environment variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// What the properties require of the node.
#[derive(Debug, Default)]
pub(super) struct Security {
    /// `enable_sasl`.
    enables_sasl: bool,
    /// Whether each named listener requires SASL, from its `authentication_method`.
    methods: BTreeMap<String, bool>,
    /// `kafka_enable_authorization`, which defaults to `enable_sasl`.
    authorizes: Option<bool>,
    super_users: Vec<String>,
    settings: Vec<(&'static str, String)>,
    /// The protocols that Kafka's variable gives the listeners.
    protocols: BTreeMap<String, String>,
}

impl Security {
    /// Fails with a line for each property that cannot be applied.
    pub(super) fn new(properties: &Properties, variable: Variables<'_>) -> Result<Self, String> {
        let mut security = Self::default();
        let map = variable(PROTOCOLS).unwrap_or_default().to_ascii_uppercase();
        for (name, protocol) in map.split(',').filter_map(|entry| entry.split_once(':')) {
            let [name, protocol] =
                [name, protocol].map(|text| text.trim().trim_matches(['"', '\'']).to_owned());
            security.protocols.insert(name, protocol);
        }

        let mut refusals = Vec::new();
        for property in &properties.all {
            if let Err(remedy) = security.apply(property, properties, variable) {
                let Property { path, origin, .. } = property;
                refusals.push(format!(
                    "{path} ({origin}) is not supported, and ignoring it would leave the broker open; {remedy}"
                ));
            }
        }

        // The flags replace these listeners, and would drop their protocols.
        let replaced = variable("KAFKA_LISTENERS").unwrap_or_default();
        let is_secured = |(name, _): &(String, String)| {
            let protocol = security.protocols.get(name).unwrap_or(name);
            protocol.contains("SSL") || protocol.contains("SASL")
        };
        if !replaced.is_empty() && super::listeners(&replaced).iter().any(is_secured) {
            refusals.push(format!(
                "redpanda start does not use the secured listeners of KAFKA_LISTENERS; remove the variable, name them in --kafka-addr, and give their protocols in {PROTOCOLS}"
            ));
        }

        if refusals.is_empty() {
            Ok(security)
        } else {
            Err(refusals.join("\n"))
        }
    }

    /// Fails with the remedy if the property restricts access and has no counterpart.
    fn apply(
        &mut self,
        property: &Property,
        properties: &Properties,
        variable: Variables<'_>,
    ) -> Result<(), String> {
        let (keys, is_on) = (property.keys(), property.is_on());
        let value = property.value.trim().to_ascii_lowercase();
        if let Some((_, key)) = RENAMED.iter().find(|(own, _)| keys == [*own]) {
            self.settings.push((key, value));
            return Ok(());
        }

        match (&keys[..], value.as_str()) {
            (["enable_sasl"], _) => self.enables_sasl = is_on,
            (["kafka_enable_authorization"], _) => self.authorizes = Some(is_on),
            (["superusers"], _) => self.super_users.push(format!("User:{}", property.value)),
            (["kafka_api", "authentication_method"], "sasl" | "none") => {
                let name = properties
                    .sibling(property, "name")
                    .unwrap_or(super::UNNAMED);
                *self.methods.entry(name.to_ascii_uppercase()).or_default() |= is_on;
            }
            _ if !is_on => {}
            (["audit_enabled"], _) => self.settings.push(("thalweg.audit.enable", "true".into())),
            (["admin_api_require_auth"], _)
            | (["pandaproxy" | "schema_registry", _, "authentication_method"], "http_basic") => {
                self.settings
                    .push(("thalweg.http.anonymous", "false".into()));
            }
            (["tls_min_version"], "v1.3") => self
                .settings
                .push(("ssl.enabled.protocols", "TLSv1.3".into())),
            (["sasl_mechanisms"], "scram") | (["http_authentication"], "basic") => {}
            (["sasl_mechanisms"], _) if variable(MECHANISMS).is_some() => {}
            (["sasl_mechanisms"], _) => {
                return Err(format!(
                    "keep only SCRAM, or set {MECHANISMS} and the settings of its mechanisms (docs/reference/security.md)"
                ));
            }
            ([first, ..], _) if UNRELATED.iter().any(|prefix| first.starts_with(prefix)) => {}
            ([.., section, "enabled"], _) if section.ends_with("_tls") => {
                return Err(format!(
                    "remove it, and set up TLS with {PROTOCOLS} or KAFKA_THALWEG_HTTP_LISTENERS, and KAFKA_SSL_KEYSTORE_LOCATION (docs/reference/security.md)"
                ));
            }
            // This also counts without `enabled`, whose remedy is to remove it.
            ([.., "require_client_auth"], _) if !properties.is_sibling_off(property, "enabled") => {
                return Err("remove it, and set KAFKA_SSL_TRUSTSTORE_LOCATION and, with the listener's name, KAFKA_LISTENER_NAME_<NAME>_SSL_CLIENT_AUTH=required (docs/reference/security.md)".to_owned());
            }
            ([.., section, _], _) if section.ends_with("_tls") => {}
            _ if SECURITY_WORDS
                .iter()
                .any(|word| property.path.contains(word)) =>
            {
                return Err("remove it, and set up the same with Kafka's variables or with ACLs (docs/reference/security.md)".to_owned());
            }
            _ => {}
        }
        Ok(())
    }

    fn uses_sasl(&self) -> bool {
        self.enables_sasl || self.methods.values().any(|requires_sasl| *requires_sasl)
    }

    /// The security protocol of a listener. The flags may name other listeners than the file does,
    /// so with SASL anywhere, a Kafka listener is open only if its method says so.
    pub(super) fn protocol(&self, listener: &str) -> String {
        let given = self
            .protocols
            .get(listener)
            .map_or("PLAINTEXT", |name| name);
        let method = self.methods.get(listener).copied();
        let requires_sasl = listener != super::RPC && method.unwrap_or_else(|| self.uses_sasl());
        if requires_sasl && !given.starts_with("SASL_") {
            format!("SASL_{given}")
        } else {
            given.to_owned()
        }
    }

    /// Fails if Kafka's variable secures a listener that does not exist, and leaves out one that does.
    pub(super) fn check_listeners(&self, names: &[&str]) -> Result<(), String> {
        // An entry such as SSL:SSL only repeats Kafka's default.
        let mut secured = self.protocols.iter();
        let secured = secured.find(|(name, protocol)| {
            *protocol != "PLAINTEXT" && name != protocol && !names.contains(&name.as_str())
        });
        let is_left_out = |name: &&str| !self.protocols.contains_key(*name);
        match secured {
            Some((name, _)) if names.iter().any(is_left_out) => Err(format!(
                "{PROTOCOLS} secures the listener {name}, which does not exist; use one of the names {}",
                names.join(", ")
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// The settings besides the protocols. Each gives way to a variable that has a value for it.
    pub(super) fn settings(&self, variable: Variables<'_>) -> Vec<(&'static str, String)> {
        let mut settings = self.settings.clone();
        if self.uses_sasl() {
            let scram = "SCRAM-SHA-256,SCRAM-SHA-512";
            settings.push(("sasl.enabled.mechanisms", scram.to_owned()));
        }
        if self.authorizes.unwrap_or(self.enables_sasl) {
            settings.push(("authorizer.class.name", AUTHORIZER.to_owned()));
        }
        if !self.super_users.is_empty() {
            settings.push(("super.users", self.super_users.join(";")));
        }
        settings.retain(|(key, _)| {
            variable(&format!(
                "KAFKA_{}",
                key.replace('.', "_").to_ascii_uppercase()
            ))
            .is_none()
        });
        settings
    }
}
