//! Finds out whether a change of configs would expose or delete records, so that it is confirmed first.

use std::collections::BTreeSet;

use thalweg_client::transforms::CHAIN_CONFIGS;
use thalweg_metadata::transforms::parse_transforms;
use thalweg_model::Timestamp;
use thalweg_wire::messages::DescribeLogDirsRequest;

use super::checks::existing_topic;
use super::quantity;
use super::settings::{self, Kind, Setting};
use crate::client::{Client, OffsetAt};
use crate::failure::Failure;

/// A sentence for each of these changes that does harm. A value of `None` resets a config.
pub(super) async fn of_changes(
    client: &Client,
    kind: Kind,
    name: &str,
    changes: &[(String, Option<String>)],
) -> Result<Vec<String>, Failure> {
    let (level, known) = match (kind, name) {
        (Kind::Topic, _) => ("topic", settings::read(client, kind, name, &[]).await?),
        (Kind::Broker, "") => {
            let first = settings::first_broker(client).await?.to_string();
            ("cluster", settings::read(client, kind, &first, &[]).await?)
        }
        (Kind::Broker, _) => ("broker", settings::read(client, kind, name, &[]).await?),
        (Kind::BrokerLogger | Kind::Group, _) => return Ok(Vec::new()),
    };
    let old_and_new = |key: &str| {
        let setting = known.iter().find(|it| it.name() == key);
        let old = setting.and_then(|it| it.effective(None));
        let new = match changes.iter().rfind(|(changed, _)| changed == key) {
            Some((_, Some(value))) => {
                quantity::in_unit_of(key, value).or_else(|| Some(value.clone()))
            }
            Some((_, None)) => setting.and_then(|it| it.effective(Some(level))),
            None => old.clone(),
        };
        [old, new].map(|it| it.unwrap_or_else(|| unset_value(key, &known)))
    };
    let [_, policy] = old_and_new("cleanup.policy");
    let is_local = old_and_new("remote.storage.enable")[0] != "true";
    let mut found = Vec::new();
    for (key, _) in changes {
        let [old, new] = old_and_new(key);
        if CHAIN_CONFIGS.contains(&key.as_str()) && drops_step(&old, &new) {
            found.push(format!(
                "Readers of '{name}' may then get what {key} has hidden or filtered: {old}."
            ));
        }
        let Some(age_ms) = endangered_age_ms(key, &old, &new) else {
            continue;
        };
        if kind != Kind::Topic {
            found.push(format!(
                "{key} can then delete records of all topics that do not set their own."
            ));
            continue;
        }
        let is_harmless = !applies_under(key, &policy)
            || (key == "retention.bytes"
                && is_local
                && fits(client, name, &new).await.unwrap_or(false));
        if !is_harmless && has_records(client, name, age_ms).await.unwrap_or(true) {
            found.push(format!("{key} can then delete records that '{name}' has."));
        }
    }
    Ok(found)
}

/// What applies if nothing sets a config. As in Kafka, the retention time does not name its default.
fn unset_value(key: &str, known: &[Setting]) -> String {
    const WEEK_MS: i64 = 7 * 24 * 3_600_000;
    if !matches!(key, "retention.ms" | "log.retention.ms") {
        return String::new();
    }
    let in_ms = |name: &str, unit_ms: i64| {
        let value = known.iter().find(|it| it.name() == name)?.value()?;
        Some(value.parse::<i64>().ok()?.saturating_mul(unit_ms))
    };
    let of_file = in_ms("log.retention.minutes", 60_000);
    let of_file = of_file.or_else(|| in_ms("log.retention.hours", 3_600_000));
    of_file.unwrap_or(WEEK_MS).to_string()
}

/// Whether the new chain does not begin with the old one's steps. Any step but `dedup` may hide
/// something, and a step before it can change what it sees.
fn drops_step(old: &str, new: &str) -> bool {
    let [old, new] = [old, new].map(|text| {
        let mut steps = parse_transforms(text).unwrap_or_default();
        steps.retain(|it| it.uses != "dedup");
        steps
    });
    !new.starts_with(&old)
}

