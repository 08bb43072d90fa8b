//! DeleteAcls: deletes ACLs.
//!
//! Versions: 1-3
//! Behaviour: deletes all ACLs that match a filter, and lists them in the response. Without an
//! authorizer it returns `SECURITY_DISABLED`, as Kafka does.
//! Not done: nothing known.

use std::sync::Arc;

use thalweg_metadata::acl::{Acl, AclFilter};
use thalweg_metadata::controller::Refusal;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::delete_acls_request::DeleteAclsFilter;
use thalweg_wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use thalweg_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};
use thalweg_wire::{ApiKey, Str};

use super::describe_acls::{INVALID_FILTER, NO_AUTHORIZER, filter};
use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DeleteAcls, 1, 3, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: DeleteAclsRequest, caller: Caller) -> DeleteAclsResponse {
    let filters: Vec<_> = if caller.kafka.config.authorizer().is_some() {
        request.filters.iter().map(parse_filter).collect()
    } else {
        let refusal = Refusal::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
        vec![Err(refusal); request.filters.len()]
    };

    let valid: Vec<AclFilter> = filters.iter().flatten().cloned().collect();
    let deleted = if valid.is_empty() {
        Ok(Vec::new())
    } else {
        let delete = caller
            .kafka
            .cluster
            .command(|controller| controller.delete_acls(&valid));
        delete.await.map_err(|error| error.refusal())
    };

    let mut deleted = deleted.map(Vec::into_iter);
    let results = filters.into_iter().map(|filter| {
        let removed = filter.and_then(|_| match &mut deleted {
            Ok(deleted) => Ok(deleted.next().unwrap_or_default()),
            Err(refusal) => Err(refusal.clone()),
        });
        result(removed)
    });
    DeleteAclsResponse {
        filter_results: results.collect(),
        ..DeleteAclsResponse::default()
    }
}

fn parse_filter(requested: &DeleteAclsFilter) -> Result<AclFilter, Refusal> {
    let codes = [
        requested.resource_type_filter,
        requested.pattern_type_filter,
        requested.operation,
        requested.permission_type,
    ];
    let texts = [
        &requested.resource_name_filter,
        &requested.principal_filter,
        &requested.host_filter,
    ];
    filter(codes, texts).ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, INVALID_FILTER))
}

fn result(removed: Result<Vec<Arc<Acl>>, Refusal>) -> DeleteAclsFilterResult {
    let removed = match removed {
        Ok(removed) => removed,
        Err(refusal) => {
            let (error_code, error_message) = errors::refusal(&refusal);
            return DeleteAclsFilterResult {
                error_code,
                error_message,
                ..DeleteAclsFilterResult::default()
            };
        }
    };

    // The messages default to an empty string, but Kafka sends null for a success.
    let matching = removed.iter().map(|acl| DeleteAclsMatchingAcl {
        error_message: None,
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
        error_message: None,
        matching_acls: matching.collect(),
        ..DeleteAclsFilterResult::default()
    }
}
