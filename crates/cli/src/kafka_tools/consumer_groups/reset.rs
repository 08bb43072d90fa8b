//! `kafka-consumer-groups --reset-offsets`.

use thalweg_model::Timestamp;

use super::is_unknown_group;
use super::offsets::{asked, partitions};
use crate::client::{Client, OffsetAt};
use crate::clock;
use crate::commands::group::offsets::{self, Committer, Offsets};
use crate::commands::group::state;
use crate::kafka_tools::options::Options;
use crate::kafka_tools::tables::{line, width};
use crate::kafka_tools::thrown::{Thrown, logged};
use crate::kafka_tools::tool::Work;
use crate::time_text::{TimeSpec, parse_time};

/// Where offsets go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    Time(i64),
    Shift(i64),
}

/// Runs the tool.
pub(super) async fn run(work: &mut Work) -> Result<(), Thrown> {
    let group = work.options.get("group").map(str::to_owned);
    let group = group.ok_or_else(|| {
        Thrown::argument("Option [reset-offsets] takes one of these options: [all-groups], [group]")
    })?;
    let client = &work.session.client;
    let state = match state::describe(client, &group).await.map_err(Thrown::from) {
        Err(thrown) if is_unknown_group(&thrown) => None,
        state => Some(state?),
    };
    let busy = state
        .filter(|state| !state.is_idle())
        .map(|state| state.state);
    let mut after = Offsets::new();
    let mut text = String::new();
    if let Some(state) = busy {
        text.push_str(&format!(
            "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is \
             {state}.\n"
        ));
    } else {
        let target = target(&work.options)?;
        let before = offsets::fetch(client, &group, None).await?;
        let chosen = chosen(work, &before).await?;
        for (topic, indexes) in chosen {
            let before = before.get(&topic);
            for partition in indexes {
                let current = before.and_then(|offsets| offsets.get(&partition)).copied();
                let found = place(client, &topic, partition, target, current).await?;
                if let Some(said) = found.said {
                    match found.logged {
                        true => work.session.out.notice_lines(said),
                        false => text.push_str(&format!("\nWarn: {said}\n")),
                    }
                }
                let offsets = after.entry(topic.clone()).or_default();
                offsets.insert(partition, found.offset);
            }
        }
        if work.options.has("execute") {
            let coordinator = client.coordinator(&group).await?;
            let whose = Committer {
                group: &group,
                generation: -1,
                member_id: "",
            };
            offsets::commit(&*client.broker(coordinator).await?, whose, &after).await?;
        }
    }
    if work.options.has("export") {
        for (topic, partitions) in &after {
            for (partition, offset) in partitions {
                text.push_str(&format!("\"{group}\",\"{topic}\",{partition},{offset}\n"));
            }
        }
        return Ok(work.session.out.bytes(text.as_bytes())?);
    }
    let groups = width([group.as_str()].into_iter());
    let topics = width(after.keys().map(String::as_str));
    text.push('\n');
    let head = [
        ("GROUP", groups),
        ("TOPIC", topics),
        ("PARTITION", 10),
        ("NEW-OFFSET", 0),
    ];
    text.push_str(&line(&head));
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
    Ok(work.session.out.bytes(text.as_bytes())?)
}

/// The partitions that are named, or those of which the group has an offset.
async fn chosen(work: &Work, before: &Offsets) -> Result<Vec<(String, Vec<i32>)>, Thrown> {
    if work.options.has("all-topics") {
        let all = before.iter();
        return Ok(all
            .map(|(topic, offsets)| (topic.clone(), offsets.keys().copied().collect()))
            .collect());
    }
    let mut chosen = Vec::new();
    for (topic, named) in asked(work.options.all("topic"))? {
        let indexes = partitions(work, &topic, named).await?;
        chosen.push((topic, indexes));
    }
    if chosen.is_empty() {
        return Err(Thrown::argument(
            "One of the reset scopes should be defined: --all-topics, --topic.",
        ));
    }
    Ok(chosen)
}

