//! `kafka-consumer-groups --reset-offsets`.

use thalweg_model::Timestamp;

use super::is_unknown_group;
use super::offsets::{parse_topics, partitions};
use crate::client::{Client, OffsetAt};
use crate::clock;
use crate::commands::group::offsets::{self, Committer, Offsets};
use crate::commands::group::state;
use crate::kafka_tools::exception::{JavaException, log_line};
use crate::kafka_tools::options::Options;
use crate::kafka_tools::tables::{line, width};
use crate::kafka_tools::tool::ToolContext;
use crate::time_text::{TimeSpec, parse_time};

/// The reset strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    Time(i64),
    Shift(i64),
}

pub(super) async fn run(context: &mut ToolContext) -> Result<(), JavaException> {
    let group = context.options.get("group").map(str::to_owned);
    let group = group.ok_or_else(|| {
        JavaException::illegal_argument(
            "Option [reset-offsets] takes one of these options: [all-groups], [group]",
        )
    })?;

    let client = &context.session.client;
    let state = match state::describe(client, &group)
        .await
        .map_err(JavaException::from)
    {
        Err(exception) if is_unknown_group(&exception) => None,
        state => Some(state?),
    };
    let active_state = state
        .filter(|state| !state.is_idle())
        .map(|state| state.state);

    let mut after = Offsets::new();
    let mut text = String::new();
    if let Some(state) = active_state {
        text.push_str(&format!(
            "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is \
             {state}.\n"
        ));
    } else {
        let target = target(&context.options)?;
        let before = offsets::fetch(client, &group, None).await?;
        let chosen = selected_partitions(context, &before).await?;
        for (topic, indexes) in chosen {
            let before = before.get(&topic);
            for partition in indexes {
                let current = before.and_then(|offsets| offsets.get(&partition)).copied();
                let found = new_offset(client, &topic, partition, target, current).await?;
                if let Some(warning) = found.warning {
                    match found.is_logged {
                        true => context.session.out.notice_lines(warning),
                        false => text.push_str(&format!("\nWarn: {warning}\n")),
                    }
                }
                let offsets = after.entry(topic.clone()).or_default();
                offsets.insert(partition, found.offset);
            }
        }

        if context.options.has("execute") {
            let coordinator = client.coordinator(&group).await?;
            let committer = Committer {
                group: &group,
                generation: -1,
                member_id: "",
            };
            offsets::commit(&*client.broker(coordinator).await?, committer, &after).await?;
        }
    }

    if context.options.has("export") {
        for (topic, partitions) in &after {
            for (partition, offset) in partitions {
                text.push_str(&format!("\"{group}\",\"{topic}\",{partition},{offset}\n"));
            }
        }
        return Ok(context.session.out.bytes(text.as_bytes())?);
    }
    let groups = width([group.as_str()].into_iter());
    let topics = width(after.keys().map(String::as_str));
    text.push('\n');
    let header = [
        ("GROUP", groups),
        ("TOPIC", topics),
        ("PARTITION", 10),
        ("NEW-OFFSET", 0),
    ];
    text.push_str(&line(&header));
    for (topic, partitions) in &after {
        for (partition, offset) in partitions {
            text.push_str(&line(&[
                (&group, groups),
                (topic, topics),
                (&partition.to_string(), 10),
                (&offset.to_string(), 0),
            ]));
        }
    }
    Ok(context.session.out.bytes(text.as_bytes())?)
}

/// The partitions named by `--topic`, or with `--all-topics` those that have a committed offset.
async fn selected_partitions(
    context: &ToolContext,
    before: &Offsets,
) -> Result<Vec<(String, Vec<i32>)>, JavaException> {
    if context.options.has("all-topics") {
        let all = before.iter();
        return Ok(all
            .map(|(topic, offsets)| (topic.clone(), offsets.keys().copied().collect()))
            .collect());
    }
    let mut chosen = Vec::new();
    for (topic, named) in parse_topics(context.options.all("topic"))? {
        let indexes = partitions(context, &topic, named).await?;
        chosen.push((topic, indexes));
    }
    if chosen.is_empty() {
        return Err(JavaException::illegal_argument(
            "One of the reset scopes should be defined: --all-topics, --topic.",
        ));
    }
    Ok(chosen)
}

