//! DeleteAcls: deletes ACLs.
//!
//! Versions: 1-3
//! Behaviour: all rules that a filter takes are gone, and are named in the answer. Where access is not controlled,
//! `SECURITY_DISABLED`, as in Kafka.
//! Not done: nothing known.

use std::sync::Arc;

use thalweg_metadata::acl::{Acl, AclFilter};
use thalweg_metadata::controller::Refusal;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::delete_acls_request::DeleteAclsFilter;
use thalweg_wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use thalweg_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};
use thalweg_wire::{ApiKey, Str};

use super::describe_acls::{NO_AUTHORIZER, NO_FILTER, filter};
use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DeleteAcls, 1, 3, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: DeleteAclsRequest, caller: Caller) -> DeleteAclsResponse {
    let filters: Vec<_> = if caller.kafka.config.access().is_some() {
        request.filters.iter().map(wanted).collect()
    } else {
        let refusal = Refusal::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
        vec![Err(refusal); request.filters.len()]
    };
    let good: Vec<AclFilter> = filters.iter().flatten().cloned().collect();
    let deleted = if good.is_empty() {
        Ok(Vec::new())
    } else {
        let delete = caller
            .kafka
            .cluster
            .command(|controller| controller.delete_acls(&good));
        delete.await.map_err(|error| error.refusal())
    };
    let mut deleted = deleted.map(Vec::into_iter);
    let results = filters.into_iter().map(|filter| {
        let gone = filter.and_then(|_| match &mut deleted {
            Ok(deleted) => Ok(deleted.next().unwrap_or_default()),
            Err(refusal) => Err(refusal.clone()),
        });
        result(gone)
    });
    DeleteAclsResponse {
        filter_results: results.collect(),
        ..DeleteAclsResponse::default()
    }
}

fn wanted(of: &DeleteAclsFilter) -> Result<AclFilter, Refusal> {
    let numbers = [
        of.resource_type_filter,
        of.pattern_type_filter,
        of.operation,
        of.permission_type,
    ];
    let texts = [
        &of.resource_name_filter,
        &of.principal_filter,
        &of.host_filter,
    ];
    filter(numbers, texts).ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, NO_FILTER))
}

fn result(gone: Result<Vec<Arc<Acl>>, Refusal>) -> DeleteAclsFilterResult {
    let gone = match gone {
        Ok(gone) => gone,
        Err(refusal) => {
            let (error_code, error_message) = errors::refusal(&refusal);
            return DeleteAclsFilterResult {
                error_code,
                error_message,
                ..DeleteAclsFilterResult::default()
            };
        }
    };
    let matching = gone.iter().map(|acl| DeleteAclsMatchingAcl {
        resource_type: acl.resource.number(),
        resource_name: Str::from(&*acl.name),
        pattern_type: acl.pattern.number(),
        principal: Str::from(&*acl.principal),
        host: Str::from(&*acl.host),
        operation: acl.operation.number(),
        permission_type: acl.permission.number(),
        ..DeleteAclsMatchingAcl::default()
    });
    DeleteAclsFilterResult {
        matching_acls: matching.collect(),
        ..DeleteAclsFilterResult::default()
    }
}
