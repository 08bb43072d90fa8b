//! CreateAcls: creates ACLs.
//!
//! Versions: 1-3
//! Behaviour: each rule is made or refused by itself; one that is there already stays. Where access is not controlled,
//! `SECURITY_DISABLED`, as in Kafka.
//! Not done: nothing known.

use thalweg_metadata::acl::Acl;
use thalweg_metadata::controller::Refusal;
use thalweg_model::ErrorCode;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::messages::create_acls_request::AclCreation;
use thalweg_wire::messages::create_acls_response::AclCreationResult;
use thalweg_wire::messages::{CreateAclsRequest, CreateAclsResponse};
use thalweg_wire::{ApiKey, Str};

use super::describe_acls::NO_AUTHORIZER;
use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::random::random_uuid;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::CreateAcls, 1, 3, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: CreateAclsRequest, caller: Caller) -> CreateAclsResponse {
    let respond = |results| CreateAclsResponse {
        results,
        ..CreateAclsResponse::default()
    };
    if caller.kafka.config.access().is_none() {
        let refused = AclCreationResult {
            error_code: ErrorCode::SecurityDisabled.code(),
            error_message: Some(Str::from(NO_AUTHORIZER)),
        };
        return respond(vec![refused; request.creations.len()]);
    }
    let asked: Vec<_> = request.creations.iter().map(wanted).collect();
    let good: Vec<Acl> = asked.iter().flatten().cloned().collect();
    let created = caller
        .kafka
        .cluster
        .command(|controller| controller.create_acls(&good, random_uuid))
        .await;
    let created = created.unwrap_or_else(|error| vec![Err(error.refusal()); good.len()]);
    let mut created = created.into_iter();
    let results = asked.into_iter().map(|asked| {
        let outcome = asked.and_then(|_| created.next().unwrap_or(Ok(())));
        let (error_code, error_message) = match outcome {
            Ok(()) => (ErrorCode::None.code(), None),
            Err(refusal) => errors::refusal(&refusal),
        };
        AclCreationResult {
            error_code,
            error_message,
        }
    });
    respond(results.collect())
}

fn wanted(of: &AclCreation) -> Result<Acl, Refusal> {
    fn known<T>(found: Option<T>, what: &str, number: i8) -> Result<T, Refusal> {
        let why = || format!("Invalid {what} {number}");
        found.ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, why()))
    }
    let resource = ResourceType::numbered(of.resource_type);
    let pattern = PatternType::numbered(of.resource_pattern_type);
    let operation = Operation::numbered(of.operation);
    let permission = Permission::numbered(of.permission_type);
    Ok(Acl {
        resource: known(resource, "resourceType", of.resource_type)?,
        pattern: known(pattern, "patternType", of.resource_pattern_type)?,
        name: (&*of.resource_name).into(),
        principal: (&*of.principal).into(),
        host: (&*of.host).into(),
        operation: known(operation, "operation", of.operation)?,
        permission: known(permission, "permissionType", of.permission_type)?,
    })
}
