//! Reads local group offsets, translates them, and commits them at the source.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use thalweg_link::groups::{self, GroupOffsets};

use super::{Route, refusal};
use crate::client::groups::list::listed;
use crate::client::{Client, ClientError, Retry, TopicPartition};
use crate::failure::Failure;

/// The locally committed offsets of all groups for the wanted partitions.
pub(super) async fn of_groups(
    local: &Client,
    is_wanted: impl Fn(&TopicPartition) -> bool,
) -> Result<BTreeMap<String, GroupOffsets>, Failure> {
    let mut all = BTreeMap::new();
    for group in listed(local, &[])
        .await?
        .into_iter()
        .filter(|listing| !listing.r#type.eq_ignore_ascii_case("share"))
    {
        let coordinator = local.broker(group.coordinator).await?;
        let offsets = groups::fetch(&coordinator, &group.group, true, &is_wanted).await?;
        if offsets.is_empty() {
            continue;
        }
        if groups::is_active(&group.state) {
            return Err(refusal()
                .why(format!(
                    "group '{}' has members on this cluster",
                    group.group
                ))
                .fix("stop its consumers"));
        }
        all.insert(group.group, offsets);
    }
    Ok(all)
}

/// One partition's committed offsets that are not yet translated, in descending order.
pub(super) struct Translation<'a>(Vec<&'a mut i64>);

impl<'a> Translation<'a> {
    /// Up to the promotion, both clusters have the same offsets.
    pub(super) fn new(groups: &'a mut BTreeMap<String, GroupOffsets>, route: &Route) -> Self {
        let mut pending: Vec<_> = groups
            .values_mut()
            .filter_map(|group| Some(&mut group.get_mut(&route.partition)?.offset))
            .filter(|offset| **offset > route.promoted)
            .collect();
        pending.sort_unstable_by(|a, b| b.cmp(a));
        Self(pending)
    }

    pub(super) fn has_any_before(&self, local: i64) -> bool {
        self.0.last().is_some_and(|offset| **offset < local)
    }

    /// Replaces every pending offset up to `local` with `source`.
    pub(super) fn translate_up_to(&mut self, local: i64, source: i64) {
        while let Some(offset) = self.0.pop_if(|offset| **offset <= local) {
            *offset = source;
        }
    }
}

/// Commits at the source those offsets that are ahead of its committed offsets. Returns a warning
/// for each that is behind. `copied_earlier` has the source's offsets that earlier runs wrote, where
/// a translation can be too low.
pub(super) async fn advance(
    source: &Client,
    all: BTreeMap<String, GroupOffsets>,
    copied_earlier: &BTreeMap<&TopicPartition, RangeInclusive<i64>>,
) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    for (group, mut offsets) in all {
        let coordinator = source.broker(source.coordinator(&group).await?).await?;
        let known = groups::fetch(&coordinator, &group, true, |partition| {
            offsets.contains_key(partition)
        })
        .await?;
        offsets.retain(|partition, committed| {
            let (here, there) = (committed.offset, known.get(partition).map(|it| it.offset));
            let inexact = &copied_earlier[partition];
            let is_ahead =
                |there: &i64| *there > here && !(inexact.contains(&here) && inexact.contains(there));
            warnings.extend(there.filter(is_ahead).map(|there| {
                format!(
                    "group '{group}' keeps offset {there} of {partition} at the source, although it has only reached {here} here; \
                     reset it there if it must read the records between"
                )
            }));
            there < Some(here)
        });
        if !offsets.is_empty() {
            commit(source, &group, &offsets).await.map_err(|error| {
                Failure::new(format!(
                    "cannot commit the offsets of group '{group}' at the source"
                ))
                .why(error.to_string())
            })?;
        }
    }
    Ok(warnings)
}

/// Commits with metadata, and waits for a coordinator that is loading or moving.
pub(super) async fn commit(
    client: &Client,
    group: &str,
    offsets: &GroupOffsets,
) -> Result<(), ClientError> {
    let mut retry = Retry::within(client.timeout());
    loop {
        let attempt = async {
            let coordinator = client.broker(client.coordinator(group).await?).await?;
            groups::commit(&coordinator, group, offsets, -1).await
        };
        match attempt.await {
            Ok(()) => return Ok(()),
            Err(error) => retry.after(error).await?,
        }
    }
}
