//! Translates the legacy setting names of earlier Kafka versions, and derives settings that others
//! imply.

use super::settings::{Origin, Settings};

const DEFAULT_PORT: &str = "9092";

impl Settings {
    /// Translates legacy names and fills in derived settings.
    pub(super) fn normalize(&mut self) {
        // With -1, Kafka lets ZooKeeper choose the id.
        if self.given("broker.id").is_some_and(|id| id.trim() == "-1") {
            self.take("broker.id");
            if self.given("node.id").is_none() {
                self.set("node.id", "1", Origin::Default);
            }
        }
        for (new, old) in [("node.id", "broker.id"), ("log.dirs", "log.dir")] {
            if self.given(new).is_none() {
                self.copy(old, new, str::to_owned);
            }
        }
        self.convert_legacy_listener();
        self.convert_legacy_advertised();
        self.derive_listeners();
        self.derive_controller_listener();
    }

    /// Brokers that were set up for ZooKeeper need only `controller.quorum.voters`: each listens on
    /// the port of its own entry.
    fn derive_controller_listener(&mut self) {
        const NAMES: &str = "controller.listener.names";
        const VOTERS: &str = "controller.quorum.voters";
        if self.given("zookeeper.connect").is_none() || self.given(NAMES).is_some() {
            return;
        }

        let own = format!("{}@", self.get("node.id").unwrap_or_default().trim());
        let voters = self.list(VOTERS);
        let own = voters.iter().find_map(|voter| voter.strip_prefix(&own));
        let Some((host, port)) = own.and_then(|address| address.rsplit_once(':')) else {
            return;
        };

        let origin = self.origin(VOTERS).cloned().unwrap_or(Origin::Default);
        let listeners = self.get("listeners").unwrap_or_default();
        let listeners = format!("{listeners},CONTROLLER://{host}:{port}");
        self.set("listeners", &listeners, origin.clone());
        self.set(NAMES, "CONTROLLER", origin);
        let map = "listener.security.protocol.map";
        if self
            .given(map)
            .is_some_and(|map| !map.contains("CONTROLLER:"))
        {
            self.copy(map, map, |map| format!("{map},CONTROLLER:PLAINTEXT"));
        }
    }

    /// `host.name` and `port` of Kafka before 3.0.
    fn convert_legacy_listener(&mut self) {
        let (host, port) = (self.take("host.name"), self.take("port"));
        if self.given("listeners").is_some() {
            return;
        }
        if let Some((_, origin)) = port.clone().or_else(|| host.clone()) {
            let text = endpoint(host.as_ref(), port.as_ref());
            self.set("listeners", &text, origin);
        }
    }

    /// `advertised.host.name` and `advertised.port` of Kafka before 3.0.
    fn convert_legacy_advertised(&mut self) {
        let (host, port) = (
            self.take("advertised.host.name"),
            self.take("advertised.port"),
        );
        let Some((_, origin)) = host.clone().or_else(|| port.clone()) else {
            return;
        };
        if self.given("advertised.listeners").is_some() {
            return;
        }

        if self.given("listeners").is_none() {
            self.set("listeners", &endpoint(None, None), origin.clone());
        }
        let bound = self
            .given("listeners")
            .and_then(|all| all.rsplit(':').next());
        let bound = (bound.unwrap_or(DEFAULT_PORT).to_owned(), Origin::Default);
        let text = endpoint(host.as_ref(), port.as_ref().or(Some(&bound)));
        self.set("advertised.listeners", &text, origin);
    }

    /// Like the common Kafka images, derives missing `listeners` from an `advertised.listeners`
    /// variable. Settings from a file keep Kafka's own meaning, because the advertised port may be
    /// forwarded to another.
    fn derive_listeners(&mut self) {
        let by_variable = matches!(
            self.origin("advertised.listeners"),
            Some(Origin::Environment(_))
        );
        if by_variable && self.given("listeners").is_none() && !is_auto(self) {
            self.copy("advertised.listeners", "listeners", |advertised| {
                let listeners = advertised.split(',').map(with_wildcard_host);
                listeners.collect::<Vec<_>>().join(",")
            });
        }
    }

