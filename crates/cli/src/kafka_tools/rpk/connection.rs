//! rpk's connection flags and variables.

use clap::Parser;

use crate::args::Cli;
use crate::connect::{BOOTSTRAP_VARIABLE, ConnectArgs, DEFAULT_BOOTSTRAP};
use crate::failure::Failure;

/// Each key of `-X`, with its legacy flag and legacy variable. Its current variable is `RPK_` plus
/// the key in upper case.
const KEYS: &[(&str, &str, &str)] = &[
    ("brokers", "--brokers", "REDPANDA_BROKERS"),
    ("admin.hosts", "--api-urls", "REDPANDA_API_ADMIN_ADDRS"),
    ("registry.hosts", "", ""),
    ("user", "--user", "REDPANDA_SASL_USERNAME"),
    ("pass", "--password", "REDPANDA_SASL_PASSWORD"),
    (
        "sasl.mechanism",
        "--sasl-mechanism",
        "REDPANDA_SASL_MECHANISM",
    ),
    ("tls.enabled", "", ""),
    ("tls.ca", "--tls-truststore", "REDPANDA_TLS_TRUSTSTORE"),
    ("tls.cert", "--tls-cert", "REDPANDA_TLS_CERT"),
    ("tls.key", "--tls-key", "REDPANDA_TLS_KEY"),
];

/// The values of [`KEYS`]; later ones override earlier ones.
pub(super) struct Connection {
    settings: Vec<(String, String)>,
    /// The image's own address, which any rpk flag or variable overrides.
    fallback: Option<String>,
}

impl Connection {
    pub(super) fn names_registry(&self) -> bool {
        self.get("registry.hosts").is_some()
    }

    /// Takes the connection flags out of a command line, and returns the other words.
    pub(super) fn split(
        words: &[String],
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<(Self, Vec<String>), Failure> {
        let mut settings = Vec::new();
        for (key, _, legacy) in KEYS {
            let name = format!("RPK_{}", key.to_ascii_uppercase().replace('.', "_"));
            let legacy = || (!legacy.is_empty()).then(|| variable(legacy)).flatten();
            settings.extend(
                variable(&name)
                    .or_else(legacy)
                    .map(|it| ((*key).to_owned(), it)),
            );
        }

        // In `user create` and `user update`, `--password` is that user's password.
        let sets_user = words
            .windows(2)
            .any(|pair| pair[0] == "user" && matches!(&*pair[1], "create" | "update"));

        let (mut words, mut rest) = (words.iter(), Vec::new());
        while let Some(word) = words.next() {
            let (name, inline) = match word.strip_prefix("-X") {
                Some(pair) => (
                    "-X",
                    Some(pair.trim_start_matches('=')).filter(|it| !it.is_empty()),
                ),
                None => word
                    .split_once('=')
                    .map_or((word.as_str(), None), |(name, it)| (name, Some(it))),
            };
            let mut value = || {
                let value = inline.or_else(|| words.next().map(String::as_str));
                value.ok_or_else(|| Failure::new(format!("the flag {name} needs a value")))
            };
            let legacy = KEYS
                .iter()
                .find(|(_, flag, _)| !flag.is_empty() && *flag == name);
            let (key, value) = match (name, legacy) {
                ("-v" | "--verbose", _) => continue,
                ("-X", _) => value()?
                    .split_once('=')
                    .ok_or_else(|| Failure::new("-X takes KEY=VALUE"))?,
                ("--tls-enabled", _) => ("tls.enabled", inline.unwrap_or("true")),
                (_, Some((key, _, _))) if !(sets_user && *key == "pass") => (*key, value()?),
                _ => {
                    rest.push(word.clone());
                    continue;
                }
            };
            settings.push((key.to_owned(), value.to_owned()));
        }
        let fallback = variable(BOOTSTRAP_VARIABLE);
        Ok((Self { settings, fallback }, rest))
    }

    fn get(&self, key: &str) -> Option<&str> {
        crate::properties::last(&self.settings, key)
    }

    /// There is no separate admin API, so its hosts stand for brokers on the default port.
    fn brokers(&self) -> String {
        let admin_host = || {
            let first = self.get("admin.hosts")?.split(',').next()?;
            let address = first.rsplit("://").next()?;
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            (!matches!(host, "localhost" | "127.0.0.1")).then(|| host.to_owned())
        };
        let named = self.get("brokers").map(str::to_owned).or_else(admin_host);
        named
            .or_else(|| self.fallback.clone())
            .unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned())
    }

