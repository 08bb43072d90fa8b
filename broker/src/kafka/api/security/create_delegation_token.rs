//! CreateDelegationToken: creates a delegation token.
//!
//! Versions: 1-3
//! Behaviour: for oneself, or for others with leave; never for who is not known, or logged in with such a token.
//! Not done: nothing known.

use bytes::Bytes;
use thalweg_credentials::delegation::secret;
use thalweg_metadata::record::DelegationTokenSet;
use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use thalweg_wire::{ApiKey, Str};

use super::delegation::{asker, key, no_time, parts};
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::random::random_uuid;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::CreateDelegationToken, 1, 3, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
    request: CreateDelegationTokenRequest,
    caller: Caller,
) -> CreateDelegationTokenResponse {
    let requester = caller.peer.login.principal();
    let other = request.owner_principal_name.as_ref();
    let owner = match other.filter(|name| !name.is_empty()) {
        Some(name) => {
            let kind = request.owner_principal_type.as_deref().unwrap_or_default();
            format!("{kind}:{name}")
        }
        None => requester.to_string(),
    };
    let (principal_type, principal_name) = parts(&owner);
    let (token_requester_principal_type, token_requester_principal_name) = parts(&requester);
    let named = CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        ..CreateDelegationTokenResponse::default()
    };
    match make(&request, &caller, owner).await {
        Ok((token, hmac)) => CreateDelegationTokenResponse {
            issue_timestamp_ms: token.issued_ms,
            expiry_timestamp_ms: token.ends_ms,
            max_timestamp_ms: token.last_ms,
            token_id: Str::from(&*token.id),
            hmac,
            ..named
        },
        Err(code) => CreateDelegationTokenResponse {
            error_code: code.code(),
            issue_timestamp_ms: no_time(code),
            expiry_timestamp_ms: no_time(code),
            max_timestamp_ms: no_time(code),
            ..named
        },
    }
}

async fn make(
    request: &CreateDelegationTokenRequest,
    caller: &Caller,
    owner: String,
) -> Result<(DelegationTokenSet, Bytes), ErrorCode> {
    let requester = asker(caller)?;
    let rights = caller.rights();
    if *owner != *requester
        && rights.is_some_and(|rights| !rights.user(Operation::CreateTokens, &owner))
    {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    let mut renewers = request.renewers.iter();
    if !owner.starts_with("User:") || renewers.any(|of| &*of.principal_type != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let key = key(caller)?;
    let (last_ms, ends_ms) = caller.kafka.config.delegation_ms();
    let last_ms = match request.max_lifetime_ms {
        ms @ 1.. => ms.min(last_ms),
        _ => last_ms,
    };
    let now_ms = caller.kafka.clock.now().wall.0;
    let renewers = request.renewers.iter();
    let token = DelegationTokenSet {
        id: random_uuid().to_string().into(),
        owner: owner.into(),
        requester: (&*requester).into(),
        renewers: renewers
            .map(|of| format!("User:{}", of.principal_name).into())
            .collect(),
        issued_ms: now_ms,
        last_ms: now_ms.saturating_add(last_ms),
        ends_ms: now_ms.saturating_add(ends_ms.min(last_ms)),
    };
    let kept = token.clone();
    let created = caller
        .kafka
        .cluster
        .command(|controller| controller.create_delegation_token(kept))
        .await;
    created.map_err(|error| error.refusal().code)??;
    let hmac = secret(key, &token.id);
    Ok((token, hmac.into()))
}
