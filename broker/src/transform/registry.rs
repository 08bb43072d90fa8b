//! Connects transforms to the registry of the HTTP API.

use std::sync::Arc;

use thalweg_api::{NoCodec, Schemas, TopicCodecs};
use thalweg_smartmodule_host::schemas::{Codec, Lookup, NoSchema, Part, SchemaRef, SchemaSource};

use super::schemas::{Latest, Registry, TopicSchemas, Unavailable};

#[derive(Debug)]
struct Codecs(TopicCodecs);

impl Registry for Schemas {
    fn of_topic(&self, topic: &str, has_acls: bool) -> Arc<dyn TopicSchemas> {
        Arc::new(Codecs(self.codecs_of(topic, has_acls)))
    }
}

fn lookup(found: Result<Arc<Codec>, NoCodec>) -> Lookup {
    match found {
        Ok(codec) => Ok(codec),
        Err(NoCodec::Unknown(reason)) => Err(NoSchema::Unknown(reason)),
        Err(NoCodec::Unusable(reason)) => Err(NoSchema::Unusable(reason)),
        Err(NoCodec::Unavailable(reason)) => Err(NoSchema::Unavailable(reason)),
    }
}

impl SchemaSource for Codecs {
    fn find(&self, schema: SchemaRef) -> Lookup {
        lookup(self.0.find(schema.part(), schema.id()))
    }

    fn find_again(&self, schema: SchemaRef) -> Lookup {
        lookup(self.0.find_again(schema.part(), schema.id()))
    }
}

impl TopicSchemas for Codecs {
    fn latest(&self, is_key: bool) -> Result<Option<Latest>, Unavailable> {
        let latest = self.0.latest(if is_key { Part::Key } else { Part::Value });
        let latest = latest.map_err(|_unavailable| Unavailable)?;
        Ok(latest.map(|(codec, samples)| Latest {
            schema: Box::new(codec),
            samples,
        }))
    }
}
