//! How many tasks a topology has, and what its topics have to look like.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Texts, Topology};
use crate::TopicName;

/// What becomes of a topology with the topics that there are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Tasks of each subtopology, and whether they have a state that is written to topics.
    pub tasks: BTreeMap<Arc<str>, (i32, bool)>,
    /// Partitions of all topics, those included that are to be made.
    pub partitions: BTreeMap<TopicName, i32>,
    /// Topics that are to be made.
    pub missing: Vec<NewTopic>,
}

/// A topic that is to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: TopicName,
    /// Its partitions.
    pub partitions: i32,
    /// Its replicas, if the application says how many.
    pub replication: Option<i16>,
    /// Its settings.
    pub configs: Texts,
}

/// Why a topology cannot run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Topics are missing that nobody but the user can make.
    MissingSources(String),
    /// Topics do not have the partitions that they have to have.
    WrongPartitions(String),
    /// No topics would do.
    Invalid(String),
}

/// Names as Kafka lists them: three, and how many more.
pub(crate) fn summary<'n>(names: impl ExactSizeIterator<Item = &'n TopicName>) -> String {
    const SHOWN: usize = 3;
    let more = names.len().saturating_sub(SHOWN);
    let shown: Vec<&str> = names.take(SHOWN).map(TopicName::as_str).collect();
    let shown = shown.join(", ");
    if more > 0 {
        format!("{shown} and {more} additional topics")
    } else {
        shown
    }
}

/// Looks at a topology with the topics that there are.
pub(crate) fn plan(
    topology: &Topology,
    existing: impl Fn(&TopicName) -> Option<i32>,
) -> Result<Plan, Flaw> {
    let mut partitions = BTreeMap::new();
    let mut missing = BTreeSet::new();
    for source in topology
        .subtopologies
        .iter()
        .flat_map(|of| &of.source_topics)
    {
        match existing(source) {
            Some(count) => drop(partitions.insert(source.clone(), count)),
            None => drop(missing.insert(source)),
        }
    }
    if !missing.is_empty() {
        let names = summary(missing.into_iter());
        return Err(Flaw::MissingSources(format!(
            "Source topics {names} are missing."
        )));
    }
    count_repartitions(topology, &mut partitions)?;
    align(topology, &mut partitions)?;
    let mut tasks = BTreeMap::new();
    for subtopology in &topology.subtopologies {
        let counts = subtopology
            .sources()
            .filter_map(|name| partitions.get(name));
        let Some(count) = counts.copied().max() else {
            return Err(Flaw::Invalid(format!(
                "No source topics found for subtopology {}",
                subtopology.id
            )));
        };
        for changelog in &subtopology.changelogs {
            partitions.insert(changelog.name.clone(), count);
        }
        let is_stateful = !subtopology.changelogs.is_empty();
        tasks.insert(Arc::clone(&subtopology.id), (count, is_stateful));
    }
    let missing = missing_topics(topology, &partitions, existing)?;
    Ok(Plan {
        tasks,
        partitions,
        missing,
    })
}

/// What a part writes for others has as many partitions as the largest topic that it reads, unless the application says how many.
fn count_repartitions(
    topology: &Topology,
    partitions: &mut BTreeMap<TopicName, i32>,
) -> Result<(), Flaw> {
    let subtopologies = &topology.subtopologies;
    let repartitions = || subtopologies.iter().flat_map(|of| &of.repartition_sources);
    for topic in repartitions().filter(|topic| topic.partitions > 0) {
        partitions.insert(topic.name.clone(), topic.partitions);
    }
    loop {
        let mut is_open = false;
        let mut is_moving = false;
        for subtopology in subtopologies {
            for sink in &subtopology.repartition_sinks {
                if partitions.contains_key(sink) {
                    continue;
                }
                let counts = subtopology
                    .sources()
                    .filter_map(|name| partitions.get(name));
                match counts.copied().max() {
                    Some(count) => {
                        partitions.insert(sink.clone(), count);
                        is_moving = true;
                    }
                    None => is_open = true,
                }
            }
        }
        if is_open && !is_moving {
            let why = "Failed to compute number of partitions for all repartition topics. There may be loops in the topology that cannot be resolved.";
            return Err(Flaw::Invalid(why.into()));
        }
        if !is_open {
            break;
        }
    }
    if repartitions().all(|topic| partitions.contains_key(&topic.name)) {
        return Ok(());
    }
    let why = "Failed to compute number of partitions for all repartition topics, because a repartition source topic is never used as a sink topic.";
    Err(Flaw::Invalid(why.into()))
}

