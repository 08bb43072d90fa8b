//! SmartModules and views in the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::Uuid;

use super::{MetadataImage, TopicImage};
use crate::record::{
    MetadataRecord, SmartModuleStored, Text, TopicModulesSet, TopicViews, ViewOwnerSet,
};

impl MetadataImage {
    /// A stored SmartModule.
    #[must_use]
    pub fn smart_module(&self, name: &str) -> Option<&Arc<SmartModuleStored>> {
        self.smart_modules.get(name)
    }

    /// The stored SmartModules in the order of their names.
    pub fn smart_modules(&self) -> impl ExactSizeIterator<Item = &Arc<SmartModuleStored>> {
        self.smart_modules.values()
    }

    /// The views of a topic, in the order of their ids.
    pub fn views_of(&self, source: Uuid) -> impl Iterator<Item = &Arc<TopicImage>> {
        let views = self
            .views
            .iter()
            .filter(move |(_, viewed)| **viewed == source);
        views.filter_map(|(view, _)| self.topic_by_id(*view))
    }

    /// The topic whose records a topic shows, if it is a view.
    #[must_use]
    pub fn source_of(&self, view: Uuid) -> Option<&Arc<TopicImage>> {
        self.topic_by_id(*self.views.get(&view)?)
    }

    /// Who has set a view, unless it is from 0.6.0 or earlier.
    #[must_use]
    pub fn view_owner(&self, view: Uuid) -> Option<&ViewOwnerSet> {
        self.view_owners.get(&view)
    }

    /// Appends the snapshot records for modules and views. They must follow the topic records.
    pub(super) fn push_smart_modules(&self, records: &mut Vec<MetadataRecord>) {
        let stored = self.smart_modules().map(|module| (**module).clone());
        records.extend(stored.map(MetadataRecord::SmartModuleStored));
        records.extend(
            self.view_owners
                .values()
                .cloned()
                .map(MetadataRecord::ViewOwnerSet),
        );
        for topic in self.topics() {
            if let Some(source) = topic.view_of {
                let topic = topic.id;
                records.push(MetadataRecord::TopicViews(TopicViews { topic, source }));
            }
            if !topic.modules.is_empty() {
                records.push(MetadataRecord::TopicModulesSet(TopicModulesSet {
                    topic: topic.id,
                    modules: topic.modules.to_vec(),
                }));
            }
        }
    }
}

/// Modules touched by a delta. `None` marks a removal.
pub(super) type TouchedModules = BTreeMap<Text, Option<Arc<SmartModuleStored>>>;

/// Applies a delta's module changes to the image.
pub(super) fn finish_modules(image: &mut MetadataImage, touched: TouchedModules) {
    if touched.is_empty() {
        return;
    }
    let modules = Arc::make_mut(&mut image.smart_modules);
    for (name, module) in touched {
        match module {
            Some(module) => modules.insert(name, module),
            None => modules.remove(&name),
        };
    }
}
