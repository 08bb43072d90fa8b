//! The chains of all topics, kept in step with the metadata.

use std::rc::Rc;
use std::sync::Arc;

use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::image::TopicImage;
use thalweg_model::Uuid;

use super::Transforms;
use super::topic::{OnRefused, ProduceChain, TopicTransforms};

impl Transforms {
    /// The chain of a view; `None` if there is no such view any more.
    pub(crate) fn view_chain(&self, topic: Uuid) -> Option<Rc<TopicTransforms>> {
        self.views.borrow().get(&topic).cloned()
    }

    /// The chain that records pass before a topic stores them.
    pub(crate) fn produce_chain(&self, topic: Uuid) -> Option<ProduceChain> {
        self.produce.borrow().get(&topic).cloned()
    }

    /// Applies a topic's settings. An unchanged chain keeps its compiled modules and cached
    /// results.
    pub(crate) fn topic_updated(&self, topic: &TopicImage) {
        let image = self.cluster.image();
        let configs = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        let setting = |name: &str| configs.get(name).map_or("", |text| &**text);
        if topic.view_of.is_some() {
            let skips = match setting("view.errors.tolerance").trim() {
                // The views of 0.6.0 and earlier keep skipping.
                "" => image.view_owner(topic.id).is_none(),
                tolerance => tolerance == "all",
            };
            let chain = self.renew(
                self.view_chain(topic.id),
                setting("view.transforms"),
                skips,
                topic,
            );
            self.views.borrow_mut().insert(topic.id, chain);
        }
        let old = self.produce.borrow_mut().remove(&topic.id);
        let text = setting("produce.transforms").trim();
        if !text.is_empty() {
            let chain = ProduceChain {
                transforms: self.renew(old.map(|old| old.transforms), text, false, topic),
                refused: OnRefused::from_configs(configs),
            };
            self.produce.borrow_mut().insert(topic.id, chain);
        }
    }

    pub(crate) fn topic_removed(&self, topic: Uuid) {
        self.produce.borrow_mut().remove(&topic);
        self.of_clients.borrow_mut().remove(&topic);
        if let Some(chain) = self.views.borrow_mut().remove(&topic) {
            self.view_cache.borrow_mut().forget(chain.share);
        }
    }

    fn renew(
        &self,
        old: Option<Rc<TopicTransforms>>,
        text: &str,
        skips_rejected: bool,
        topic: &TopicImage,
    ) -> Rc<TopicTransforms> {
        if let Some(old) = old {
            if old.matches(text, &topic.modules) && old.skips_rejected == skips_rejected {
                return old;
            }
            self.view_cache.borrow_mut().forget(old.share);
        }
        Rc::new(TopicTransforms::new(
            text,
            &topic.modules,
            skips_rejected,
            self.new_share().0,
        ))
    }
}
