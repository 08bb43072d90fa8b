//! DescribeAcls: lists ACLs.
//!
//! Versions: 1-3
//! Behaviour: the rules that a filter takes, in the order of what they are about. Where access is not controlled,
//! `SECURITY_DISABLED`, as in Kafka.
//! Not done: nothing known.

use std::collections::BTreeMap;

use thalweg_metadata::acl::{Acl, AclFilter};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use thalweg_wire::messages::{DescribeAclsRequest, DescribeAclsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeAcls, 1, 3, handle);

/// Why nothing about access is known or can be changed.
pub(super) const NO_AUTHORIZER: &str = "No authorizer is configured on the broker";

/// What is said of a filter that cannot be read.
pub(super) const NO_FILTER: &str = "the ACL filter contains an unknown code";

fn handle(call: Call) -> Reply {
    call.answer(|request, caller| answer(&request, caller))
}

fn answer(request: &DescribeAclsRequest, caller: &Caller) -> DescribeAclsResponse {
    let refuse = |code: ErrorCode, why| DescribeAclsResponse {
        error_code: code.code(),
        error_message: Some(Str::from(why)),
        ..DescribeAclsResponse::default()
    };
    if caller.kafka.config.access().is_none() {
        return refuse(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let numbers = [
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
    let Some(filter) = filter(numbers, texts) else {
        return refuse(ErrorCode::InvalidRequest, NO_FILTER);
    };
    let image = caller.kafka.cluster.image();
    let mut resources: BTreeMap<_, Vec<&Acl>> = BTreeMap::new();
    for (_, acl) in image.acls().iter().filter(|(_, acl)| filter.takes(acl)) {
        let of = (acl.resource, &acl.name, acl.pattern);
        resources.entry(of).or_default().push(acl);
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
        resources: resources.collect(),
        ..DescribeAclsResponse::default()
    }
}

/// A filter as requests have it: resource, pattern, operation and permission; name, principal and host.
pub(super) fn filter(
    [resource, pattern, operation, permission]: [i8; 4],
    texts: [&Option<Str>; 3],
) -> Option<AclFilter> {
    let [name, principal, host] = texts.map(|text| text.as_deref().map(str::to_owned));
    Some(AclFilter {
        name,
        principal,
        host,
        ..AclFilter::numbered(resource, pattern, operation, permission)?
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
