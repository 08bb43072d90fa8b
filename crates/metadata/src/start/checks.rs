//! Settings against each other, and settings that must not be ignored.

use super::listeners::{peer_listener, role};
use super::problem::Problem;
use super::settings::{Origin, Settings};
use crate::config::{Unmet, unmet};
use crate::record::Role;

/// Everything that is wrong with settings that are fine alone.
#[must_use]
pub fn across(settings: &Settings) -> Vec<Problem> {
    let mut problems = Vec::new();
    identity(settings, &mut problems);
    roles(settings, &mut problems);
    times(settings, &mut problems);
    groups(settings, &mut problems);
    problems
}

fn complain(
    settings: &Settings,
    problems: &mut Vec<Problem>,
    key: &str,
    (why, remedy): (String, &str),
) {
    let origin = settings.origin(key).unwrap_or(&Origin::Default);
    problems.push(Problem::new(key, origin, why, remedy));
}

fn identity(settings: &Settings, problems: &mut Vec<Problem>) {
    let (node, broker) = (settings.given("node.id"), settings.given("broker.id"));
    if let (Some(node), Some(broker)) = (node, broker)
        && node.trim() != broker.trim()
        && broker.trim() != "-1"
    {
        let why =
            format!("You must set `node.id` to the same value as `broker.id`, which is {broker}");
        complain(
            settings,
            problems,
            "node.id",
            (why, "remove one of the two"),
        );
    }
}

/// A controller-only node serves no clients.
fn roles(settings: &Settings, problems: &mut Vec<Problem>) {
    if role(settings) == Role::Controller && peer_listener(settings).is_none() {
        let why = "a controller-only node needs a controller listener".to_owned();
        let remedy = "set controller.listener.names=CONTROLLER and listeners=CONTROLLER://:9093";
        complain(settings, problems, "process.roles", (why, remedy));
    }
}

fn times(settings: &Settings, problems: &mut Vec<Problem>) {
    for Unmet { key, why, remedy } in unmet(|key| settings.sound(key)) {
        complain(settings, problems, key, (why, remedy));
    }
    let key = "log.cleaner.min.compaction.lag.ms";
    let lag_max = settings.sound_integer("log.cleaner.max.compaction.lag.ms");
    if let Some((lag_min, lag_max)) = settings.sound_integer(key).zip(lag_max)
        && lag_min > lag_max
    {
        let why = format!(
            "it is {lag_min}, more than log.cleaner.max.compaction.lag.ms, which is {lag_max}"
        );
        complain(
            settings,
            problems,
            key,
            (why, "lower the minimum or raise the maximum"),
        );
    }
}

/// Values of groups lie between the bounds for them, and a session outlasts a heartbeat.
fn groups(settings: &Settings, problems: &mut Vec<Problem>) {
    for kind in ["consumer", "share", "streams"] {
        for what in ["heartbeat.interval.ms", "session.timeout.ms"] {
            let key = format!("group.{kind}.{what}");
            let (min, max) = (
                format!("group.{kind}.min.{what}"),
                format!("group.{kind}.max.{what}"),
            );
            let (Some(value), Some(least), Some(most)) = (
                settings.sound_integer(&key),
                settings.sound_integer(&min),
                settings.sound_integer(&max),
            ) else {
                continue;
            };
            let why = if most < least {
                format!("{max} must be greater than or equal to {min}")
            } else if value < least {
                format!("{key} must be greater than or equal to {min}")
            } else if value > most {
                format!("{key} must be less than or equal to {max}")
            } else {
                continue;
            };
            complain(settings, problems, &key, (why, "change one of the two"));
        }
        let session = format!("group.{kind}.session.timeout.ms");
        let heartbeat = format!("group.{kind}.heartbeat.interval.ms");
        let (beat, ends) = (
            settings.sound_integer(&heartbeat),
            settings.sound_integer(&session),
        );
        if beat.zip(ends).is_some_and(|(beat, ends)| beat >= ends) {
            let why = format!("{heartbeat} must be less than {session}");
            complain(
                settings,
                problems,
                &heartbeat,
                (why, "change one of the two"),
            );
        }
    }
    let (least, most) = (
        "group.min.session.timeout.ms",
        "group.max.session.timeout.ms",
    );
    let bounds = settings
        .sound_integer(least)
        .zip(settings.sound_integer(most));
    if bounds.is_some_and(|(least, most)| least > most) {
        let why = format!("{most} must be greater than or equal to {least}");
        complain(settings, problems, most, (why, "change one of the two"));
    }
}
