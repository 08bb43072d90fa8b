//! Settings in variables, as the container images of Kafka have them: Apache's, Confluent's, Bitnami's and wurstmeister's.

use super::own::CREATE_TOPICS;

/// What a variable means to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// A setting of that name.
    Setting(String),
    /// The id of a new cluster.
    ClusterId,
    /// Somebody wants something of an image that has no counterpart here.
    WithoutEffect,
    /// It is no affair of a node.
    Nothing,
}

/// Variables that carry the id of a new cluster.
const CLUSTER_ID: &[&str] = &["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// What people tell those images that is no setting of Kafka: of the JVM, of its log, of the image's own scripts.
const WITHOUT_EFFECT: &[&str] = &[
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CREATE_TOPICS_SEPARATOR",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_INITIAL_CONTROLLERS_FILE",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_OPTS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TRUSTSTORE_FILE",
    "KAFKA_TLS_TYPE",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
];

/// What the images set themselves.
const NOTHING: &[&str] = &[
    "KAFKA_BASE_DIR",
    "KAFKA_CONF_DIR",
    "KAFKA_HOME",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_VERSION",
    "KAFKA_VOLUME_DIR",
];

/// The users of Bitnami's image, which the broker reads itself.
const USERS: &[&str] = &[
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS",
];

/// The files of Apache's and Confluent's images, which the broker reads itself.
const SECRET_FILES: &[&str] = &[
    "KAFKA_SSL_KEYSTORE_CREDENTIALS",
    "KAFKA_SSL_KEYSTORE_FILENAME",
    "KAFKA_SSL_KEY_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
    "KAFKA_SSL_TRUSTSTORE_FILENAME",
];

/// What a variable with that value means.
pub(super) fn meaning(variable: &str, value: &str) -> Meaning {
    if CLUSTER_ID.contains(&variable) {
        return Meaning::ClusterId;
    }
    if WITHOUT_EFFECT.contains(&variable) {
        return Meaning::WithoutEffect;
    }
    let Some(name) = variable.strip_prefix("KAFKA_") else {
        return Meaning::Nothing;
    };
    if NOTHING.contains(&variable)
        || USERS.contains(&variable.strip_suffix("_FILE").unwrap_or(variable))
        || SECRET_FILES.contains(&variable)
        || name.starts_with("CONFLUENT_")
        || is_link(name, value)
    {
        return Meaning::Nothing;
    }
    if name == "CREATE_TOPICS" {
        return Meaning::Setting(CREATE_TOPICS.to_owned());
    }
    let name = name.strip_prefix("CFG_").unwrap_or(name);
    if name.is_empty() {
        return Meaning::Nothing;
    }
    // `KAFKA_LOG_DIRS` is `log.dirs`; `__` is `_` and `___` is `-`.
    let dotted = name.to_ascii_lowercase().replace('_', ".");
    Meaning::Setting(dotted.replace("...", "-").replace("..", "_"))
}

/// The setting that a variable stands for, if it stands for one.
#[must_use]
pub fn setting_of(variable: &str) -> Option<String> {
    match meaning(variable, "") {
        Meaning::Setting(name) => Some(name),
        Meaning::Nothing | Meaning::WithoutEffect | Meaning::ClusterId => None,
    }
}

/// Kubernetes tells every container where the service `kafka` is, in names that look like settings: `KAFKA_PORT` is
/// `tcp://10.0.0.7:9092` then.
fn is_link(name: &str, value: &str) -> bool {
    name.starts_with("SERVICE_")
        || (name.starts_with("PORT") && (name.contains("_TCP") || value.contains("://")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscores_become_dots_underscores_and_dashes() {
        for (variable, setting) in [
            ("KAFKA_LOG_DIRS", "log.dirs"),
            ("KAFKA_CFG_NODE_ID", "node.id"),
            ("KAFKA_A__B___C_D", "a_b-c.d"),
            (
                "KAFKA_LISTENER_NAME_CLIENT_SSL_KEY_PASSWORD",
                "listener.name.client.ssl.key.password",
            ),
            ("KAFKA_CREATE_TOPICS", "thalweg.create.topics"),
            ("KAFKA_PORT", "port"),
        ] {
            let found = meaning(variable, "9092");
            assert_eq!(found, Meaning::Setting(setting.to_owned()), "{variable}");
        }
    }

    #[test]
    fn what_is_no_setting_is_told_apart() {
        for (variable, value, expected) in [
            ("KAFKA_HEAP_OPTS", "-Xmx1g", Meaning::WithoutEffect),
            ("KAFKA_KRAFT_CLUSTER_ID", "x", Meaning::ClusterId),
            (
                "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE",
                "0",
                Meaning::Nothing,
            ),
            ("KAFKA_", "", Meaning::Nothing),
            ("PATH", "/bin", Meaning::Nothing),
            ("KAFKA_PORT", "tcp://192.0.2.7:9092", Meaning::Nothing),
            ("KAFKA_PORT_9092_TCP_ADDR", "192.0.2.7", Meaning::Nothing),
            ("KAFKA_SERVICE_HOST", "192.0.2.7", Meaning::Nothing),
        ] {
            assert_eq!(meaning(variable, value), expected, "{variable}");
        }
    }
}
