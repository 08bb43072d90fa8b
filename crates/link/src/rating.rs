//! Rates the results of a [`Survey`]: whether each resource works on Thalweg, and whether a link
//! migrates it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use thalweg_client::TopicPartition;

use crate::configs::{follow, is_view};
use crate::settings::Selection;
use crate::survey::{SourceTopic, Survey};

/// A first copy of a compacted topic should have at least this long.
const TOMBSTONE_LIFE_MS_MIN: i64 = 60 * 60 * 1000;

/// How well a resource migrates, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Rating {
    /// It migrates unchanged.
    Works,
    /// It needs attention.
    Differs,
    /// It could not be read.
    Unknown,
    /// It cannot be migrated.
    Blocks,
}

impl Rating {
    /// Its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Works => "works",
            Self::Differs => "differs",
            Self::Unknown => "unknown",
            Self::Blocks => "blocks",
        }
    }
}

/// The rating of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// `topic`, `group`, `acls`, `quotas` or `users`.
    pub kind: &'static str,
    /// Its name, or `*` for all of the kind.
    pub name: String,
    /// Its rating.
    pub rating: Rating,
    /// Sizes, causes and remedies.
    pub notes: Vec<String>,
}

impl Finding {
    fn new(kind: &'static str, name: &str, rating: Rating, note: impl Into<String>) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            rating,
            notes: vec![note.into()],
        }
    }

    fn add(&mut self, rating: Rating, note: impl Into<String>) {
        self.rating = self.rating.max(rating);
        self.notes.push(note.into());
    }
}

/// The cluster that is to take over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// Its topics.
    pub topics: BTreeSet<Arc<str>>,
    /// Its brokers.
    pub brokers: usize,
    /// Whether it enforces ACLs.
    pub has_authorizer: bool,
}

/// Rates a cluster, with or without a destination.
#[must_use]
pub fn rate(
    survey: &Survey,
    selection: &Selection,
    destination: Option<&Destination>,
) -> Vec<Finding> {
    let topics = survey.catalog.topics.iter();
    let mut findings: Vec<_> = topics
        .map(|(name, topic)| rate_topic(survey, name, topic, destination))
        .collect();

    let named = selection.topics.literals();
    for name in named.filter(|name| !survey.catalog.topics.contains_key(*name)) {
        let reason =
            "the source has no such topic, it is internal, or the principal lacks DESCRIBE on it";
        findings.push(Finding::new("topic", name, Rating::Blocks, reason));
    }
    let names = survey.catalog.topics.keys().map(|name| &**name);
    for reason in selection.topics.unmatched("topic", &names) {
        findings.push(Finding::new("topic", "*", Rating::Differs, reason));
    }

    match &survey.groups {
        Ok(groups) => {
            let names = groups.iter().map(|item| item.group.as_str());
            for reason in selection.groups.unmatched("group", &names) {
                findings.push(Finding::new("group", "*", Rating::Differs, reason));
            }
            for group in groups
                .iter()
                .filter(|item| selection.groups.matches(&item.group))
            {
                let (rating, note) = if group.r#type.eq_ignore_ascii_case("share") {
                    (
                        Rating::Differs,
                        "the state of a share group is not copied".to_owned(),
                    )
                } else {
                    (
                        Rating::Works,
                        format!("committed offsets are copied; the group is {}", group.state),
                    )
                };
                findings.push(Finding::new("group", &group.group, rating, note));
            }
        }
        Err(reason) => findings.push(Finding::new("group", "*", Rating::Unknown, reason)),
    }

    findings.extend(rate_security(survey, selection, destination));
    findings
}