/// Topics that are joined have the same partitions; those that the application leaves open follow the others.
fn align(topology: &Topology, partitions: &mut BTreeMap<TopicName, i32>) -> Result<(), Flaw> {
    let repartitions = topology
        .subtopologies
        .iter()
        .flat_map(|of| &of.repartition_sources);
    let open: BTreeSet<&TopicName> = repartitions
        .filter(|topic| topic.partitions == 0)
        .map(|topic| &topic.name)
        .collect();
    for subtopology in &topology.subtopologies {
        for group in &subtopology.copartitions {
            let names: BTreeSet<&TopicName> = subtopology.copartitioned(group).collect();
            let fixed = names.iter().filter(|name| !open.contains(*name));
            let fixed: BTreeMap<&TopicName, i32> = fixed
                .filter_map(|name| Some((*name, *partitions.get(*name)?)))
                .collect();
            let count = match fixed.values().next() {
                Some(&count) if fixed.values().all(|other| *other == count) => Some(count),
                Some(_) => {
                    let all: Vec<String> = fixed
                        .iter()
                        .map(|(name, count)| format!("{name}={count}"))
                        .collect();
                    let all = all.join(", ");
                    return Err(Flaw::WrongPartitions(format!(
                        "Following topics do not have the same number of partitions: [{{{all}}}]"
                    )));
                }
                None => names
                    .iter()
                    .filter_map(|name| partitions.get(*name))
                    .copied()
                    .max(),
            };
            for name in names.into_iter().filter(|name| open.contains(name)) {
                if let Some(count) = count {
                    partitions.insert(name.clone(), count);
                }
            }
        }
    }
    Ok(())
}

/// The application's own topics that are not there. Those that are have to be as they would be made.
fn missing_topics(
    topology: &Topology,
    partitions: &BTreeMap<TopicName, i32>,
    existing: impl Fn(&TopicName) -> Option<i32>,
) -> Result<Vec<NewTopic>, Flaw> {
    let mut missing: BTreeMap<&TopicName, NewTopic> = BTreeMap::new();
    for topic in topology.internal_topics() {
        let name = &topic.name;
        let expected = partitions.get(name).copied().unwrap_or(topic.partitions);
        match existing(name) {
            Some(found) if found == expected => {}
            Some(found) => {
                return Err(Flaw::WrongPartitions(format!(
                    "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                )));
            }
            None => {
                let topic = NewTopic {
                    name: name.clone(),
                    partitions: expected,
                    replication: (topic.replication != 0).then_some(topic.replication),
                    configs: topic.configs.clone(),
                };
                missing.insert(name, topic);
            }
        }
    }
    Ok(missing.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::super::{Copartition, InternalTopic, Subtopology};
    use super::*;

    fn internal(name: &str, partitions: i32) -> InternalTopic {
        InternalTopic {
            name: name.into(),
            partitions,
            ..InternalTopic::default()
        }
    }

    /// Lines are split into words, which are counted beside a table of the same partitions.
    fn word_count(repartition: i32) -> Topology {
        let split = Subtopology {
            id: "0".into(),
            source_topics: vec!["lines".into()],
            repartition_sinks: vec!["words".into()],
            ..Subtopology::default()
        };
        let count = Subtopology {
            id: "1".into(),
            source_topics: vec!["table".into()],
            changelogs: vec![internal("store", 0)],
            repartition_sources: vec![internal("words", repartition)],
            copartitions: vec![Copartition {
                source_topics: vec![0],
                repartition_sources: vec![0],
                ..Copartition::default()
            }],
            ..Subtopology::default()
        };
        Topology {
            epoch: 0,
            subtopologies: vec![split, count],
        }
    }

    fn existing(topics: &[(&str, i32)]) -> impl Fn(&TopicName) -> Option<i32> {
        let topics: BTreeMap<TopicName, i32> = topics
            .iter()
            .map(|(name, count)| ((*name).into(), *count))
            .collect();
        move |name| topics.get(name).copied()
    }

    #[test]
    fn what_is_missing_follows_from_what_is_read() {
        let planned = plan(&word_count(0), existing(&[("lines", 3), ("table", 4)])).unwrap();
        let tasks: Vec<_> = planned.tasks.values().copied().collect();
        assert_eq!(tasks, [(3, false), (4, true)]);
        let missing = planned.missing.iter();
        let missing: Vec<_> = missing
            .map(|new| (new.name.as_str(), new.partitions))
            .collect();
        assert_eq!(missing, [("store", 4), ("words", 4)]);
        let all = [("lines", 3), ("table", 4), ("store", 4), ("words", 4)];
        assert_eq!(plan(&word_count(0), existing(&all)).unwrap().missing, []);
    }

    #[test]
    fn what_cannot_run_says_why() {
        let flaw = |repartition, topics: &[(&str, i32)]| {
            plan(&word_count(repartition), existing(topics)).unwrap_err()
        };
        let missing = "Source topics lines, table are missing.";
        assert_eq!(flaw(0, &[]), Flaw::MissingSources(missing.into()));
        let wrong =
            "Following topics do not have the same number of partitions: [{table=4, words=2}]";
        let sources = [("lines", 3), ("table", 4)];
        assert_eq!(flaw(2, &sources), Flaw::WrongPartitions(wrong.into()));
        let wrong = "Existing topic store has different number of partitions: expected 4, found 1";
        let found = [("lines", 3), ("table", 4), ("store", 1)];
        assert_eq!(flaw(0, &found), Flaw::WrongPartitions(wrong.into()));
        let mut never_written = word_count(0);
        never_written.subtopologies.remove(0);
        let flaw = plan(&never_written, existing(&sources)).unwrap_err();
        assert!(matches!(flaw, Flaw::Invalid(_)));
    }
}
