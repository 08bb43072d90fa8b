//! DeleteSmartModules: deletes modules that no topic uses.
//!
//! Versions: 0
//! Behaviour: each name for itself. A module that a topic uses stays, and the answer names the topic.
//! Not done: nothing known.

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::delete_smart_modules_response::DeletedSmartModule;
use thalweg_wire::messages::{DeleteSmartModulesRequest, DeleteSmartModulesResponse};

use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DeleteSmartModules, 0, 0, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: DeleteSmartModulesRequest, caller: Caller) -> DeleteSmartModulesResponse {
    let mut results = Vec::with_capacity(request.names.len());
    for name in request.names {
        let removed = caller
            .kafka
            .cluster
            .command(|controller| controller.remove_smart_module(&name))
            .await;
        let removed = removed.map_err(|error| error.refusal()).flatten();
        let (error_code, error_message) = match removed {
            Ok(()) => (ErrorCode::None.code(), None),
            Err(refusal) => errors::refusal(&refusal),
        };
        results.push(DeletedSmartModule {
            name,
            error_code,
            error_message,
        });
    }
    DeleteSmartModulesResponse {
        results,
        ..DeleteSmartModulesResponse::default()
    }
}
