//! AlterUserScramCredentials: sets and deletes SCRAM credentials.
//!
//! Versions: 0
//! Behaviour: what is kept is made of the hashed password that the client sends; a later login needs the password. Of a user that is
//! refused nothing changes. A change holds for the next login.
//! Not done: nothing known.

use std::num::NonZeroU32;

use bytes::Bytes;
use thalweg_credentials::sasl::{Mechanism, ScramKeys};
use thalweg_metadata::controller::AlterUsers;
use thalweg_metadata::record::{ScramRemoved, ScramSet};
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use thalweg_wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use thalweg_wire::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::AlterUserScramCredentials, 0, 0, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
    request: AlterUserScramCredentialsRequest,
    caller: Caller,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.iter().map(|of| ScramRemoved {
        user: (&*of.name).into(),
        mechanism: of.mechanism,
    });
    let command = AlterUsers {
        removed: deletions.collect(),
        set: request.upsertions.iter().map(kept).collect(),
    };
    let named = request.deletions.into_iter().map(|of| of.name);
    let mut named: Vec<_> = named
        .chain(request.upsertions.into_iter().map(|of| of.name))
        .collect();
    named.sort();
    named.dedup();
    let altered = caller
        .kafka
        .cluster
        .command(|controller| controller.alter_users(command))
        .await;
    let altered = altered.map_err(|error| error.refusal());
    let results = named.into_iter().map(|user| {
        let outcome = match &altered {
            Ok(all) => all.get(&*user).map_or(Ok(&()), Result::as_ref),
            Err(refusal) => Err(refusal),
        };
        let (error_code, error_message) = match outcome {
            Ok(_) => (ErrorCode::None.code(), None),
            Err(refusal) => errors::refusal(refusal),
        };
        AlterUserScramCredentialsResult {
            user,
            error_code,
            error_message,
        }
    });
    AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..AlterUserScramCredentialsResponse::default()
    }
}

/// What is kept of a password. The controller refuses what cannot be, so that numbers are passed on as they come.
fn kept(of: &ScramCredentialUpsertion) -> ScramSet {
    let iterations = u32::try_from(of.iterations).ok().and_then(NonZeroU32::new);
    let keys = ScramKeys::of_salted(
        Mechanism::numbered(of.mechanism).unwrap_or(Mechanism::ScramSha256),
        &of.salted_password,
        &of.salt,
        iterations.unwrap_or(NonZeroU32::MIN),
    );
    ScramSet {
        user: (&*of.name).into(),
        mechanism: of.mechanism,
        salt: Bytes::from(keys.salt),
        stored_key: Bytes::from(keys.stored),
        server_key: Bytes::from(keys.server),
        iterations: of.iterations,
    }
}
