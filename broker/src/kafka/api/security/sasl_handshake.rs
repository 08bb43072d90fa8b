//! SaslHandshake: selects the SASL mechanism.
//!
//! Versions: 0-1
//! Behaviour: after version 0 the messages of the login come as they are, after version 1 inside of SaslAuthenticate. A mechanism that the
//! listener does not have is answered with those that it has. Where nobody logs in, or after the login, `ILLEGAL_SASL_STATE`.
//! A client whose session has an end may log in again on the same connection (KIP-368), at most once a second.
//! Not done: GSSAPI.

use thalweg_model::ErrorCode;
use thalweg_wire::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::security::login::Misstep;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::SaslHandshake, 0, 1, handle);

fn handle(call: Call) -> Reply {
    call.answer(|request, caller| answer(&request, caller))
}

fn answer(request: &SaslHandshakeRequest, caller: &Caller) -> SaslHandshakeResponse {
    let (login, now) = (&caller.peer.login, caller.kafka.clock.tick());
    let error = match login.choose(&request.mechanism, caller.version == 0, now) {
        Ok(()) => ErrorCode::None,
        Err(Misstep::Mechanism) => ErrorCode::UnsupportedSaslMechanism,
        Err(Misstep::NotNow) => ErrorCode::IllegalSaslState,
    };
    let mechanisms = login.mechanisms().into_iter().map(Str::from);
    SaslHandshakeResponse {
        error_code: error.code(),
        mechanisms: mechanisms.collect(),
    }
}
