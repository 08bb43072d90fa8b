//! Views, and the transforms of topics: names become modules when a topic is told to use them.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Uuid, is_internal_topic};

use super::{Controller, Refusal};
use crate::image::{ConfigMap, TopicImage};
use crate::record::{MetadataRecord, ModuleUse, Text, TopicModulesSet, TopicViews};
use crate::transforms::{StepFacts, StepSpec, parse_transforms};

/// The topic that a view shows.
const SOURCE: &str = "view.source";
/// What is done with its records.
const VIEW: &str = "view.transforms";
/// What is done with records before a topic takes them.
const PRODUCE: &str = "produce.transforms";
/// Where those go that are refused.
const DEAD_LETTERS: &str = "produce.errors.deadletterqueue.topic.name";

fn refuse<T>(message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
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
            return match configs.get(VIEW) {
                Some(_) => refuse(format!(
                    "{VIEW} needs {SOURCE}: the topic whose records the view shows"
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
        records.extend(self.module_records((view, VIEW), &[], configs)?);
        Ok(records)
    }

    /// The record that says which modules a new topic runs over what is written to it, if there are any.
    pub(super) fn produce_records(
        &self,
        topic: Uuid,
        name: &str,
        configs: &ConfigMap,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        self.check_dead_letters(name, None, configs)?;
        self.module_records((topic, PRODUCE), &[], configs)
    }

    /// The record that says which modules a topic's transforms name, if that changes.
    fn module_records(
        &self,
        (topic, key): (Uuid, &str),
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
            let (facts, module) = self.step(key, step)?;
            modules.extend(module);
            if key == PRODUCE {
                continue;
            }
            let why = if facts.multiplies {
                "turns one record into several, but a view keeps its source's offsets"
            } else if facts.remembers {
                "is stateful, but consumers of a view can start at any offset"
            } else {
                continue;
            };
            return refuse(format!("{key}: {} {why}", step.uses));
        }
        if modules == before {
            return Ok(None);
        }
        Ok(Some(MetadataRecord::TopicModulesSet(TopicModulesSet {
            topic,
            modules,
        })))
    }

    fn step(&self, key: &str, step: &StepSpec) -> Result<(StepFacts, Option<ModuleUse>), Refusal> {
        let name = &step.uses;
        match self.native.facts(name, &step.with) {
            Some(Ok(facts)) => return Ok((facts, None)),
            Some(Err(why)) => return refuse(format!("{key}: {why}")),
            None => {}
        }
        let Some(module) = self.image.smart_module(name) else {
            return refuse(format!(
                "{key}: there is no SmartModule '{name}'; `thalweg smartmodule create {name} --wasm-file FILE` stores one"
            ));
        };
        let facts = StepFacts {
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

    /// What a change of a topic's settings means for its transforms.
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
            return self.module_records((topic.id, VIEW), &topic.modules, after);
        }
        if after.contains_key(VIEW) {
            return refuse(format!(
                "{VIEW}: '{}' is not a view; create one with {SOURCE}",
                topic.name
            ));
        }
        if topic.is_internal() && after.contains_key(PRODUCE) {
            return refuse(format!("{PRODUCE}: '{}' is an internal topic", topic.name));
        }
        self.check_dead_letters(&topic.name, before.get(DEAD_LETTERS), after)?;
        self.module_records((topic.id, PRODUCE), &topic.modules, after)
    }

    /// Checks where refused records are to go, if that is news.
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
        let why = match self.image.topic(name) {
            None => format!("there is no topic '{name}'; create it first"),
            Some(_) if **name == *topic => "a topic cannot be its own dead-letter topic".to_owned(),
            Some(known) if known.view_of.is_some() || known.is_internal() => {
                format!("'{name}' is a view or an internal topic and cannot be written to")
            }
            Some(_) => return Ok(()),
        };
        refuse(format!("{DEAD_LETTERS}: {why}"))
    }

    /// Refuses to delete a topic that views need which stay.
    pub(super) fn check_unviewed(
        &self,
        topic: &TopicImage,
        goes: impl Fn(&TopicImage) -> bool,
    ) -> Result<(), Refusal> {
        let views = self.image.views_of(topic.id).filter(|view| !goes(view));
        let names: Vec<_> = views.map(|view| &*view.name).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(Refusal::request(format!(
            "Topic '{}' has views, which would lose their records: delete {} first",
            topic.name,
            names.join(", ")
        )))
    }
}
