//! StreamsGroupTopologyDescriptionUpdate: uploads a topology description (KIP-1331).
//!
//! Versions: 0
//! Behaviour: refused, as by a Kafka without the plugin that keeps descriptions. No heartbeat asks a member for one.
//! Not done: keeping descriptions.

use thalweg_model::ErrorCode;
use thalweg_wire::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::StreamsGroupTopologyDescriptionUpdate, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.answer(|_: StreamsGroupTopologyDescriptionUpdateRequest, _| {
        let why = "The broker has no streams group topology description plugin configured.";
        StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: ErrorCode::UnsupportedVersion.code(),
            error_message: Some(Str::from(why)),
            ..StreamsGroupTopologyDescriptionUpdateResponse::default()
        }
    })
}
