//! Stores, lists and deletes SmartModules, in the same library that `thalweg smartmodule` uses.

use std::rc::Rc;

use bytes::Bytes;
use thalweg_model::acl::Operation;
use thalweg_wire::codec::DecodeError;
use thalweg_wire::fluvio::admin::{CreateHead, Delete, Status};
use thalweg_wire::fluvio::objects::{NoStatus, Object, SmartModuleSpec};
use thalweg_wire::fluvio::{ErrorCode, decode};
use thalweg_wire::messages::{
    DeleteSmartModulesRequest, DescribeSmartModulesRequest, StoreSmartModuleRequest,
};

use super::super::{errors, objects};
use super::{Session, status};

const VERSION: i16 = 0;

/// Leaves time to compile the module on a controller that may be another node.
const REQUEST_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

fn is_denied(session: &Session, api: &'static str, operation: Operation) -> bool {
    session
        .kafka
        .rights_for(api)
        .is_some_and(|rights| !rights.cluster(operation))
}

pub(super) async fn create(
    session: &Rc<Session>,
    body: &Bytes,
    version: i16,
) -> Result<Status, DecodeError> {
    let (head, spec): (CreateHead, SmartModuleSpec) = decode(body, version)?;
    let name = head.name;
    if is_denied(session, "StoreSmartModule", Operation::Alter) {
        return Ok(status(name, ErrorCode::PermissionDenied, None));
    }
    let request = StoreSmartModuleRequest {
        name: name.clone(),
        module: spec.wasm,
        // In Fluvio, creating a module replaces one of the same name.
        replace: true,
        validate_only: head.dry_run,
    };
    let controller = session.fluvio.cluster.controller();
    let pending = session
        .kafka
        .request_at(controller, &request, VERSION, REQUEST_TIMEOUT);
    Ok(match pending.await {
        Ok(response) if response.error_code == 0 => status(name, ErrorCode::None, None),
        Ok(response) => {
            let error = ErrorCode::SmartModuleInvalid {
                error: response.error_message.clone().unwrap_or_default(),
                name: Some(name.clone()),
            };
            status(name, error, response.error_message)
        }
        Err(error) => status(name, errors::from_request_error(&error), None),
    })
}

pub(super) async fn delete(session: &Rc<Session>, delete: Delete) -> Status {
    let name = delete.name;
    if is_denied(session, "DeleteSmartModules", Operation::Alter) {
        return status(name, ErrorCode::PermissionDenied, None);
    }
    if session.fluvio.cluster.image().smart_module(&name).is_none() {
        let error = ErrorCode::SmartModuleNotFound { name: name.clone() };
        return status(name, error, None);
    }
    let request = DeleteSmartModulesRequest {
        names: vec![name.clone()],
    };
    let controller = session.fluvio.cluster.controller();
    let pending = session
        .kafka
        .request_at(controller, &request, VERSION, REQUEST_TIMEOUT);
    match pending.await {
        Ok(response) => {
            let result = response.results.into_iter().next().unwrap_or_default();
            let error = errors::from_kafka(result.error_code, result.error_message.as_ref());
            status(name, error, result.error_message)
        }
        Err(error) => status(name, errors::from_request_error(&error), None),
    }
}

/// Lists all modules. A summary leaves out their code.
pub(super) async fn all(
    session: &Rc<Session>,
    summary: bool,
) -> Vec<Object<SmartModuleSpec, NoStatus>> {
    if summary {
        return objects::smart_modules(&session.fluvio, session.kafka.rights().as_ref());
    }
    if is_denied(session, "DescribeSmartModules", Operation::Describe) {
        return Vec::new();
    }
    let request = DescribeSmartModulesRequest {
        names: None,
        include_modules: true,
    };
    let described = match session.kafka.request(&request, VERSION).await {
        Ok(response) => response.smart_modules,
        Err(error) => {
            tracing::warn!(%error, "SmartModules cannot be listed for a Fluvio client");
            Vec::new()
        }
    };
    let modules = described.into_iter().map(|module| {
        let bytes = u32::try_from(module.bytes).unwrap_or(0);
        objects::smart_module(module.name, bytes, module.module.unwrap_or_default())
    });
    modules.collect()
}
