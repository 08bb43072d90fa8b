//! SmartModules stored, listed and deleted by Fluvio's clients. They are those of `thalweg smartmodule`.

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

/// Compiling takes a part of a second, and the controller may be elsewhere.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(30);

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
        // As Fluvio does: the name means the new module from now on.
        replace: true,
        validate_only: head.dry_run,
    };
    let controller = session.fluvio.cluster.controller();
    let asked = session
        .kafka
        .ask_at(controller, &request, VERSION, PATIENCE);
    Ok(match asked.await {
        Ok(answer) if answer.error_code == 0 => status(name, ErrorCode::None, None),
        Ok(answer) => {
            let error = ErrorCode::SmartModuleInvalid {
                error: answer.error_message.clone().unwrap_or_default(),
                name: Some(name.clone()),
            };
            status(name, error, answer.error_message)
        }
        Err(error) => status(name, errors::unanswered(&error), None),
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
    let asked = session
        .kafka
        .ask_at(controller, &request, VERSION, PATIENCE);
    match asked.await {
        Ok(answer) => {
            let result = answer.results.into_iter().next().unwrap_or_default();
            let error = errors::told(result.error_code, result.error_message.as_ref());
            status(name, error, result.error_message)
        }
        Err(error) => status(name, errors::unanswered(&error), None),
    }
}

/// All modules, with their code unless a summary will do.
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
    let described = match session.kafka.ask(&request, VERSION).await {
        Ok(answer) => answer.smart_modules,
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
