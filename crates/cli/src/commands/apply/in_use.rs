//! Removes from the state what the file does not list but is in use, so that it is not pruned.

use std::collections::BTreeSet;

use thalweg_credentials::jaas;

use super::file::{File, TOPIC_REFERENCES};
use super::state::{State, is_managed};
use crate::commands::topic::jobs;
use crate::failure::Failure;
use crate::session::Session;

/// Spares SQL's tables, and the topics that a job uses or that a config in the file names.
pub(super) async fn spare_topics(
    session: &mut Session,
    file: &File,
    state: &mut State,
) -> Result<(), Failure> {
    let entries = file.topics.iter().flatten().map(|it| &it.value);
    let listed = BTreeSet::from_iter(entries.clone().map(|it| &it.name));
    let mut others = Vec::from_iter(state.topics.keys().cloned());
    others.retain(|it| !listed.contains(it) && !is_managed(it));

    let mut uses = jobs::uses(&session.client, &others).await;
    let tables = session.client.table_entries(None).await?;
    for topic in others.iter().filter(|it| tables.contains_key(*it)) {
        uses.insert(("the SQL catalog".to_owned(), topic.clone()));
    }
    for entry in entries {
        let named = TOPIC_REFERENCES
            .iter()
            .filter_map(|key| entry.configs.get(*key));
        for topic in named.filter(|it| others.contains(it)) {
            uses.insert((format!("topic '{}'", entry.name), topic.clone()));
        }
    }
    for (dependent, topic) in uses {
        if state.topics.remove(&topic).is_some() {
            session.out.notice(format!(
                "topic '{topic}' is kept, because {dependent} uses it"
            ));
        }
    }
    Ok(())
}

/// Spares the user of this command, who may be the cluster's only administrator.
pub(super) fn spare_own_user(session: &mut Session, file: &File, state: &mut State) {
    if let Some(name) = own_user(&session.registry.properties)
        && file.users.iter().flatten().all(|it| it.value.name != name)
        && state.users.remove(&name)
    {
        session.out.notice(format!(
            "user '{name}' is kept, because this command logs in with it"
        ));
    }
}

fn own_user(properties: &[(String, String)]) -> Option<String> {
    let get = |key: &str| {
        let (_, value) = properties.iter().rfind(|(name, _)| name == key)?;
        Some(value.trim()).filter(|it| !it.is_empty())
    };
    get("sasl.username").map(str::to_owned).or_else(|| {
        let logins = jaas::logins(get("sasl.jaas.config")?).ok()?;
        logins.first()?.options.get("username").cloned()
    })
}
