//! CreateAcls: creates ACLs.
//!
//! Versions: 1-3
//! Behaviour: each ACL is created or rejected independently; an existing one is left as it is.
//! Without an authorizer it returns `SECURITY_DISABLED`, as Kafka does.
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
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::random::random_uuid;
use crate::task::collect_in_turns;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::CreateAcls, 1, 3, handle).for_controller();

/// So many ACLs of a request take effect together. Kafka refuses a request with more.
const ATOMIC_ACLS_MAX: usize = 10_000;

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: CreateAclsRequest, caller: Caller) -> CreateAclsResponse {
    let respond = |results| CreateAclsResponse {
        results,
        ..CreateAclsResponse::default()
    };
    if caller.kafka.config.authorizer().is_none() {
        let refused = AclCreationResult {
            error_code: ErrorCode::SecurityDisabled.code(),
            error_message: Some(Str::from(NO_AUTHORIZER)),
        };
        return respond(vec![refused; request.creations.len()]);
    }

    let parsed = collect_in_turns(request.creations.iter().map(parse_acl)).await;
    let valid: Vec<Acl> = parsed.iter().flatten().cloned().collect();
    let mut created = Vec::with_capacity(valid.len());
    for acls in valid.chunks(ATOMIC_ACLS_MAX) {
        let cluster = &caller.kafka.cluster;
        match cluster
            .command(|controller| controller.create_acls(acls, random_uuid))
            .await
        {
            Ok(results) => created.extend(results),
            Err(error) => {
                // A later ACL may allow what one of these was to deny.
                created.resize(valid.len(), Err(error.refusal()));
                break;
            }
        }
    }

    let mut created = created.into_iter();
    let results = parsed.into_iter().map(|parsed| {
        let outcome = parsed.and_then(|_| created.next().unwrap_or(Ok(())));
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

fn parse_acl(creation: &AclCreation) -> Result<Acl, Refusal> {
    fn known<T>(found: Option<T>, field: &str, code: i8) -> Result<T, Refusal> {
        let message = || format!("Invalid {field} {code}");
        found.ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, message()))
    }
    let resource = ResourceType::numbered(creation.resource_type);
    let pattern = PatternType::numbered(creation.resource_pattern_type);
    let operation = Operation::numbered(creation.operation);
    let permission = Permission::numbered(creation.permission_type);
    Ok(Acl {
        resource: known(resource, "resourceType", creation.resource_type)?,
        pattern: known(pattern, "patternType", creation.resource_pattern_type)?,
        name: (&*creation.resource_name).into(),
        principal: (&*creation.principal).into(),
        host: (&*creation.host).into(),
        operation: known(operation, "operation", creation.operation)?,
        permission: known(permission, "permissionType", creation.permission_type)?,
    })
}
