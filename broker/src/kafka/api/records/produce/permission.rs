//! What a producer may write.

use std::rc::Rc;

use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_model::batch::BatchHeader;
use thalweg_wire::Str;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::produce::{Produce, ProducePartition, TopicRef};

use crate::kafka::KafkaApi;
use crate::kafka::answer::Client;
use crate::kafka::api::permission::Rights;

/// The places of topics that the sender may not write to; their records are dropped here, before anybody looks at them.
///
/// # Errors
/// It may write nothing: there are records of a transaction that is not its own.
pub(super) fn ask(
    kafka: &Rc<KafkaApi>,
    peer: &Client,
    request: &mut Produce,
    header: &RequestHeader,
) -> Result<Vec<usize>, ErrorCode> {
    let (api, client_id) = (("Produce", header.version), header.client_id.as_deref());
    let Some(rights) = Rights::enforced((kafka, peer), api, client_id) else {
        return Ok(Vec::new());
    };
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if partitions.any(is_transactional) {
        let id = request.transactional_id.as_deref();
        if !id.is_some_and(|id| rights.transaction(Operation::Write, id)) {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed);
        }
    }
    let mut forbidden = Vec::new();
    for (at, topic) in request.topics.iter_mut().enumerate() {
        let is_allowed = match &topic.topic {
            TopicRef::Name(name) => rights.topic(Operation::Write, name),
            TopicRef::Id(id) => rights.named(Operation::Write, &Str::default(), *id),
        };
        if !is_allowed {
            topic
                .partitions
                .iter_mut()
                .for_each(|partition| partition.records = None);
            forbidden.push(at);
        }
    }
    Ok(forbidden)
}

fn is_transactional(partition: &ProducePartition) -> bool {
    let header = partition.records.as_deref().and_then(BatchHeader::decode);
    header.is_some_and(|header| header.attributes.is_transactional())
}