    fn copy(&mut self, from: &str, to: &str, change: impl Fn(&str) -> String) {
        let Some(value) = self.given(from).map(change) else {
            return;
        };
        let origin = self.origin(from).cloned().unwrap_or(Origin::Default);
        self.set(to, &value, origin);
    }
}

/// Whether `advertised.listeners` is `auto`.
pub(super) fn is_auto(settings: &Settings) -> bool {
    let advertised = settings.given("advertised.listeners");
    advertised.is_some_and(|advertised| advertised.trim().eq_ignore_ascii_case("auto"))
}

fn endpoint(host: Option<&(String, Origin)>, port: Option<&(String, Origin)>) -> String {
    let text = |part: Option<&(String, Origin)>, default: &str| {
        part.map_or_else(|| default.to_owned(), |(text, _)| text.trim().to_owned())
    };
    format!(
        "PLAINTEXT://{}:{}",
        text(host, ""),
        text(port, DEFAULT_PORT)
    )
}

/// The same listener on every address of the machine.
fn with_wildcard_host(listener: &str) -> String {
    let parts = listener.trim().split_once("://");
    let address = parts.and_then(|(name, address)| Some((name, address.rsplit_once(':')?.1)));
    match address {
        Some((name, port)) => format!("{name}://0.0.0.0:{port}"),
        None => listener.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalized(variables: &[(&str, &str)]) -> Settings {
        let mut settings = Settings::with_defaults();
        let variables = variables.iter();
        settings.add_environment(variables.map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
        settings.normalize();
        settings
    }

    #[test]
    fn listeners_are_derived_from_advertised_listeners() {
        for (advertised, bound) in [
            ("PLAINTEXT://kafka:33292", Some("PLAINTEXT://0.0.0.0:33292")),
            (
                "A://broker:1, B://[::1]:2",
                Some("A://0.0.0.0:1,B://0.0.0.0:2"),
            ),
            ("auto", None),
        ] {
            let settings = normalized(&[("KAFKA_ADVERTISED_LISTENERS", advertised)]);
            assert_eq!(settings.given("listeners"), bound, "{advertised}");
        }

        let both = normalized(&[
            ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://h:19092"),
            ("KAFKA_LISTENERS", "PLAINTEXT://:9092"),
        ]);
        assert_eq!(both.given("listeners"), Some("PLAINTEXT://:9092"));
        // A port may be forwarded to the one that Kafka listens on.
        let mut file = Settings::with_defaults();
        let text = "advertised.listeners=PLAINTEXT://h:19092";
        file.add_file("f".as_ref(), text.as_bytes()).unwrap();
        file.normalize();
        assert_eq!(file.given("listeners"), None);
    }

    #[test]
    fn a_broker_id_of_minus_one_is_no_id() {
        let automatic = ("KAFKA_BROKER_ID", "-1");
        let settings = normalized(&[automatic]);
        assert_eq!(settings.given("node.id"), Some("1"));
        assert_eq!(settings.origin("node.id"), Some(&Origin::Default));
        let both = normalized(&[automatic, ("KAFKA_NODE_ID", "3")]);
        assert_eq!(
            (both.given("node.id"), both.given("broker.id")),
            (Some("3"), None)
        );
    }

    #[test]
    fn legacy_host_and_port_become_listeners() {
        let all = normalized(&[
            ("KAFKA_ADVERTISED_HOST_NAME", "192.0.2.7"),
            ("KAFKA_ADVERTISED_PORT", "33092"),
            ("KAFKA_PORT", "9093"),
        ]);
        assert_eq!(all.given("listeners"), Some("PLAINTEXT://:9093"));
        assert_eq!(
            all.given("advertised.listeners"),
            Some("PLAINTEXT://192.0.2.7:33092")
        );
        assert_eq!(all.given("port"), None, "the legacy key is removed");
        let host = normalized(&[("KAFKA_ADVERTISED_HOST_NAME", "h")]);
        assert_eq!(
            host.given("advertised.listeners"),
            Some("PLAINTEXT://h:9092")
        );
    }
}