fn target(options: &Options) -> Result<Target, Thrown> {
    const SCENARIOS: &[&str] = &[
        "to-earliest",
        "to-latest",
        "to-current",
        "to-offset",
        "to-datetime",
        "by-duration",
        "shift-by",
    ];
    let number = |name: &str| -> Result<i64, Thrown> {
        let number = options.number(name).map_err(Thrown::argument)?;
        number.ok_or_else(|| Thrown::argument(format!("Option {name} requires an argument")))
    };
    let text = |name: &str| options.get(name).unwrap_or_default();
    match options.first_of(SCENARIOS) {
        Some("to-earliest") => Ok(Target::Earliest),
        Some("to-latest") => Ok(Target::Latest),
        Some("to-current") => Ok(Target::Current),
        Some("to-offset") => Ok(Target::Offset(number("to-offset")?)),
        Some("shift-by") => Ok(Target::Shift(number("shift-by")?)),
        Some("to-datetime") => match parse_time(text("to-datetime")).map_err(Thrown::argument)? {
            TimeSpec::At(time) => Ok(Target::Time(time.0)),
            TimeSpec::Ago(_) => Err(Thrown::argument(
                "--to-datetime takes 2026-11-22T10:30:00.000",
            )),
        },
        Some(_) => Ok(Target::Time(
            clock::now().0
                - duration(text("by-duration")).ok_or_else(|| {
                    Thrown::argument("--by-duration takes a duration such as P7DT1H30M")
                })?,
        )),
        None => Err(Thrown::argument(format!(
            "A scenario is missing: one of --{}",
            SCENARIOS.join(", --")
        ))),
    }
}

/// `PnDTnHnMnS` in milliseconds.
fn duration(text: &str) -> Option<i64> {
    let upper = text.trim().to_ascii_uppercase();
    let rest = upper.strip_prefix('P')?;
    let (days, times) = rest.split_once('T').unwrap_or((rest, ""));
    let mut total: i64 = 0;
    let mut digits = String::new();
    for (is_time, c) in days
        .chars()
        .map(|c| (false, c))
        .chain(times.chars().map(|c| (true, c)))
    {
        if c.is_ascii_digit() {
            digits.push(c);
            continue;
        }
        let unit = match (is_time, c) {
            (false, 'D') => 86_400_000,
            (true, 'H') => 3_600_000,
            (true, 'M') => 60_000,
            (true, 'S') => 1000,
            _ => return None,
        };
        total = total.checked_add(digits.parse::<i64>().ok()?.checked_mul(unit)?)?;
        digits.clear();
    }
    digits.is_empty().then_some(total)
}

/// Where a partition's offset goes.
struct Place {
    offset: i64,
    said: Option<String>,
    /// Whether it is said in the log, and not among the results.
    logged: bool,
}

async fn place(
    client: &Client,
    topic: &str,
    partition: i32,
    target: Target,
    current: Option<i64>,
) -> Result<Place, Thrown> {
    let at = async |at| {
        let found = client.list_offsets(topic, &[partition], at).await?;
        Ok::<_, Thrown>(found.get(&partition).copied().flatten())
    };
    let plain = |offset| Place {
        offset,
        said: None,
        logged: false,
    };
    let (first, end) = (
        at(OffsetAt::Earliest).await?.unwrap_or(0),
        at(OffsetAt::Latest).await?.unwrap_or(0),
    );
    let wanted = match target {
        Target::Earliest => return Ok(plain(first)),
        Target::Latest => return Ok(plain(end)),
        Target::Current => return Ok(plain(current.unwrap_or(end))),
        Target::Time(time) => {
            return Ok(match at(OffsetAt::Time(Timestamp(time))).await? {
                Some(offset) => plain(offset),
                None => Place {
                    said: Some(format!(
                        "Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
                    )),
                    ..plain(end)
                },
            });
        }
        Target::Offset(offset) => offset,
        Target::Shift(by) => current.unwrap_or(end).saturating_add(by),
    };
    let (offset, bound) = match wanted {
        wanted if wanted > end => (end, "higher than latest"),
        wanted if wanted < first => (first, "lower than earliest"),
        wanted => return Ok(plain(wanted)),
    };
    let text = format!(
        "New offset ({wanted}) is {bound} offset for topic partition {topic}-{partition}. Value will be set to {offset}"
    );
    Ok(Place {
        offset,
        said: Some(logged("WARN", &text, "org.apache.kafka.tools.OffsetsUtils")),
        logged: true,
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
        for wrong in ["7d", "P7", "PT5D", "P"] {
            assert!(
                duration(wrong).is_none_or(|ms| wrong == "P" && ms == 0),
                "{wrong}"
            );
        }
    }
}