fn target(options: &Options) -> Result<Target, JavaException> {
    const SCENARIOS: &[&str] = &[
        "to-earliest",
        "to-latest",
        "to-current",
        "to-offset",
        "to-datetime",
        "by-duration",
        "shift-by",
    ];
    let number = |name: &str| -> Result<i64, JavaException> {
        let number = options
            .number(name)
            .map_err(JavaException::illegal_argument)?;
        number.ok_or_else(|| {
            JavaException::illegal_argument(format!("Option {name} requires an argument"))
        })
    };
    let text = |name: &str| options.get(name).unwrap_or_default();
    match options.first_of(SCENARIOS) {
        Some("to-earliest") => Ok(Target::Earliest),
        Some("to-latest") => Ok(Target::Latest),
        Some("to-current") => Ok(Target::Current),
        Some("to-offset") => Ok(Target::Offset(number("to-offset")?)),
        Some("shift-by") => Ok(Target::Shift(number("shift-by")?)),
        Some("to-datetime") => {
            match parse_time(text("to-datetime")).map_err(JavaException::illegal_argument)? {
                TimeSpec::At(time) => Ok(Target::Time(time.0)),
                TimeSpec::Ago(_) => Err(JavaException::illegal_argument(
                    "--to-datetime takes 2026-11-22T10:30:00.000",
                )),
            }
        }
        Some(_) => Ok(Target::Time(
            clock::now().0
                - duration(text("by-duration")).ok_or_else(|| {
                    JavaException::illegal_argument(
                        "--by-duration takes a duration such as P7DT1H30M",
                    )
                })?,
        )),
        None => Err(JavaException::illegal_argument(format!(
            "A scenario is missing: one of --{}",
            SCENARIOS.join(", --")
        ))),
    }
}

/// `PnDTnHnMnS` in milliseconds.
fn duration(text: &str) -> Option<i64> {
    let duration = thalweg_text::duration::parse_iso(text)?;
    duration.as_millis().try_into().ok()
}

/// A partition's new offset, with an optional warning.
struct NewOffset {
    offset: i64,
    warning: Option<String>,
    /// Whether the warning goes to standard error instead of standard output.
    is_logged: bool,
}

async fn new_offset(
    client: &Client,
    topic: &str,
    partition: i32,
    target: Target,
    current: Option<i64>,
) -> Result<NewOffset, JavaException> {
    let at = async |at| {
        let found = client.list_offsets(topic, &[partition], at).await?;
        Ok::<_, JavaException>(found.get(&partition).copied().flatten())
    };
    let without_warning = |offset| NewOffset {
        offset,
        warning: None,
        is_logged: false,
    };

    let (first, end) = (
        at(OffsetAt::Earliest).await?.unwrap_or(0),
        at(OffsetAt::Latest).await?.unwrap_or(0),
    );
    let wanted = match target {
        Target::Earliest => return Ok(without_warning(first)),
        Target::Latest => return Ok(without_warning(end)),
        Target::Current => return Ok(without_warning(current.unwrap_or(end))),
        Target::Time(time) => {
            return Ok(match at(OffsetAt::Time(Timestamp(time))).await? {
                Some(offset) => without_warning(offset),
                None => NewOffset {
                    warning: Some(format!(
                        "Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
                    )),
                    ..without_warning(end)
                },
            });
        }
        Target::Offset(offset) => offset,
        Target::Shift(by) => current.unwrap_or(end).saturating_add(by),
    };

    let (offset, bound) = match wanted {
        wanted if wanted > end => (end, "higher than latest"),
        wanted if wanted < first => (first, "lower than earliest"),
        wanted => return Ok(without_warning(wanted)),
    };
    let text = format!(
        "New offset ({wanted}) is {bound} offset for topic partition {topic}-{partition}. Value will be set to {offset}"
    );
    Ok(NewOffset {
        offset,
        warning: Some(log_line(
            "WARN",
            &text,
            "org.apache.kafka.tools.OffsetsUtils",
        )),
        is_logged: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_iso_8601() {
        assert_eq!(duration("P7D"), Some(604_800_000));
        assert_eq!(duration("PT1H30M"), Some(5_400_000));
        assert_eq!(duration("p1dt1s"), Some(86_401_000));
        for invalid in ["7d", "P7", "PT5D", "P"] {
            assert_eq!(duration(invalid), None, "{invalid}");
        }
    }
}
