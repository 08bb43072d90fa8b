//! SaslAuthenticate: carries one step of SASL authentication.
//!
//! Versions: 0-2
//! Behaviour: PLAIN, SCRAM, OAUTHBEARER and GSSAPI. A failure is reported after a delay, takes as
//! long for an unknown user as for a wrong password, and is the last response on the connection.
//! From version 1 the response has the session lifetime (KIP-368).
//! Not done: GSSAPI has no security layer, as in Kafka.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::{BufMut, Bytes, BytesMut};
use thalweg_credentials::delegation;
use thalweg_credentials::sasl::{Mechanism, SaslError, ScramKeys};
use thalweg_model::{ErrorCode, Now};
use thalweg_wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Client, Outcome, Reply};
use crate::random::random_uuid;
use crate::security::authentication::{TokenOwner, Users};
use crate::security::kerberos::ReplayCache;
use crate::security::scram::{DEFAULT_ITERATIONS, decoy_keys, stored_keys};
use crate::security::stored_credential::StoredCredential;
use crate::telemetry::audit::{Actor, Audit};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::SaslAuthenticate, 0, 2, handle);

fn handle(call: Call) -> Reply {
    let login = &call.peer.login;
    if !login.expects_message() {
        return if login.is_complete() {
            call.respond(|_: SaslAuthenticateRequest, _| {
                let reason = "SaslAuthenticate request received after successful authentication";
                error_response(ErrorCode::IllegalSaslState, reason)
            })
        } else {
            Reply::Now(Outcome::Close(
                "SaslAuthenticate request received before SaslHandshake".to_owned(),
            ))
        };
    }

    call.respond_later(|request: SaslAuthenticateRequest, caller| {
        // Run the step now, because later requests on the connection depend on its result. Only a
        // token signed with an unknown key has to wait.
        let message = &request.auth_bytes;
        let result = match caller.peer.login.validator_missing_key(message) {
            Some(tokens) => Err(tokens),
            None => Ok(step(&caller.kafka, &caller.peer, message)),
        };

        async move {
            let result = match result {
                Ok(result) => result,
                Err(tokens) => {
                    tokens.refresh_keys().await;
                    step(&caller.kafka, &caller.peer, &request.auth_bytes)
                }
            };
            match result {
                Ok(auth_bytes) => SaslAuthenticateResponse {
                    auth_bytes,
                    session_lifetime_ms: lifetime_ms(&caller.peer),
                    ..SaslAuthenticateResponse::default()
                },
                Err(error) => {
                    tokio::time::sleep(caller.kafka.config.failed_authentication_delay()).await;
                    error_response(ErrorCode::SaslAuthenticationFailed, &error.to_string())
                }
            }
        }
    })
}

/// The time until the client must re-authenticate; 0 means never.
fn lifetime_ms(peer: &Client) -> i64 {
    let session = peer.login.session_lifetime().unwrap_or_default();
    i64::try_from(session.as_millis()).unwrap_or(i64::MAX)
}

fn error_response(error: ErrorCode, reason: &str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: error.code(),
        error_message: Some(Str::from(reason)),
        ..SaslAuthenticateResponse::default()
    }
}

/// Handles a raw SASL token, sent without a Kafka request header. The response is raw too, and a
/// failure closes the connection.
pub(crate) fn step_raw(kafka: &Rc<KafkaApi>, peer: &Client, message: &[u8]) -> Outcome {
    match step(kafka, peer, message) {
        Ok(_) if peer.login.has_completed_gssapi() => Outcome::NoResponse,
        Ok(response) => {
            let mut frame = BytesMut::with_capacity(4 + response.len());
            frame.put_u32(u32::try_from(response.len()).expect("a SASL message is short"));
            frame.put_slice(&response);
            Outcome::bytes(frame.freeze())
        }
        Err(error) => Outcome::Close(error.to_string()),
    }
}

fn step(kafka: &Rc<KafkaApi>, peer: &Client, message: &[u8]) -> Result<Bytes, SaslError> {
    let result = peer.login.process(message, &**kafka);
    if let Some(audit) = &kafka.telemetry.audit {
        audit_step(audit, peer, result.as_ref().err());
    }
    match &result {
        Ok(_) if peer.login.is_complete() => {
            let principal = peer.login.principal();
            tracing::debug!(peer = %peer.address, %principal, "SASL authentication succeeded");
        }
        Ok(_) => {}
        Err(error) => {
            let listener = &peer.listener;
            tracing::warn!(peer = %peer.address, %listener, %error, "SASL authentication failed");
        }
    }
    result.map(Bytes::from)
}

/// Writes an audit event if this step decides the authentication's outcome.
fn audit_step(audit: &Audit, peer: &Client, error: Option<&SaslError>) {
    let Some((mechanism, claimed)) = peer.login.attempt() else {
        return;
    };
    let reason = match error {
        None if peer.login.is_complete() => {
            return audit.login(peer.actor(), mechanism.name(), None);
        }
        // Recorded at once, because the client need not acknowledge it.
        None if peer.login.is_token_rejected() => "invalid token".to_owned(),
        None | Some(SaslError::Token) => return,
        Some(error) => error.to_string(),
    };
    let principal = claimed.unwrap_or_else(|| peer.login.principal());
    let actor = Actor::new(&principal, peer.address, &peer.listener);
    audit.login(actor, mechanism.name(), Some(&reason));
}

impl Users for KafkaApi {
    fn scram(&self, mechanism: Mechanism, name: &str) -> ScramKeys {
        let image = self.cluster.access_image();
        let stored = image.and_then(|image| stored_keys(&image, mechanism, name));
        stored.unwrap_or_else(|| decoy_keys(mechanism, name))
    }

    fn delegate(&self, mechanism: Mechanism, id: &str) -> Option<(ScramKeys, TokenOwner)> {
        let key = self.config.delegation_key()?;
        let image = self.cluster.access_image()?;
        let token = image.delegation_token(id)?;
        if token.is_expired(self.clock.now().wall.0) {
            return None;
        }
        let secret = delegation::secret(key, id);
        let salt = random_uuid();
        let keys = delegation::keys(mechanism, &secret, salt.as_bytes(), DEFAULT_ITERATIONS);
        let delegate = TokenOwner {
            owner: Rc::from(&*token.owner),
            expiry_ms: token.ends_ms,
        };
        Some((keys, delegate))
    }

    fn is_valid(&self, credential: &StoredCredential) -> bool {
        let (image, now) = (self.cluster.access_image(), self.clock.now().wall);
        image.is_some_and(|image| credential.remaining_ms(&image, now.0).is_some())
    }

    fn nonce(&self) -> String {
        format!("{}{}", random_uuid(), random_uuid())
    }

    fn replays(&self) -> &RefCell<ReplayCache> {
        &self.replays
    }

    fn now(&self) -> Now {
        self.clock.now()
    }
}
