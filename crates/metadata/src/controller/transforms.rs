//! Validates views and topic transforms, and resolves module names when a topic is configured.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Uuid, is_internal_topic};

use super::{Controller, Refusal};
use crate::image::{ConfigMap, TopicImage};
use crate::record::{MetadataRecord, ModuleUse, Text, TopicModulesSet, TopicViews};
use crate::transforms::{StepProperties, StepSpec, parse_transforms};

/// A view's source topic.
const SOURCE: &str = "view.source";
/// The transforms that a view applies to its source's records.
const VIEW: &str = "view.transforms";
/// Whether a view skips the records that its transforms reject.
const VIEW_TOLERANCE: &str = "view.errors.tolerance";
/// The transforms that run before records are appended.
pub(super) const PRODUCE: &str = "produce.transforms";
/// The topic that receives rejected records.
pub(super) const DEAD_LETTERS: &str = "produce.errors.deadletterqueue.topic.name";

fn refuse<T>(message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}

/// One of the configs that only a view can have.
fn view_config(configs: &ConfigMap) -> Option<&'static str> {
    [VIEW, VIEW_TOLERANCE]
        .into_iter()
        .find(|key| configs.contains_key(*key))
}

impl Controller<'_> {
    /// The topic that a new topic with these settings is a view of.
    pub(super) fn view_source(
        &self,
        topic: &str,
        configs: &ConfigMap,
    ) -> Result<Option<&Arc<TopicImage>>, Refusal> {
        let given = configs.get(SOURCE).filter(|name| !name.is_empty());
        let Some(name) = given else {
            return match view_config(configs) {
                Some(key) => refuse(format!(
                    "{key} needs {SOURCE}: the topic whose records the view shows"
                )),
                None => Ok(None),
            };
        };

        if is_internal_topic(topic) {
            // The brokers would keep their state in the source, under that topic's ACLs.
            return refuse(format!(
                "{SOURCE}: the internal topic '{topic}' cannot be a view"
            ));
        }

        let Some(source) = self.image.topic(name) else {
            return refuse(format!("{SOURCE}: there is no topic '{name}'"));
        };
        if source.view_of.is_some() {
            return refuse(format!(
                "{SOURCE}: '{name}' is a view itself; use its source, and join both transforms with |"
            ));
        }
        if source.is_internal() {
            return refuse(format!("{SOURCE}: '{name}' is an internal topic"));
        }

        Ok(Some(source))
    }

    /// The records that make a new topic a view.
    pub(super) fn view_records(
        &self,
        view: Uuid,
        source: &TopicImage,
        configs: &ConfigMap,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let mut records = vec![MetadataRecord::TopicViews(TopicViews {
            topic: view,
            source: source.id,
        })];
        if configs.contains_key(PRODUCE) {
            return refuse(format!("{PRODUCE}: a view is read-only"));
        }
        records.extend(self.module_records(view, VIEW, &[], configs)?);
        Ok(records)
    }

    /// The record that lists the modules of a new topic's produce transforms, if any.
    pub(super) fn produce_records(
        &self,
        topic: Uuid,
        name: &str,
        configs: &ConfigMap,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        self.check_dead_letters(name, None, configs)?;
        self.module_records(topic, PRODUCE, &[], configs)
    }

    /// The record that lists the modules of a topic's transforms, if they have changed.
    fn module_records(
        &self,
        topic: Uuid,
        key: &str,
        before: &[ModuleUse],
        configs: &ConfigMap,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        let text = configs.get(key).map_or("", |text| &**text);
        let steps = match parse_transforms(text) {
            Ok(steps) => steps,
            Err(error) => return refuse(format!("{key}: {error}")),
        };

        let mut modules = Vec::new();
        for step in &steps {
            let (facts, module) = self.resolve_step(key, step)?;
            modules.extend(module);
            if key == PRODUCE {
                continue;
            }
            let reason = if facts.multiplies {
                "turns one record into several, but a view keeps its source's offsets"
            } else if facts.remembers {
                "is stateful, but consumers of a view can start at any offset"
            } else {
                continue;
            };
            return refuse(format!("{key}: {} {reason}", step.uses));
        }

        if modules == before {
            return Ok(None);
        }
        Ok(Some(MetadataRecord::TopicModulesSet(TopicModulesSet {
            topic,
            modules,
        })))
    }

    fn resolve_step(
        &self,
        key: &str,
        step: &StepSpec,
    ) -> Result<(StepProperties, Option<ModuleUse>), Refusal> {
        let name = &step.uses;
        let stored = self.image.smart_module(name);
        match self.native.facts(name, &step.with) {
            _ if stored.is_some() && self.native.is_replaceable(name) => {}
            Some(Ok(facts)) => return Ok((facts, None)),
            Some(Err(reason)) => return refuse(format!("{key}: {reason}")),
            None => {}
        }

        let Some(module) = stored else {
            return refuse(format!(
                "{key}: there is no SmartModule '{name}'; `thalweg smartmodule create {name} --wasm-file FILE` stores one"
            ));
        };

        let facts = StepProperties {
            remembers: module.remembers,
            multiplies: &*module.kind == "array-map",
        };
        let module = ModuleUse {
            name: Arc::clone(&module.name),
            hash: module.hash,
            offset: module.offset,
        };
        Ok((facts, Some(module)))
    }

    /// Validates a config change against the topic's transforms, and returns a record if its
    /// modules change.
    pub(super) fn changed_transforms(
        &self,
        topic: &TopicImage,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        if before.get(SOURCE) != after.get(SOURCE) {
            return refuse(format!(
                "{SOURCE} cannot change: committed offsets would refer to other records. Create a new view."
            ));
        }

        if topic.view_of.is_some() {
            if after.contains_key(PRODUCE) {
                return refuse(format!("{PRODUCE}: a view is read-only"));
            }
            return self.module_records(topic.id, VIEW, &topic.modules, after);
        }

        if let Some(key) = view_config(after) {
            return refuse(format!(
                "{key}: '{}' is not a view; create one with {SOURCE}",
                topic.name
            ));
        }
        if topic.is_internal() && after.contains_key(PRODUCE) {
            return refuse(format!("{PRODUCE}: '{}' is an internal topic", topic.name));
        }

        self.check_dead_letters(&topic.name, before.get(DEAD_LETTERS), after)?;
        self.module_records(topic.id, PRODUCE, &topic.modules, after)
    }

    /// Validates the dead-letter topic, if the setting has changed.
    fn check_dead_letters(
        &self,
        topic: &str,
        before: Option<&Text>,
        configs: &ConfigMap,
    ) -> Result<(), Refusal> {
        let given = configs.get(DEAD_LETTERS).filter(|name| !name.is_empty());
        let Some(name) = given.filter(|name| before != Some(name)) else {
            return Ok(());
        };
        let reason = match self.image.topic(name) {
            None => format!("there is no topic '{name}'; create it first"),
            Some(_) if **name == *topic => "a topic cannot be its own dead-letter topic".to_owned(),
            Some(target) if target.view_of.is_some() || target.is_internal() => {
                format!("'{name}' is a view or an internal topic and cannot be written to")
            }
            Some(_) => return Ok(()),
        };
        refuse(format!("{DEAD_LETTERS}: {reason}"))
    }

    /// Refuses to delete a topic unless its views are deleted with it.
    pub(super) fn check_no_views(
        &self,
        topic: &TopicImage,
        is_being_deleted: impl Fn(&TopicImage) -> bool,
    ) -> Result<(), Refusal> {
        let views = self
            .image
            .views_of(topic.id)
            .filter(|view| !is_being_deleted(view));
        let names: Vec<_> = views.map(|view| &*view.name).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(Refusal::invalid_request(format!(
            "Topic '{}' has views, which would lose their records: delete {} first",
            topic.name,
            names.join(", ")
        )))
    }
}
