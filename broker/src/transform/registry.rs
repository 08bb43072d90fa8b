//! Connects transforms to the registry of the HTTP API.

use std::sync::Arc;

use thalweg_api::{NoCodec, Schemas, TopicCodecs};
use thalweg_smartmodule_host::schemas::{Lookup, NoSchema, SchemaRef, SchemaSource};

use super::schemas::{Registry, TopicSchemas};

#[derive(Debug)]
struct Codecs(TopicCodecs);

impl Registry for Schemas {
    fn of_topic(&self, topic: &str, has_acls: bool) -> Arc<dyn TopicSchemas> {
        Arc::new(Codecs(self.codecs_of(topic, has_acls)))
    }
}

impl SchemaSource for Codecs {
    fn find(&self, schema: SchemaRef) -> Lookup {
        match self.0.find(schema.part(), schema.id()) {
            Ok(codec) => Ok(codec),
            Err(NoCodec::Unknown(reason)) => Err(NoSchema::Unknown(reason)),
            Err(NoCodec::Unusable(reason)) => Err(NoSchema::Unusable(reason)),
            Err(NoCodec::Unavailable(reason)) => Err(NoSchema::Unavailable(reason)),
        }
    }
}

impl TopicSchemas for Codecs {
    fn samples(&self) -> Option<Vec<Vec<u8>>> {
        self.0.samples().ok()
    }
}