    fn properties(&self) -> Vec<String> {
        let mut properties = Vec::new();
        for (key, property) in [
            ("user", "sasl.username"),
            ("pass", "sasl.password"),
            ("tls.ca", "ssl.ca.location"),
            ("tls.cert", "ssl.certificate.location"),
            ("tls.key", "ssl.key.location"),
        ] {
            properties.extend(self.get(key).map(|value| format!("{property}={value}")));
        }

        let has_tls = self.get("tls.enabled") == Some("true") || self.get("tls.ca").is_some();
        let transport = if has_tls { "SSL" } else { "PLAINTEXT" };
        if self.get("user").is_some() {
            let mechanism = self.get("sasl.mechanism").unwrap_or("SCRAM-SHA-256");
            properties.push(format!("sasl.mechanism={}", mechanism.to_ascii_uppercase()));
            properties.push(format!("security.protocol=SASL_{transport}"));
        } else if has_tls {
            properties.push("security.protocol=SSL".to_owned());
        }

        if let Some(hosts) = self.get("registry.hosts") {
            let url = |host: &str| match host.contains("://") {
                true => host.to_owned(),
                false => format!("http://{host}"),
            };
            let urls: Vec<String> = hosts.split(',').map(url).collect();
            properties.push(format!("schema.registry.url={}", urls.join(",")));
            // As in rpk, one user serves both the brokers and the registry.
            properties.push("basic.auth.credentials.source=SASL_INHERIT".to_owned());
        }
        properties
    }

    /// Converts the settings to this program's connection options.
    pub(super) fn args(&self) -> Result<ConnectArgs, Failure> {
        let properties = self.properties().into_iter().map(|it| format!("-X{it}"));
        let words = [
            "thalweg".to_owned(),
            format!("--bootstrap={}", self.brokers()),
        ];
        let cli = Cli::try_parse_from(words.into_iter().chain(properties));
        Ok(cli
            .map_err(|error| Failure::new(error.to_string()))?
            .connect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str, variables: &[(&str, &str)]) -> (Connection, String) {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let variable = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
        let (connection, rest) = Connection::split(&words, variable).unwrap();
        (connection, rest.join(" "))
    }

    #[test]
    fn flags_override_variables_which_override_the_image_address() {
        let all = [
            ("THALWEG_BOOTSTRAP", "own:1"),
            ("REDPANDA_BROKERS", "older:1"),
            ("RPK_BROKERS", "rpk:1"),
        ];
        let brokers = |line, count: usize| split(line, &all[..count]).0.brokers();
        assert_eq!(brokers("topic list", 0), DEFAULT_BOOTSTRAP);
        assert_eq!(brokers("topic list", 1), "own:1");
        assert_eq!(brokers("topic list", 2), "older:1");
        assert_eq!(brokers("topic list", 3), "rpk:1");
        assert_eq!(brokers("-X brokers=x:1 topic list", 3), "x:1");
        assert_eq!(brokers("topic list --brokers=b:1", 3), "b:1");
        assert_eq!(brokers("cluster health --api-urls node:9644", 1), "node");
    }

    #[test]
    fn credentials_become_client_properties() {
        let (connection, rest) = split(
            "acl user create a --password new -Xuser=u",
            &[("RPK_PASS", "p")],
        );
        assert_eq!(rest, "acl user create a --password new");
        assert_eq!(
            connection.properties().join(" "),
            "sasl.username=u sasl.password=p sasl.mechanism=SCRAM-SHA-256 security.protocol=SASL_PLAINTEXT"
        );
    }
}
