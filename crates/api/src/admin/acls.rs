//! Listing, creating and deleting ACLs.

use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_client::check_text;
use thalweg_metadata::acl;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::messages::create_acls_request::AclCreation;
use thalweg_wire::messages::delete_acls_request::DeleteAclsFilter;
use thalweg_wire::messages::{CreateAclsRequest, DeleteAclsRequest};
use utoipa::ToSchema;

use super::listing::{Listing, Paging};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::{Body, Query};

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, utoipa::IntoParams, ToSchema)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Acl {
    /// As in `User:alice`.
    principal: String,
    /// `TOPIC`, `GROUP`, `CLUSTER`, `TRANSACTIONAL_ID`, `DELEGATION_TOKEN` or `USER`.
    resource_type: String,
    /// The cluster's name is `kafka-cluster`.
    resource_name: String,
    /// `LITERAL` (the default) or `PREFIXED`.
    pattern_type: Option<String>,
    /// Such as `READ` or `DESCRIBE_CONFIGS`.
    operation: String,
    /// `ALLOW` (the default) or `DENY`.
    permission: Option<String>,
    /// `*` by default.
    host: Option<String>,
}

const SORTABLE: &[&str] = &[
    "principal",
    "resource_type",
    "resource_name",
    "pattern_type",
    "operation",
    "permission",
    "host",
];

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Scope {
    /// Only the ACLs that apply to this topic: by its name, a prefix or `*`.
    topic: Option<String>,
    /// Only the ACLs that apply to this principal: by its name, or as `User:*`.
    principal: Option<String>,
}

fn parse_enum<T: Copy>(
    field: &str,
    text: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> ApiResult<T> {
    let found = all.iter().find(|&&it| name(it).eq_ignore_ascii_case(text));
    found.copied().ok_or_else(|| {
        let names: Vec<_> = all.iter().map(|&it| name(it)).collect();
        ApiError::invalid(format!("{field} is one of {}", names.join(", ")))
    })
}

impl Acl {
    fn applies_to(&self, topic: &str) -> bool {
        let name = self.resource_name.as_str();
        let matches = if self.pattern_type.as_deref() == Some(PatternType::Prefixed.name()) {
            topic.starts_with(name)
        } else {
            name == topic || name == "*"
        };
        matches && self.resource_type == ResourceType::Topic.name()
    }

    fn parse(&self) -> ApiResult<acl::Acl> {
        let pattern = self.pattern_type.as_deref().unwrap_or("LITERAL");
        let permission = self.permission.as_deref().unwrap_or("ALLOW");
        Ok(acl::Acl {
            resource: parse_enum(
                "resource_type",
                &self.resource_type,
                ResourceType::ALL,
                ResourceType::name,
            )?,
            name: self.resource_name.as_str().into(),
            pattern: parse_enum("pattern_type", pattern, PatternType::ALL, PatternType::name)?,
            principal: self.principal.as_str().into(),
            host: self.host.as_deref().unwrap_or("*").into(),
            operation: parse_enum(
                "operation",
                &self.operation,
                Operation::ALL,
                Operation::name,
            )?,
            permission: parse_enum("permission", permission, Permission::ALL, Permission::name)?,
        })
    }
}

fn to_creation(acl: &acl::Acl) -> AclCreation {
    AclCreation {
        resource_type: acl.resource.number(),
        resource_name: (&*acl.name).into(),
        resource_pattern_type: acl.pattern.number(),
        principal: (&*acl.principal).into(),
        host: (&*acl.host).into(),
        operation: acl.operation.number(),
        permission_type: acl.permission.number(),
    }
}

/// Lists ACLs. The search covers principals and resource names. Sorts by any field.
#[utoipa::path(get, path = "/acls", operation_id = "list_acls", tag = "access", params(Paging, Scope), responses((status = OK, body = Listing<Acl>)))]
pub(super) async fn list(
    caller: Caller,
    Query(paging): Query<Paging>,
    Query(Scope { topic, principal }): Query<Scope>,
) -> ApiResult<Json<Listing<Acl>>> {
    let response = caller.client().send(&thalweg_client::all_acls()).await?;
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        "cannot list ACLs",
    )?;

    let mut acls = Vec::new();
    for resource in response.resources {
        acls.extend(resource.acls.into_iter().map(|acl| {
            Acl {
                principal: acl.principal.into(),
                resource_type: ResourceType::numbered(resource.resource_type)
                    .map_or("UNKNOWN", ResourceType::name)
                    .to_owned(),
                resource_name: resource.resource_name.clone().into(),
                pattern_type: PatternType::numbered(resource.pattern_type)
                    .map(|it| it.name().to_owned()),
                operation: Operation::numbered(acl.operation)
                    .map_or("UNKNOWN", Operation::name)
                    .to_owned(),
                permission: Permission::numbered(acl.permission_type)
                    .map(|it| it.name().to_owned()),
                host: Some(acl.host.into()),
            }
        }));
    }

    acls.retain(|it| {
        (paging.matches_search(&it.principal) || paging.matches_search(&it.resource_name))
            && topic.as_ref().is_none_or(|topic| it.applies_to(topic))
            && (principal.as_deref()).is_none_or(|name| [name, "User:*"].contains(&&*it.principal))
    });
    acls.sort();
    Ok(Json(paging.sorted(acls, SORTABLE)?))
}

/// Creates an ACL.
#[utoipa::path(post, path = "/acls", operation_id = "create_acl", tag = "access", request_body = Acl, responses((status = CREATED)))]
pub(super) async fn create(caller: Caller, Body(acl): Body<Acl>) -> ApiResult<StatusCode> {
    let acl = acl.parse()?;
    let checked = acl.check_can_match();
    checked.map_err(|flaw| ApiError::invalid(format!("cannot create the ACL: {flaw}")))?;
    let request = CreateAclsRequest {
        creations: vec![to_creation(&acl)],
    };
    for result in caller.client().send(&request).await?.results {
        check_text(
            result.error_code,
            result.error_message.as_ref(),
            "cannot create the ACL",
        )?;
    }
    Ok(StatusCode::CREATED)
}

/// Deletes exactly one ACL.
#[utoipa::path(delete, path = "/acls", operation_id = "delete_acl", tag = "access", params(Acl), responses((status = NO_CONTENT), (status = NOT_FOUND, body = ApiError)))]
pub(super) async fn delete(caller: Caller, Query(acl): Query<Acl>) -> ApiResult<StatusCode> {
    let acl = to_creation(&acl.parse()?);
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name),
        pattern_type_filter: acl.resource_pattern_type,
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }];

    let mut response = caller.client().send(&DeleteAclsRequest { filters }).await?;
    let result = response.filter_results.pop().unwrap_or_default();
    check_text(
        result.error_code,
        result.error_message.as_ref(),
        "cannot delete the ACL",
    )?;

    if result.matching_acls.is_empty() {
        return Err(ApiError::not_found("there is no such ACL"));
    }
    Ok(StatusCode::NO_CONTENT)
}
