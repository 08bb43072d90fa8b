//! SaslAuthenticate: carries one step of SASL authentication.
//!
//! Versions: 0-2
//! Behaviour: PLAIN, SCRAM and OAUTHBEARER. A refusal comes after a moment, takes as long for names that nobody has as for wrong
//! passwords, and is the last that the client hears. From version 1 on it is told how long its session lasts (KIP-368).
//! Not done: GSSAPI.

use std::rc::Rc;

use bytes::{BufMut, Bytes, BytesMut};
use thalweg_credentials::delegation;
use thalweg_credentials::sasl::{Mechanism, SaslError, ScramKeys};
use thalweg_model::{ErrorCode, Now};
use thalweg_wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::answer::{Answer, Call, Client, Reply};
use crate::kafka::api::Api;
use crate::random::random_uuid;
use crate::security::login::{Delegate, Users};
use crate::security::scram::{USUAL_ITERATIONS, keys_of_nobody, stored_keys};
use crate::telemetry::audit::{Actor, Audit};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::SaslAuthenticate, 0, 2, handle);

fn handle(call: Call) -> Reply {
    let login = &call.peer.login;
    if !login.is_awaited() {
        return if login.is_over() {
            call.answer(|_: SaslAuthenticateRequest, _| {
                let why = "SaslAuthenticate request received after successful authentication";
                refusal(ErrorCode::IllegalSaslState, why)
            })
        } else {
            Reply::Now(Answer::Close(
                "SaslAuthenticate request received before SaslHandshake".to_owned(),
            ))
        };
    }
    call.answer_later(|request: SaslAuthenticateRequest, caller| {
        // What comes behind it is judged by what it says. Only a token whose key is new has to wait.
        let message = &request.auth_bytes;
        let taken = match caller.peer.login.lacks_key(message) {
            Some(tokens) => Err(tokens),
            None => Ok(take(&caller.kafka, &caller.peer, message)),
        };
        async move {
            let taken = match taken {
                Ok(taken) => taken,
                Err(tokens) => {
                    tokens.look_again().await;
                    take(&caller.kafka, &caller.peer, &request.auth_bytes)
                }
            };
            match taken {
                Ok(auth_bytes) => SaslAuthenticateResponse {
                    auth_bytes,
                    session_lifetime_ms: lifetime_ms(&caller.peer),
                    ..SaslAuthenticateResponse::default()
                },
                Err(error) => {
                    tokio::time::sleep(caller.kafka.config.failed_login_delay()).await;
                    refusal(ErrorCode::SaslAuthenticationFailed, &error.to_string())
                }
            }
        }
    })
}

/// How long the client may go on before it logs in again; 0 is for ever.
fn lifetime_ms(peer: &Client) -> i64 {
    let session = peer.login.session().unwrap_or_default();
    i64::try_from(session.as_millis()).unwrap_or(i64::MAX)
}

fn refusal(error: ErrorCode, why: &str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: error.code(),
        error_message: Some(Str::from(why)),
        ..SaslAuthenticateResponse::default()
    }
}

/// A message that comes without a request around it: the answer does, too, and a refusal is the end.
pub(crate) fn take_bare(kafka: &Rc<KafkaApi>, peer: &Client, message: &[u8]) -> Answer {
    match take(kafka, peer, message) {
        Ok(answer) => {
            let mut frame = BytesMut::with_capacity(4 + answer.len());
            frame.put_u32(u32::try_from(answer.len()).expect("a message of a login is short"));
            frame.put_slice(&answer);
            Answer::bytes(frame.freeze())
        }
        Err(error) => Answer::Close(error.to_string()),
    }
}

fn take(kafka: &Rc<KafkaApi>, peer: &Client, message: &[u8]) -> Result<Bytes, SaslError> {
    let taken = peer.login.take(message, &**kafka);
    if let Some(audit) = &kafka.telemetry.audit {
        record(audit, peer, taken.as_ref().err());
    }
    match &taken {
        Ok(_) if peer.login.is_over() => {
            let principal = peer.login.principal();
            tracing::debug!(peer = %peer.address, %principal, "SASL authentication succeeded");
        }
        Ok(_) => {}
        Err(error) => {
            let listener = &peer.listener;
            tracing::warn!(peer = %peer.address, %listener, %error, "SASL authentication failed");
        }
    }
    taken.map(Bytes::from)
}

/// Records the step of a login if it decides the outcome.
fn record(audit: &Audit, peer: &Client, error: Option<&SaslError>) {
    let Some((mechanism, claimed)) = peer.login.attempt() else {
        return;
    };
    let why = match error {
        None if peer.login.is_over() => return audit.login(peer.actor(), mechanism.name(), None),
        // Recorded at once, because the client need not acknowledge it.
        None if peer.login.is_token_rejected() => "invalid token".to_owned(),
        None | Some(SaslError::Token) => return,
        Some(error) => error.to_string(),
    };
    let principal = claimed.unwrap_or_else(|| peer.login.principal());
    let actor = Actor::new(&principal, peer.address, &peer.listener);
    audit.login(actor, mechanism.name(), Some(&why));
}

impl Users for KafkaApi {
    fn scram(&self, mechanism: Mechanism, name: &str) -> ScramKeys {
        let stored = stored_keys(&self.cluster.image(), mechanism, name);
        stored.unwrap_or_else(|| keys_of_nobody(mechanism, name))
    }

    fn delegate(&self, mechanism: Mechanism, id: &str) -> Option<(ScramKeys, Delegate)> {
        let key = self.config.delegation_key()?;
        let image = self.cluster.image();
        let token = image.delegation_token(id)?;
        if token.is_over(self.clock.now().wall.0) {
            return None;
        }
        let secret = delegation::secret(key, id);
        let salt = random_uuid();
        let keys = delegation::keys(mechanism, &secret, salt.as_bytes(), USUAL_ITERATIONS);
        let delegate = Delegate {
            owner: Rc::from(&*token.owner),
            ends_ms: token.ends_ms,
        };
        Some((keys, delegate))
    }

    fn nonce(&self) -> String {
        format!("{}{}", random_uuid(), random_uuid())
    }

    fn now(&self) -> Now {
        self.clock.now()
    }
}
