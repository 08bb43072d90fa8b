//! Links to other clusters, and the topics that they have created.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::Uuid;

use super::MetadataImage;
use crate::record::{LinkSet, MetadataRecord, MirrorSet, MirrorState, Text};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Links {
    links: BTreeMap<Text, Arc<LinkSet>>,
    mirrors: BTreeMap<Uuid, Arc<MirrorSet>>,
}

impl Links {
    pub(super) fn set(&mut self, link: &LinkSet) {
        self.links
            .insert(Arc::clone(&link.name), Arc::new(link.clone()));
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.links.remove(name);
        self.mirrors.retain(|_, mirror| *mirror.link != *name);
    }

    pub(super) fn set_mirror(&mut self, mirror: &MirrorSet) {
        self.mirrors.insert(mirror.topic, Arc::new(mirror.clone()));
    }

    pub(super) fn remove_mirror(&mut self, topic: Uuid) {
        self.mirrors.remove(&topic);
    }
}

impl MetadataImage {
    /// All links by name.
    #[must_use]
    pub fn links(&self) -> &BTreeMap<Text, Arc<LinkSet>> {
        &self.links.links
    }

    /// The record of a topic that a link has created, unless it is promoted.
    #[must_use]
    pub fn mirror(&self, topic: Uuid) -> Option<&Arc<MirrorSet>> {
        let mirror = self.links.mirrors.get(&topic);
        mirror.filter(|mirror| mirror.state != MirrorState::Promoted)
    }

    /// The topics that a link has created. Promoted ones may have been deleted since.
    pub fn mirrors_of<'i>(&'i self, link: &'i str) -> impl Iterator<Item = &'i Arc<MirrorSet>> {
        let all = self.links.mirrors.values();
        all.filter(move |mirror| *mirror.link == *link)
    }

    /// Whether all of a link's topics are promoted. It copies nothing more then.
    #[must_use]
    pub fn is_link_finished(&self, link: &str) -> bool {
        let mut mirrors = self.mirrors_of(link).peekable();
        mirrors.peek().is_some() && mirrors.all(|mirror| mirror.state == MirrorState::Promoted)
    }

    pub(super) fn push_links(&self, records: &mut Vec<MetadataRecord>) {
        let Links { links, mirrors } = &*self.links;
        records.extend(
            links
                .values()
                .map(|link| MetadataRecord::LinkSet((**link).clone())),
        );
        records.extend(
            mirrors
                .values()
                .map(|mirror| MetadataRecord::MirrorSet((**mirror).clone())),
        );
    }
}
