//! DescribeUserScramCredentials: lists SCRAM users.
//!
//! Versions: 0
//! Behaviour: mechanisms and iterations, never keys. Without names all users.
//! Not done: nothing known.

use std::collections::BTreeMap;

use thalweg_metadata::MetadataImage;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use thalweg_wire::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DescribeUserScramCredentials, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.answer(|request, caller| answer(request, &caller.kafka.cluster.image()))
}

fn answer(
    request: DescribeUserScramCredentialsRequest,
    image: &MetadataImage,
) -> DescribeUserScramCredentialsResponse {
    let mut known: BTreeMap<Str, Vec<CredentialInfo>> = BTreeMap::new();
    for kept in image.scram_of_all() {
        let of = known.entry(Str::from(&*kept.user)).or_default();
        of.push(CredentialInfo {
            mechanism: kept.mechanism,
            iterations: kept.iterations,
        });
    }
    let mut wanted: BTreeMap<Str, usize> = BTreeMap::new();
    for user in request.users.unwrap_or_default() {
        *wanted.entry(user.name).or_default() += 1;
    }
    if wanted.is_empty() {
        wanted = known.keys().map(|user| (user.clone(), 1)).collect();
    }
    let results = wanted.into_iter().map(|(user, times)| {
        let found = known.remove(&user).filter(|_| times == 1);
        let (code, words) = match (&found, times) {
            (Some(_), _) => (ErrorCode::None, None),
            (None, 1) => (
                ErrorCode::ResourceNotFound,
                Some("Attempt to describe a user credential that does not exist"),
            ),
            (None, _) => (
                ErrorCode::DuplicateResource,
                Some(
                    "Cannot describe SCRAM credentials for the same user twice in a single request",
                ),
            ),
        };
        DescribeUserScramCredentialsResult {
            error_code: code.code(),
            error_message: words.map(|words| Str::from(format!("{words}: {user}"))),
            credential_infos: found.unwrap_or_default(),
            user,
        }
    });
    DescribeUserScramCredentialsResponse {
        error_message: Some(Str::default()),
        results: results.collect(),
        ..DescribeUserScramCredentialsResponse::default()
    }
}
