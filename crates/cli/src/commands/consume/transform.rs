//! Applies the transforms of `consume`, with separate state for each partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::batch::Record;
use thalweg_smartmodule_host::schemas::SchemaRef;
use thalweg_smartmodule_host::{Chain, ChainOutput, Item, Session};

use crate::client::TopicPartition;
use crate::commands::chain;
use crate::failure::Failure;
use crate::registry::Decoder;

/// A chain and its session for each partition.
#[derive(Debug)]
pub(super) struct Transform {
    chain: Arc<Chain>,
    sessions: BTreeMap<TopicPartition, Session>,
    decoder: Option<Decoder>,
}

impl Transform {
    pub(super) fn new(chain: Arc<Chain>, decoder: Option<Decoder>) -> Self {
        Self {
            chain,
            sessions: BTreeMap::new(),
            decoder,
        }
    }

    /// Runs the chain over consecutive records of a partition.
    pub(super) async fn apply<'a>(
        &mut self,
        partition: &TopicPartition,
        records: &[Record<'a>],
    ) -> Result<ChainOutput<'a>, Failure> {
        let session = self
            .sessions
            .entry(partition.clone())
            .or_insert_with(|| Session::new(&self.chain));
        let items = (0..)
            .zip(records)
            .map(|(index, record)| Item::new(index, record));
        let (items, mut schemas) = (Vec::from_iter(items), BTreeMap::new());
        if let Some(decoder) = &mut self.decoder {
            for schema in SchemaRef::needed(&self.chain, &items) {
                let found = decoder.for_step(&partition.topic, schema).await?;
                schemas.extend(found.map(|found| (schema, found)));
            }
        }
        session.set_schemas(Some(Arc::new(schemas)));
        let output = chain::run(&self.chain, session, items);
        session.release_instances();
        output.map_err(|fault| {
            Failure::new(format!("cannot transform {partition}")).why(fault.to_string())
        })
    }
}
