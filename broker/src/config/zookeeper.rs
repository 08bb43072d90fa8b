//! Detects brokers configured to find each other through ZooKeeper, which here would each form a
//! separate cluster.

use std::path::Path;

use thalweg_metadata::start::{Problem, Settings};

const CONNECT: &str = "zookeeper.connect";
const QUORUM: [&str; 2] = [
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];
const REPLICATION_FACTORS: [&str; 3] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
];
const REMEDY: &str = "to form one cluster, give each broker its own broker.id and the same controller.quorum.voters \
    (KAFKA_CONTROLLER_QUORUM_VOTERS), such as 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093, with a port that is otherwise unused";

/// A warning for a broker that has ZooKeeper settings and no quorum.
///
/// # Errors
/// The broker is new, and a replication factor or its id shows that it is one of several.
pub(super) fn check(settings: &Settings) -> Result<Option<String>, Problem> {
    let has_quorum = QUORUM.iter().any(|key| !settings.list(key).is_empty());
    if has_quorum || settings.list(CONNECT).is_empty() {
        return Ok(None);
    }

    let reason = "ZooKeeper is not used, so this broker forms a cluster of its own";
    let directories = settings.list("log.dirs");
    let is_new = !directories
        .iter()
        .any(|directory| Path::new(directory).join("meta.properties").exists());
    let replicated = REPLICATION_FACTORS
        .iter()
        .find(|key| settings.given(key).is_some() && settings.integer(key) > 1);

    let id = settings.valid_integer("node.id").unwrap_or_default();
    match replicated {
        Some(key) if is_new => {
            let reason = format!("{reason}, but {key} needs several brokers");
            Err(settings.problem(CONNECT, reason, REMEDY))
        }
        None if is_new && id > 1 => {
            let reason = format!("{reason}, but broker.id={id} suggests that it is one of several");
            let remedy = format!(
                "if it is the only broker, add controller.quorum.voters={id}@localhost:9093; {REMEDY}"
            );
            Err(settings.problem(CONNECT, reason, &remedy))
        }
        Some(_) | None => Ok(Some(settings.problem(CONNECT, reason, REMEDY).to_string())),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata::start::Origin;

    use super::*;

    #[test]
    fn a_new_second_broker_is_refused_until_it_has_the_line_that_the_message_names() {
        let directory = tempfile::tempdir().unwrap();
        let check_with = |lines: &[&str]| {
            let mut settings = Settings::with_defaults();
            settings.set(CONNECT, "zookeeper:2181", Origin::Default);
            settings.set(
                "log.dirs",
                directory.path().to_str().unwrap(),
                Origin::Default,
            );
            for (key, value) in lines.iter().filter_map(|line| line.split_once('=')) {
                settings.set(key, value, Origin::Default);
            }
            assert!(settings.check_values().is_empty());
            check(&settings).map_err(|problem| problem.to_string())
        };
        for id in ["broker.id=-1", "broker.id=0", "broker.id=1"] {
            assert!(check_with(&[id]).is_ok(), "{id}");
        }
        let error = check_with(&["broker.id=2"]).unwrap_err();
        let (_, rest) = error.split_once("add ").unwrap();
        let (line, _) = rest.split_once(';').unwrap();
        assert_eq!(check_with(&["broker.id=2", line]), Ok(None));

        std::fs::write(directory.path().join("meta.properties"), "").unwrap();
        assert!(check_with(&["broker.id=2"]).is_ok());
    }
}
