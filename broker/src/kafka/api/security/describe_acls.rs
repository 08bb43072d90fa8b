//! DescribeAcls: lists ACLs.
//!
//! Versions: 1-3
//! Behaviour: returns the ACLs that match the filter, sorted by resource. Without an authorizer it
//! returns `SECURITY_DISABLED`, as Kafka does.
//! Not done: nothing known.

use std::collections::BTreeMap;

use thalweg_metadata::acl::{Acl, AclFilter};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use thalweg_wire::messages::{DescribeAclsRequest, DescribeAclsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::{collect_in_turns, pause};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeAcls, 1, 3, handle);

/// The error message of the ACL APIs when authorization is disabled.
pub(super) const NO_AUTHORIZER: &str = "No authorizer is configured on the broker";

/// The error message for a filter that cannot be parsed.
pub(super) const INVALID_FILTER: &str = "the ACL filter contains an unknown code";

fn handle(call: Call) -> Reply {
    call.respond_large(
        |request, caller| async move { serve(&request, &caller).await },
        |response| response.resources.iter().map(|it| it.acls.len()).sum(),
    )
}

async fn serve(request: &DescribeAclsRequest, caller: &Caller) -> DescribeAclsResponse {
    let refuse = |code: ErrorCode, message| DescribeAclsResponse {
        error_code: code.code(),
        error_message: Some(Str::from(message)),
        ..DescribeAclsResponse::default()
    };
    if caller.kafka.config.authorizer().is_none() {
        return refuse(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }

    let codes = [
        request.resource_type_filter,
        request.pattern_type_filter,
        request.operation,
        request.permission_type,
    ];
    let texts = [
        &request.resource_name_filter,
        &request.principal_filter,
        &request.host_filter,
    ];
    let Some(filter) = filter(codes, texts) else {
        return refuse(ErrorCode::InvalidRequest, INVALID_FILTER);
    };

    let image = caller.kafka.cluster.image();
    let mut resources: BTreeMap<_, Vec<&Acl>> = BTreeMap::new();
    for (_, acl) in image.acls().iter().filter(|(_, acl)| filter.matches(acl)) {
        let key = (acl.resource, &acl.name, acl.pattern);
        resources.entry(key).or_default().push(acl);
        pause().await;
    }

    let resources = resources
        .into_iter()
        .map(|((resource, name, pattern), mut acls)| {
            acls.sort();
            DescribeAclsResource {
                resource_type: resource.number(),
                resource_name: Str::from(&**name),
                pattern_type: pattern.number(),
                acls: acls.into_iter().map(described).collect(),
            }
        });
    DescribeAclsResponse {
        resources: collect_in_turns(resources).await,
        ..DescribeAclsResponse::default()
    }
}

/// Builds a filter from request fields. `texts` holds the name, principal and host.
pub(super) fn filter(
    [resource, pattern, operation, permission]: [i8; 4],
    texts: [&Option<Str>; 3],
) -> Option<AclFilter> {
    let [name, principal, host] = texts.map(|text| text.as_deref().map(str::to_owned));
    Some(AclFilter {
        name,
        principal,
        host,
        ..AclFilter::from_codes(resource, pattern, operation, permission)?
    })
}

fn described(acl: &Acl) -> AclDescription {
    AclDescription {
        principal: Str::from(&*acl.principal),
        host: Str::from(&*acl.host),
        operation: acl.operation.number(),
        permission_type: acl.permission.number(),
    }
}
