//! `kafka-consumer-groups`.

mod describe;
mod offsets;
mod reset;

use std::collections::BTreeSet;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::{DeleteGroupsRequest, ListGroupsRequest};

use crate::kafka_tools::options::{Known, flag, perhaps, value};
use crate::kafka_tools::tables::line;
use crate::kafka_tools::thrown::Thrown;
use crate::kafka_tools::tool::Work;

pub(super) const OPTIONS: &[Known] = &[
    value("zookeeper"),
    value("group"),
    value("topic"),
    flag("all-topics"),
    flag("all-groups"),
    flag("list"),
    flag("describe"),
    flag("delete"),
    flag("delete-offsets"),
    flag("reset-offsets"),
    flag("members"),
    flag("offsets"),
    flag("verbose"),
    perhaps("state"),
    perhaps("type"),
    value("timeout"),
    flag("dry-run"),
    flag("execute"),
    flag("export"),
    flag("to-earliest"),
    flag("to-latest"),
    flag("to-current"),
    value("to-offset"),
    value("to-datetime"),
    value("by-duration"),
    value("shift-by"),
    value("from-file"),
    flag("validate-regex"),
];

const ACTIONS: &[&str] = &[
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
];

/// Runs the tool.
pub(super) async fn run(work: &mut Work) -> Result<u8, Thrown> {
    let given = ACTIONS.iter().filter(|action| work.options.has(action));
    let given: Vec<&str> = given.copied().collect();
    let done = match given[..] {
        ["list"] => list(work).await,
        ["describe"] => describe::run(work).await,
        ["delete"] => delete(work).await,
        ["reset-offsets"] => reset::run(work).await,
        ["delete-offsets"] => offsets::delete(work).await,
        _ => {
            let text = "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, \
                        --delete-offsets, --validate-regex";
            work.session.out.notice_lines(text);
            return Ok(1);
        }
    };
    if let Err(thrown) = done {
        let text = format!(
            "\nError: Executing consumer group command failed due to {}\n",
            thrown.message
        );
        work.session.out.bytes(text.as_bytes())?;
        work.session.out.flush()?;
        work.session.out.notice_lines(thrown);
    }
    // Kafka's tool says what failed and ends well.
    Ok(0)
}

/// Groups with their states, as the coordinators name them.
async fn all(work: &Work, states: &[String]) -> Result<Vec<(String, String)>, Thrown> {
    let client = &work.session.client;
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let mut groups = BTreeSet::new();
    for broker in brokers {
        let request = ListGroupsRequest {
            states_filter: states.iter().map(Into::into).collect(),
            ..ListGroupsRequest::default()
        };
        let answer = client.broker(broker.node_id).await?.send(&request).await?;
        Thrown::of(answer.error_code, None)?;
        let found = answer.groups.into_iter();
        // Others than consumers have groups, too, as Kafka Connect.
        let found = found.filter(|group| matches!(&*group.protocol_type, "consumer" | ""));
        groups.extend(found.map(|group| (group.group_id.into(), group.group_state.into())));
    }
    Ok(groups.into_iter().collect())
}

async fn list(work: &mut Work) -> Result<(), Thrown> {
    let filter = work.options.get("state").unwrap_or_default();
    let states: Vec<String> = filter
        .split(',')
        .map(str::trim)
        .filter(|state| !state.is_empty())
        .map(state)
        .collect();
    let groups = all(work, &states).await?;
    let text = if work.options.has("state") {
        let width = groups.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let width = width.max(15) + 10;
        let mut text = line(&[("GROUP", width), ("STATE", 20)]);
        text.extend(
            groups
                .iter()
                .map(|(name, state)| line(&[(name, width), (state, 20)])),
        );
        text
    } else {
        groups.iter().map(|(name, _)| line(&[(name, 0)])).collect()
    };
    Ok(work.session.out.bytes(text.as_bytes())?)
}

/// `stable` is `Stable`, `preparingrebalance` is `PreparingRebalance`.
fn state(text: &str) -> String {
    const STATES: &[&str] = &[
        "PreparingRebalance",
        "CompletingRebalance",
        "Stable",
        "Dead",
        "Empty",
        "Assigning",
        "Reconciling",
    ];
    let known = STATES.iter().find(|state| state.eq_ignore_ascii_case(text));
    known.map_or(text, |known| known).to_owned()
}

/// The groups that were named, or all.
async fn named(work: &Work) -> Result<Vec<String>, Thrown> {
    if work.options.has("all-groups") {
        let groups = all(work, &[]).await?.into_iter();
        return Ok(groups.map(|(name, _)| name).collect());
    }
    match work.options.all("group") {
        [] => Err(Thrown::argument(
            "Option takes one of these options: [group], [all-groups]",
        )),
        groups => Ok(groups.to_vec()),
    }
}

async fn delete(work: &mut Work) -> Result<(), Thrown> {
    let groups = named(work).await?;
    let client = &work.session.client;
    let (mut deleted, mut failed) = (Vec::new(), String::new());
    for group in groups {
        let request = DeleteGroupsRequest {
            groups_names: vec![group.as_str().into()],
        };
        let coordinator = client.coordinator(&group).await?;
        let answer = client.broker(coordinator).await?.send(&request).await?;
        let code = answer.results.first().map_or(0, |result| result.error_code);
        match Thrown::of(code, None) {
            Ok(()) => deleted.push(format!("'{group}'")),
            Err(thrown) => failed.push_str(&format!(
                "* Group '{group}' could not be deleted due to: {thrown}\n"
            )),
        }
    }
    let deleted = deleted.join(", ");
    let text = match (deleted.is_empty(), failed.is_empty()) {
        (_, true) => format!("Deletion of requested consumer groups ({deleted}) was successful.\n"),
        (true, false) => format!("\nError: Deletion of some consumer groups failed:\n{failed}"),
        (false, false) => format!(
            "\nError: Deletion of some consumer groups failed:\n{failed}\nThese consumer groups were deleted \
             successfully: {deleted}\n"
        ),
    };
    Ok(work.session.out.bytes(text.as_bytes())?)
}

/// Whether an error says that there is no such group.
fn is_unknown_group(thrown: &Thrown) -> bool {
    thrown.code == Some(ErrorCode::GroupIdNotFound)
}
