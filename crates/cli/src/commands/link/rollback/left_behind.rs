//! Finds what this cluster has, and a rollback does not bring to the source.

use std::collections::BTreeSet;

use thalweg_link::configs::is_view;
use thalweg_link::survey::{Survey, survey};
use thalweg_model::is_internal_topic;

use crate::client::{Client, ClientError, TopicPartition};
use crate::output::counted;

/// Returns a sentence for each such thing. `copied` are the topics of this rollback, and `mirrors`
/// those that are not promoted, and so have no records of their own.
pub(super) async fn find(
    source: &Client,
    local: &Client,
    copied: &BTreeSet<&str>,
    mirrors: &BTreeSet<&str>,
) -> Result<Vec<String>, ClientError> {
    let here = survey(local, |name| {
        !is_internal_topic(name) && !mirrors.contains(name)
    })
    .await?;
    let there = survey(source, |name| here.catalog.topics.contains_key(name)).await?;

    let mut found = Vec::new();
    for name in here.catalog.topics.keys() {
        if copied.contains(&**name) {
            found.extend(configs(name, &here, &there));
        } else {
            found.push(topic(name, &here, &there));
        }
    }
    let groups = here.groups.iter().flatten();
    let shares = groups.filter(|it| it.r#type.eq_ignore_ascii_case("share"));
    found.extend(shares.map(|it| format!("the state of share group '{}' stays behind", it.group)));

    let acls = |of: &Survey| {
        of.acls
            .clone()
            .map(|it| Vec::from_iter(it.unwrap_or_default()))
    };
    found.extend(only_here("ACLs", &acls(&here), &acls(&there), |acl| {
        acl.principal.to_string()
    }));
    found.extend(only_here(
        "quotas",
        &quotas(&here),
        &quotas(&there),
        |quota| quota.0.clone(),
    ));
    found.extend(only_here(
        "SCRAM credentials",
        &here.scram_users,
        &there.scram_users,
        String::clone,
    ));
    Ok(found)
}

fn topic(name: &str, here: &Survey, there: &Survey) -> String {
    if matches!(here.configs.get(name), Some(Ok(configs)) if is_view(configs)) {
        return format!("view '{name}' stays behind");
    }
    let [starts, _, ends] = &here.bounds;
    let sizes = here.catalog.topics[name].leaders.keys().map(|&index| {
        let partition = TopicPartition::new(name, index);
        Some(ends.get(&partition)? - starts.get(&partition)?)
    });
    let size = sizes.sum::<Option<i64>>();
    let size = size.map_or_else(|| "its records".to_owned(), |it| counted(it, "offset"));
    if there.catalog.topics.contains_key(name) {
        format!("topic '{name}' stays behind: it is not part of this rollback")
    } else {
        format!("topic '{name}' stays behind with {size}: the source has no such topic")
    }
}

fn configs(name: &str, here: &Survey, there: &Survey) -> Option<String> {
    let (Some(Ok(here)), Some(Ok(there))) = (here.configs.get(name), there.configs.get(name))
    else {
        return Some(format!(
            "the configs of topic '{name}' cannot be compared, and any changes stay behind"
        ));
    };
    let changed = here.iter().filter(|(key, config)| {
        !config.is_default && there.get(*key).is_none_or(|it| it.value != config.value)
    });
    let changed = Vec::from_iter(changed.map(|(key, config)| format!("{key}={}", config.value)));
    (!changed.is_empty()).then(|| {
        format!(
            "configs of topic '{name}' stay behind: {}",
            changed.join(", ")
        )
    })
}

/// Returns each quota's entity and setting, in a form that does not depend on a broker's order.
fn quotas(of: &Survey) -> Result<Vec<(String, String)>, String> {
    let mut all = Vec::new();
    for quota in of.quotas.clone()? {
        let parts = quota
            .entity
            .iter()
            .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("(default)")));
        let entity = Vec::from_iter(BTreeSet::from_iter(parts)).join(" with ");
        all.extend(
            quota
                .changes
                .iter()
                .map(|it| (entity.clone(), format!("{it:?}"))),
        );
    }
    Ok(all)
}

/// Names the owners of the items that the source lacks.
fn only_here<T: PartialEq>(
    kind: &str,
    here: &Result<Vec<T>, String>,
    there: &Result<Vec<T>, String>,
    owner: impl Fn(&T) -> String,
) -> Option<String> {
    match (here, there) {
        (Ok(here), _) if here.is_empty() => None,
        (Ok(here), Ok(there)) => {
            let owners: BTreeSet<_> = here
                .iter()
                .filter(|it| !there.contains(it))
                .map(owner)
                .collect();
            let owners = Vec::from_iter(owners).join(", ");
            (!owners.is_empty()).then(|| format!("{kind} of {owners} stay behind"))
        }
        (Err(reason), _) | (_, Err(reason)) => Some(format!(
            "{kind} cannot be compared, and any new ones stay behind: {reason}"
        )),
    }
}
