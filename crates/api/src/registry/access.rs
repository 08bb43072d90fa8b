//! The ACLs of subjects: `T-key` and `T-value` have those of the topic `T`, others those of a topic
//! with their name.

use thalweg_model::acl::{Operation, ResourceType};
use thalweg_registry::{Schema, split_context};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// A topic has the same subjects in every context.
pub(super) fn topic_of(subject: &str) -> &str {
    let subject = split_context(subject).1;
    let stem = subject
        .strip_suffix("-value")
        .or_else(|| subject.strip_suffix("-key"));
    stem.unwrap_or(subject)
}

fn require_on(
    caller: &Caller,
    operation: Operation,
    resource: (ResourceType, &str),
) -> ApiResult<()> {
    if caller.is_authorized(operation, resource) {
        return Ok(());
    }
    let (kind, name) = resource;
    Err(ApiError::new(
        40301,
        format!("not authorized: this needs {operation:?} on {kind:?} '{name}'"),
    ))
}

pub(super) fn require(caller: &Caller, operation: Operation, subject: &str) -> ApiResult<()> {
    require_on(caller, operation, (ResourceType::Topic, topic_of(subject)))
}

pub(super) fn can_describe(caller: &Caller, subject: &str) -> bool {
    let topic = (ResourceType::Topic, topic_of(subject));
    caller
        .guard
        .node
        .allows(&caller.identity, Operation::Describe, topic)
}

/// Error messages can quote a referenced schema, and a reference prevents its deletion.
pub(super) fn require_references(caller: &Caller, subject: &str, schema: &Schema) -> ApiResult<()> {
    let mut references = schema.references.iter();
    references.try_for_each(|it| require(caller, Operation::Describe, &it.subject_from(subject)))
}

/// Every caller may read the global settings, which subjects inherit.
pub(super) fn require_to_read_settings(caller: &Caller, subject: &str) -> ApiResult<()> {
    if subject.is_empty() {
        Ok(())
    } else {
        require(caller, Operation::Describe, subject)
    }
}

/// The settings of a context, and the global ones, belong to the cluster.
pub(super) fn require_to_configure(caller: &Caller, subject: &str) -> ApiResult<()> {
    if split_context(subject).1.is_empty() {
        require_on(
            caller,
            Operation::AlterConfigs,
            (ResourceType::Cluster, "kafka-cluster"),
        )
    } else {
        require(caller, Operation::AlterConfigs, subject)
    }
}
