//! What members of a group run, as they say it.

use std::sync::Arc;

use super::Texts;
use crate::TopicName;

/// A topology: subtopologies, which share no task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// Tells versions of an application apart.
    pub epoch: i32,
    /// Its parts, by id.
    pub subtopologies: Vec<Subtopology>,
}

/// A part that is run for each partition of its topics by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtopology {
    /// Its id.
    pub id: Arc<str>,
    /// Topics that it reads, which somebody else makes.
    pub source_topics: Vec<TopicName>,
    /// What names of topics it reads look like.
    pub source_patterns: Vec<Arc<str>>,
    /// Topics that its state is written to.
    pub changelogs: Vec<InternalTopic>,
    /// Topics that it writes for other parts.
    pub repartition_sinks: Vec<TopicName>,
    /// Topics that other parts write for it.
    pub repartition_sources: Vec<InternalTopic>,
    /// What has to have the same partitions.
    pub copartitions: Vec<Copartition>,
}

/// A topic of the application's own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalTopic {
    /// Its name.
    pub name: TopicName,
    /// Its partitions; 0 if they follow from other topics.
    pub partitions: i32,
    /// Its replicas; 0 if the cluster decides.
    pub replication: i16,
    /// Its settings.
    pub configs: Texts,
}

/// Topics with the same partitions, by their places in a subtopology's lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copartition {
    /// Places in `source_topics`.
    pub source_topics: Vec<i16>,
    /// Places in `source_patterns`.
    pub source_patterns: Vec<i16>,
    /// Places in `repartition_sources`.
    pub repartition_sources: Vec<i16>,
}

impl Subtopology {
    /// Everything that it reads.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &TopicName> {
        let own = self.repartition_sources.iter().map(|topic| &topic.name);
        self.source_topics.iter().chain(own)
    }

    /// The topics of a group that has to have the same partitions. Places that there are not mean nothing.
    pub(crate) fn copartitioned<'s>(
        &'s self,
        group: &'s Copartition,
    ) -> impl Iterator<Item = &'s TopicName> {
        let place = |at: &i16| usize::try_from(*at).ok();
        let foreign = group.source_topics.iter().filter_map(place);
        let foreign = foreign.filter_map(|at| self.source_topics.get(at));
        let own = group.repartition_sources.iter().filter_map(place);
        let own = own.filter_map(|at| self.repartition_sources.get(at));
        foreign.chain(own.map(|topic| &topic.name))
    }
}

impl Topology {
    /// All topics that it reads or writes its state to.
    pub fn topics(&self) -> impl Iterator<Item = &TopicName> {
        let foreign = self.subtopologies.iter().flat_map(|of| &of.source_topics);
        foreign.chain(self.internal_topics().map(|topic| &topic.name))
    }

    /// The application's own topics.
    pub(crate) fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        let subtopologies = self.subtopologies.iter();
        subtopologies.flat_map(|of| of.repartition_sources.iter().chain(&of.changelogs))
    }
}
