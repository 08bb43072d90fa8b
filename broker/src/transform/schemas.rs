//! The schemas with which built-in steps read a topic's records.

use std::fmt::Debug;
use std::sync::Arc;

use thalweg_smartmodule_host::schemas::{Schema, SchemaSource};

use super::Transforms;

/// The node's schema registry.
pub(crate) trait Registry: Debug {
    /// With `has_acls`, the schemas of other topics are left out.
    fn of_topic(&self, topic: &str, has_acls: bool) -> Arc<dyn TopicSchemas>;
}

/// The schemas of one topic. Only transform threads may use them, because they block.
pub(crate) trait TopicSchemas: SchemaSource {
    /// The latest schema of the topic's keys or values, if it has one.
    fn latest(&self, is_key: bool) -> Result<Option<Latest>, Unavailable>;
}

/// A schema, and made-up values of it.
pub(crate) struct Latest {
    pub(crate) schema: Box<dyn Schema>,
    pub(crate) samples: Vec<Vec<u8>>,
}

/// The registry cannot tell now.
pub(crate) struct Unavailable;

impl Transforms {
    /// The schemas for one job. Its records must have arrived before this call, because only then
    /// is an id that the registry lacks known to be wrong.
    pub(crate) fn schemas(&self, topic: &str) -> Option<Arc<dyn SchemaSource>> {
        Some(self.topic_schemas(topic)?)
    }

    /// A view has the schemas of its source.
    pub(super) fn topic_schemas(&self, topic: &str) -> Option<Arc<dyn TopicSchemas>> {
        let image = self.cluster.image();
        let source = image.topic(topic).and_then(|it| image.source_of(it.id));
        let topic = source.map_or(topic, |source| &source.name);
        Some(
            self.registry
                .get()?
                .of_topic(topic, self.config.authorizer().is_some()),
        )
    }
}
