//! ExpireDelegationToken: expires a delegation token, or shortens its lifetime.
//!
//! Versions: 1-2
//! Behaviour: for its owner, and for those that were named when it was made.
//! Not done: nothing known.

use thalweg_metadata::controller::TokenChange;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use super::delegation::{change, no_time};
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::ExpireDelegationToken, 1, 2, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
    request: ExpireDelegationTokenRequest,
    caller: Caller,
) -> ExpireDelegationTokenResponse {
    let change = match request.expiry_time_period_ms {
        ms @ 0.. => TokenChange::Lasts(ms),
        _ => TokenChange::Ends,
    };
    let changed = self::change(&caller, &request.hmac, change).await;
    ExpireDelegationTokenResponse {
        error_code: changed.err().map_or(0, |code| code.code()),
        expiry_timestamp_ms: changed.unwrap_or_else(no_time),
        ..ExpireDelegationTokenResponse::default()
    }
}
