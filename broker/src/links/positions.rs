//! Decides at a promotion where each group continues that was used in both clusters.

use std::sync::Arc;

use thalweg_client::{Client, Offsets, TopicPartition};
use thalweg_link::blocker::{Blocker, Obstacle};
use thalweg_link::positions::{self, CHOICE_PREFIX, DESTINATION, Difference, SOURCE};
use thalweg_link::report::Reports;
use thalweg_link::settings::Patterns;
use thalweg_metadata::record::MirrorSet;
use thalweg_wire::messages::AlterLinkRequest;

/// Returns the high watermarks of these topics' partitions.
pub(super) fn ends(mirrors: &[Arc<MirrorSet>], reports: &Reports) -> Offsets {
    let mut ends = Offsets::new();
    for mirror in mirrors {
        for report in reports.of(mirror.topic) {
            ends.insert(
                TopicPartition::new(Arc::clone(&mirror.name), report.index),
                report.end,
            );
        }
    }
    ends
}

fn choice<'a>(request: &'a AlterLinkRequest, difference: &Difference) -> Option<&'a str> {
    let of = |name: &str| {
        let mut settings = request.settings.iter();
        let found = settings.find(|it| it.key.as_str().strip_prefix(CHOICE_PREFIX) == Some(name));
        found.map(|it| it.value.as_str())
    };
    let default = (!difference.needs_choice()).then_some(SOURCE);
    of(&difference.group).or_else(|| of("*")).or(default)
}

/// Returns why the request does not settle this group's position.
pub(super) fn blocker(request: &AlterLinkRequest, difference: &Difference) -> Option<Blocker> {
    let group = &difference.group;
    match choice(request, difference) {
        Some(SOURCE) if difference.has_members => Some(Obstacle::Other.because(format!(
            "group '{group}' has members here; stop them, so that it can get the source's offsets"
        ))),
        Some(SOURCE | DESTINATION) => None,
        _ => Some(Obstacle::TwoPositions.because(format!(
            "group '{group}' has two positions: {}; pass --source-offsets '{group}' or --keep-offsets '{group}'",
            difference.describe()
        ))),
    }
}

/// Carries out the choice for a group, and returns a notice of it.
pub(super) async fn settle(
    local: &Client,
    request: &AlterLinkRequest,
    difference: &Difference,
) -> Result<String, String> {
    let group = &difference.group;
    if choice(request, difference) != Some(SOURCE) || difference.has_members {
        return Ok(format!(
            "group '{group}' has joined or committed here, and keeps its offsets: {}",
            difference.describe()
        ));
    }
    let adopted = difference.adopt_source(local).await;
    adopted.map_err(|error| format!("group '{group}' cannot get the source's offsets: {error}"))?;
    Ok(format!(
        "group '{group}' was used here, and continues at the source's offsets"
    ))
}

/// Names the groups whose own offsets a forced promotion keeps without having read the source's.
pub(super) async fn uncompared(local: &Client, ends: &Offsets) -> Vec<String> {
    let used = positions::used_here(local, &Patterns::parse("*"), ends).await;
    let used = used.into_iter().flatten();
    used.filter(|(_, offsets)| positions::has_own_commit(offsets))
        .map(|(item, _)| {
            format!(
                "group '{}' keeps the offsets that it committed here; if that was a trial, reset them before its consumers start",
                item.group
            )
        })
        .collect()
}
