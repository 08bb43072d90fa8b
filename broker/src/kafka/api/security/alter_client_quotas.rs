//! AlterClientQuotas: sets and removes quotas.
//!
//! Versions: 0-1
//! Behaviour: byte rates, request time and controller mutations of users and client ids; connection rates of IP addresses. An entity
//! with an invalid change keeps all of its quotas.
//! Not done: host names as IP entities.

use thalweg_metadata::controller::AlterQuotas;
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::alter_client_quotas_response::{EntityData, EntryData};
use thalweg_wire::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::AlterClientQuotas, 0, 1, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: AlterClientQuotasRequest, caller: Caller) -> AlterClientQuotasResponse {
    let wanted = request.entries.iter().map(|entry| {
        let entity = entry.entity.iter();
        let changes = entry.ops.iter();
        AlterQuotas {
            entity: entity
                .map(|of| {
                    let name = of.entity_name.as_deref();
                    (of.entity_type.to_string(), name.map(str::to_owned))
                })
                .collect(),
            changes: changes
                .map(|of| (of.key.to_string(), (!of.remove).then_some(of.value)))
                .collect(),
        }
    });
    let wanted: Vec<AlterQuotas> = wanted.collect();
    let altered = caller
        .kafka
        .cluster
        .command(|controller| controller.alter_quotas(&wanted, request.validate_only))
        .await;
    let altered = altered.unwrap_or_else(|error| vec![Err(error.refusal()); wanted.len()]);
    let entries = request.entries.into_iter().zip(altered);
    let entries = entries.map(|(entry, outcome)| {
        let (error_code, error_message) = match outcome {
            Ok(()) => (ErrorCode::None.code(), None),
            Err(refusal) => errors::refusal(&refusal),
        };
        let entity = entry.entity.into_iter().map(|of| EntityData {
            entity_type: of.entity_type,
            entity_name: of.entity_name,
        });
        EntryData {
            error_code,
            error_message,
            entity: entity.collect(),
        }
    });
    AlterClientQuotasResponse {
        entries: entries.collect(),
        ..AlterClientQuotasResponse::default()
    }
}