fn rate_topic(
    survey: &Survey,
    name: &Arc<str>,
    topic: &SourceTopic,
    destination: Option<&Destination>,
) -> Finding {
    let [starts, stable, ends] = &survey.bounds;
    let partitions = topic
        .leaders
        .keys()
        .map(|&index| TopicPartition::new(Arc::clone(name), index));
    let offsets = partitions
        .clone()
        .map(|item| Some(ends.get(&item)? - starts.get(&item)?))
        .sum::<Option<i64>>();

    let mut finding = Finding::new(
        "topic",
        name,
        Rating::Works,
        format!("{} partitions", topic.leaders.len()),
    );
    match offsets {
        Some(offsets) => finding.add(Rating::Works, format!("{offsets} offsets")),
        None => finding.add(Rating::Unknown, "a partition has no reachable leader"),
    }
    if partitions.clone().any(|item| {
        stable
            .get(&item)
            .is_some_and(|stable| Some(stable) < ends.get(&item))
    }) {
        finding.add(
            Rating::Works,
            "has open transactions, which must end before the cutover",
        );
    }
    if survey.unreadable.contains(name) {
        finding.add(Rating::Blocks, "the principal lacks READ on it");
    }

    match survey.configs.get(name) {
        Some(Ok(configs)) if is_view(configs) => {
            finding.add(Rating::Differs, "a view is not copied; create it again");
        }
        Some(Ok(configs)) => {
            for note in follow(name, topic, configs).1 {
                finding.add(Rating::Differs, note);
            }
            let value = |key| configs.get(key).map_or("", |config| config.value.as_str());
            let life_ms = value("delete.retention.ms").parse().unwrap_or(i64::MAX);
            if value("cleanup.policy").contains("compact") && life_ms < TOMBSTONE_LIFE_MS_MIN {
                let note = format!(
                    "the mirror fails if it lags more than delete.retention.ms={life_ms}; raise that first"
                );
                finding.add(Rating::Differs, note);
            }
        }
        Some(Err(reason)) => finding.add(
            Rating::Blocks,
            format!("its retention cannot be read: {reason}"),
        ),
        None => finding.add(Rating::Unknown, "the source did not describe its configs"),
    }

    if let Some(Destination {
        topics, brokers, ..
    }) = destination
    {
        if topics.contains(name) {
            finding.add(
                Rating::Blocks,
                "the destination already has a topic of that name",
            );
        }
        if usize::try_from(topic.replicas).is_ok_and(|replicas| replicas > *brokers) {
            finding.add(
                Rating::Differs,
                format!("gets {brokers} replicas instead of {}", topic.replicas),
            );
        }
    }

    finding
}

fn rate_security(
    survey: &Survey,
    selection: &Selection,
    destination: Option<&Destination>,
) -> Vec<Finding> {
    let acls = match &survey.acls {
        _ if !selection.copies_acls => None,
        Ok(None) => None,
        Ok(Some(acls)) if destination.is_some_and(|item| !item.has_authorizer) => {
            let note = format!(
                "{} ACLs are not copied: the destination has no authorizer, so a link needs --copy-acls false",
                acls.len()
            );
            Some((Rating::Differs, note))
        }
        Ok(Some(acls)) => Some((
            Rating::Works,
            format!("{} ACLs are copied; super.users is not", acls.len()),
        )),
        Err(reason) => Some((Rating::Unknown, reason.clone())),
    };

    let quotas = match &survey.quotas {
        _ if !selection.copies_quotas => None,
        Ok(quotas) => (!quotas.is_empty()).then(|| {
            (
                Rating::Works,
                format!("the quotas of {} entities are copied", quotas.len()),
            )
        }),
        Err(reason) => Some((Rating::Unknown, reason.clone())),
    };

    let users = match &survey.scram_users {
        Ok(users) => (!users.is_empty()).then(|| {
            (
                Rating::Differs,
                format!(
                    "SCRAM passwords cannot be read; set them again for {}",
                    users.join(", ")
                ),
            )
        }),
        Err(reason) => Some((Rating::Unknown, reason.clone())),
    };

    let all = [("acls", acls), ("quotas", quotas), ("users", users)].into_iter();
    all.filter_map(|(kind, found)| {
        found.map(|(rating, note)| Finding::new(kind, "*", rating, note))
    })
    .collect()
}