/// The age from which the new value deletes records that the old one keeps, if there are such.
fn endangered_age_ms(key: &str, old: &str, new: &str) -> Option<i64> {
    // A negative limit is none.
    let limit = |text: &str| text.trim().parse::<i64>().ok().filter(|it| *it >= 0);
    let lowered = || limit(new).filter(|new| limit(old).is_none_or(|old| *new < old));
    match key
        .trim_start_matches("log.")
        .trim_start_matches("cleaner.")
    {
        "retention.ms" | "min.compaction.lag.ms" | "delete.retention.ms" => lowered(),
        "retention.bytes" => lowered().map(|_| 0),
        "cleanup.policy" => {
            let is_added = |policy: &&str| new.contains(policy) && !old.contains(policy);
            ["compact", "delete"].iter().any(is_added).then_some(0)
        }
        _ => None,
    }
}

/// Whether a topic's config has an effect under this `cleanup.policy`.
fn applies_under(key: &str, policy: &str) -> bool {
    match key {
        "retention.ms" | "retention.bytes" => policy.trim() != "compact",
        "min.compaction.lag.ms" | "delete.retention.ms" => policy.contains("compact"),
        _ => true,
    }
}

/// Whether the leader of each partition reports a size within this limit.
async fn fits(client: &Client, topic: &str, limit: &str) -> Result<bool, Failure> {
    let limit = limit.trim().parse::<i64>().unwrap_or(0);
    let partitions = &existing_topic(client, topic).await?.partitions;
    let mut fitting = BTreeSet::new();
    for leader in BTreeSet::from_iter(partitions.iter().filter_map(|it| it.leader)) {
        let connection = client.broker(leader).await?;
        let response = connection
            .send(&DescribeLogDirsRequest { topics: None })
            .await?;
        let topics = response.results.into_iter().flat_map(|it| it.topics);
        let replicas = topics
            .filter(|it| *it.name == *topic)
            .flat_map(|it| it.partitions);
        let small = replicas.filter(|it| !it.is_future_key && it.partition_size <= limit);
        fitting.extend(small.map(|it| (Some(leader), it.partition_index)));
    }
    Ok(partitions
        .iter()
        .all(|it| fitting.contains(&(it.leader, it.index))))
}

/// Whether a partition begins with a record of at least this age.
async fn has_records(client: &Client, topic: &str, age_ms: i64) -> Result<bool, Failure> {
    let count = existing_topic(client, topic).await?.partitions.len();
    let partitions = Vec::from_iter((0..).take(count));
    let bounds = client.bounds(topic, &partitions).await?;
    if age_ms == 0 {
        return Ok(bounds.values().any(|it| it.start < it.end));
    }
    let since = OffsetAt::Time(Timestamp(
        crate::clock::now().0.saturating_sub(age_ms).max(0),
    ));
    let kept = client.list_offsets(topic, &partitions, since).await?;
    let first_kept = |partition| kept.get(partition).copied().flatten();
    let mut all = bounds.iter();
    Ok(all.any(|(partition, it)| it.start < first_kept(partition).unwrap_or(it.end)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_that_are_appended_or_drop_duplicates_are_harmless() {
        let mask = "mask-json(field: a)";
        for (old, new, expected) in [
            ("", mask, false),
            (mask, "mask-json(field:a)", false),
            (mask, "dedup(count: 1) | mask-json(field: a) | m", false),
            ("dedup(count: 1)", "", false),
            (mask, "", true),
            (mask, "mask-json(field: a, keep-last: 4)", true),
            (mask, "m | mask-json(field: a)", true),
        ] {
            assert_eq!(drops_step(old, new), expected, "{old} -> {new}");
        }
    }
}
