//! Groups that are at one position at the source and at another here.
//!
//! A consumer that was only tried on the mirror looks like an application that has moved early. The
//! wrong guess skips or repeats records, so the user chooses.

use std::collections::BTreeSet;

use thalweg_client::groups::list::{Listed, listed};
use thalweg_client::{Client, ClientError, Offsets, TopicPartition};

use crate::groups::{self, COPIED_EPOCH, GroupOffsets, coordinator_of, fetch, is_active};
use crate::settings::Patterns;

/// Precedes the name of a group, or `*`, in a setting of a promotion.
pub const CHOICE_PREFIX: &str = "offsets.of.";
/// The value of such a setting that chooses the source's offsets.
pub const SOURCE: &str = "source";
/// The value that chooses this cluster's offsets.
pub const DESTINATION: &str = "destination";

/// A message names this many of a group's partitions.
const PARTITIONS_SHOWN_MAX: usize = 3;

/// The offsets of a group that differ between the clusters.
#[derive(Debug)]
pub struct Difference {
    /// The group's name.
    pub group: String,
    /// Whether it has members here.
    pub has_members: bool,
    source: GroupOffsets,
    local: GroupOffsets,
}

/// Returns the groups that have joined or committed here, with their offsets for these partitions.
pub async fn used_here(
    local: &Client,
    groups: &Patterns,
    ends: &Offsets,
) -> Result<Vec<(Listed, GroupOffsets)>, ClientError> {
    let mut used = Vec::new();
    for item in listed(local, &[]).await? {
        if !groups.matches(&item.group) || item.r#type.eq_ignore_ascii_case("share") {
            continue;
        }
        let coordinator = local.broker(item.coordinator).await?;
        let offsets = fetch(&coordinator, &item.group, false, |it| ends.contains_key(it)).await?;
        if !item.protocol_type.is_empty() || has_own_commit(&offsets) {
            used.push((item, offsets));
        }
    }
    Ok(used)
}

/// Whether a client has committed one of these offsets, and not the link.
#[must_use]
pub fn has_own_commit(offsets: &GroupOffsets) -> bool {
    offsets.values().any(|item| item.epoch != COPIED_EPOCH)
}

/// Compares the groups that exist in both clusters. `ends` has the partitions, with their high
/// watermarks here.
pub async fn differences(
    source: &Client,
    local: &Client,
    groups: &Patterns,
    ends: &Offsets,
) -> Result<Vec<Difference>, ClientError> {
    let (mut used, mut found) = (used_here(local, groups, ends).await?, Vec::new());
    if !used.is_empty() {
        let known = listed(source, &[]).await?;
        let known: BTreeSet<_> = known.iter().map(|item| &item.group).collect();
        used.retain(|(item, _)| known.contains(&item.group));
    }
    for (item, mut here) in used {
        let coordinator = coordinator_of(source, &item.group).await?;
        let mut there = fetch(&coordinator, &item.group, true, |it| ends.contains_key(it)).await?;
        // Offset 0 skips nothing, so it does not contradict a source that has no offset.
        here.retain(|partition, it| it.offset > 0 || there.contains_key(partition));
        there.retain(|partition, committed| {
            committed.offset = committed.offset.min(ends[partition]);
            let is_equal = here.get(partition).map(|it| it.offset) == Some(committed.offset);
            if is_equal {
                here.remove(partition);
            }
            !is_equal
        });
        if !there.is_empty() || !here.is_empty() {
            found.push(Difference {
                has_members: is_active(&item.state),
                group: item.group,
                source: there,
                local: here,
            });
        }
    }
    Ok(found)
}

impl Difference {
    /// Whether the position here is a consumer's own. Otherwise it is an outdated copy.
    #[must_use]
    pub fn needs_choice(&self) -> bool {
        self.has_members || has_own_commit(&self.local)
    }

    /// Describes both positions.
    #[must_use]
    pub fn describe(&self) -> String {
        let partitions: BTreeSet<_> = self.source.keys().chain(self.local.keys()).collect();
        let show = |partition: &&TopicPartition| {
            let [here, there] =
                [&self.local, &self.source].map(|side| match side.get(*partition) {
                    Some(committed) => format!("offset {}", committed.offset),
                    None => "no offset".to_owned(),
                });
            format!("{partition} has {here} here and {there} at the source")
        };
        let mut parts: Vec<_> = partitions
            .iter()
            .take(PARTITIONS_SHOWN_MAX)
            .map(show)
            .collect();
        if partitions.len() > parts.len() {
            parts.push(format!("{} partitions differ", partitions.len()));
        }

        let leads = self
            .local
            .iter()
            .filter_map(|(partition, here)| Some(here.offset - self.source.get(partition)?.offset));
        for (sign, word) in [(1_i64, "ahead"), (-1, "behind")] {
            let each = leads.clone().map(|lead| (sign * lead).max(0));
            let total = each.fold(0, i64::saturating_add);
            parts.extend((total > 0).then(|| format!("this cluster is {word} by {total}")));
        }
        parts.join("; ")
    }

    /// Gives the group the source's offsets. It must have no members here.
    pub async fn adopt_source(&self, local: &Client) -> Result<(), ClientError> {
        if !self.source.is_empty() {
            let coordinator = coordinator_of(local, &self.group).await?;
            groups::commit(&coordinator, &self.group, &self.source, COPIED_EPOCH).await?;
        }
        let mut surplus = self.local.clone();
        surplus.retain(|partition, _| !self.source.contains_key(partition));
        if !surplus.is_empty() {
            groups::delete(local, &self.group, &surplus).await?;
        }
        Ok(())
    }
}
