//! AlterLink: creates, changes, pauses, resumes, promotes or deletes a link.
//!
//! Versions: 0
//! Behaviour: creating and changing a link first connect to its source. An unsafe promotion gets
//! `POLICY_VIOLATION` with one notice per reason, unless it is forced. The response comes when the
//! promotion has begun; DescribeLinks tells when it is complete.
//! Not done: settings that name files are not supported.

use thalweg_wire::ApiKey;
use thalweg_wire::messages::{AlterLinkRequest, AlterLinkResponse};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::AlterLink, 0, 0, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: AlterLinkRequest, caller: Caller) -> AlterLinkResponse {
    let (result, details) = caller.kafka.links.alter(&request).await;
    let (error_code, error_message) = result
        .err()
        .as_ref()
        .map(errors::refusal)
        .unwrap_or_default();
    AlterLinkResponse {
        error_code,
        error_message,
        notices: details.notices.into_iter().map(Into::into).collect(),
        obstacle: details.obstacle.map_or(0, |it| it as i8),
        ..AlterLinkResponse::default()
    }
}
