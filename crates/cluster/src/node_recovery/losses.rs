//! Describes what giving up nodes can lose, before an operator confirms it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataImage;
use thalweg_model::BrokerId;

use super::stored_partitions;

/// How many of a partition's replicas remain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remainder {
    Majority,
    OneOfTwo,
    Minority,
    Nothing,
}

impl Remainder {
    fn of(remaining: usize, replicas: usize) -> Self {
        match (remaining, replicas) {
            (0, _) => Self::Nothing,
            (1, 2) => Self::OneOfTwo,
            _ if 2 * remaining > replicas => Self::Majority,
            _ => Self::Minority,
        }
    }

    fn consequence(self) -> &'static str {
        match self {
            Self::Majority => {
                "keep a majority of their replicas, and lose no acknowledged record unless a remaining node was restored from an old copy"
            }
            Self::OneOfTwo => {
                "keep one of two replicas, which continues if it was in sync, and otherwise needs an unclean election"
            }
            Self::Minority => {
                "keep a minority of their replicas, and need an unclean election, which may lose their last records"
            }
            Self::Nothing => "keep no replica, so all their records are lost",
        }
    }
}

/// One sentence for each consequence of giving up `nodes`. `gone` has those, and the nodes that are
/// lost already. A sentence names at most `names_max` partitions, and only those of visible topics.
pub fn possible_losses(
    (image, voters): (&MetadataImage, &BTreeSet<BrokerId>),
    nodes: &BTreeSet<BrokerId>,
    gone: &BTreeSet<BrokerId>,
    is_visible: impl Fn(&str) -> bool,
    names_max: usize,
) -> Vec<String> {
    let mut groups = BTreeMap::<Remainder, (usize, Vec<String>)>::new();
    for (id, partition) in stored_partitions(image) {
        let replicas = partition.settled_replicas();
        if replicas.iter().all(|it| !nodes.contains(&it.broker)) {
            continue;
        }
        let remaining = replicas
            .iter()
            .filter(|replica| !gone.contains(&replica.broker) && !image.is_lost(replica));
        let remainder = Remainder::of(remaining.count(), replicas.len());
        let (count, names) = groups.entry(remainder).or_default();
        *count += 1;
        if names.len() < names_max
            && let Some(topic) = image.topic_by_id(id.topic)
            && is_visible(&topic.name)
        {
            names.push(format!("{}-{}", topic.name, id.partition));
        }
    }

    let mut losses = Vec::new();
    if 2 * voters.difference(gone).count() <= voters.len() {
        losses.push(
            "the metadata quorum loses its majority, and restarts from the newest remaining log: the latest changes to topics, settings, ACLs and users may be lost. Make sure that the nodes are stopped and not just cut off, or there will be two clusters".to_owned(),
        );
    }
    for (remainder, (count, mut names)) in groups {
        if count > names.len() {
            names.push(format!("{} not listed", count - names.len()));
        }
        let (consequence, names) = (remainder.consequence(), names.join(", "));
        losses.push(format!("{count} partitions {consequence}: {names}"));
    }
    losses
}
