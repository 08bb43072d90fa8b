//! SCRAM users.

use std::num::NonZeroU32;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_model::acl::{Operation, ResourceType};
use utoipa::ToSchema;

use super::listing::{Listing, Paging};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::{Body, Query};

const ITERATIONS: NonZeroU32 = NonZeroU32::new(8_192).expect("it is not zero");

#[derive(Serialize, ToSchema)]
pub(super) struct User {
    name: String,
    /// Those of SCRAM.
    mechanisms: Vec<String>,
    /// Whether this broker's properties also have a PLAIN password for the name. Nothing here
    /// changes that one.
    in_file: bool,
}

impl User {
    fn new(caller: &Caller, name: String, mechanisms: Vec<String>) -> Self {
        Self {
            in_file: caller.guard.node.has_plain_user(&name),
            name,
            mechanisms,
        }
    }
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Password {
    password: String,
}

/// Lists SCRAM users.
#[utoipa::path(get, path = "/users", operation_id = "list_users", tag = "access", params(Paging), responses((status = OK, body = Listing<User>)))]
pub(super) async fn list(
    caller: Caller,
    Query(paging): Query<Paging>,
) -> ApiResult<Json<Listing<User>>> {
    let mut users = caller.client().users().await?;
    users.sort();
    let users = users
        .into_iter()
        .map(|(name, mechanisms)| User::new(&caller, name, mechanisms));
    let found = users.filter(|it| paging.matches_search(&it.name));
    Ok(Json(paging.sorted(found.collect(), &["name"])?))
}

/// Says which passwords a name has, if any.
#[utoipa::path(get, path = "/users/{user}", operation_id = "describe_user", tag = "access", params(("user" = String, Path)), responses((status = OK, body = User)))]
pub(super) async fn describe(caller: Caller, Path(name): Path<String>) -> ApiResult<Json<User>> {
    let mut users = caller.client().users().await?.into_iter();
    let mechanisms = users
        .find(|(known, _)| *known == name)
        .unwrap_or_default()
        .1;
    Ok(Json(User::new(&caller, name, mechanisms)))
}

/// Creates a user or changes the password, for both SCRAM mechanisms.
#[utoipa::path(put, path = "/users/{user}", operation_id = "set_user", tag = "access", params(("user" = String, Path)), request_body = Password,
    responses((status = NO_CONTENT)))]
pub(super) async fn set(
    caller: Caller,
    Path(name): Path<String>,
    Body(body): Body<Password>,
) -> ApiResult<StatusCode> {
    // The broker checks this too, but only after the password is hashed, which takes milliseconds.
    let cluster = (ResourceType::Cluster, "kafka-cluster");
    if !caller.is_authorized(Operation::Alter, cluster) {
        return Err(ApiError::new(
            403,
            "setting a password needs ALTER on the cluster",
        ));
    }
    if body.password.is_empty() {
        return Err(ApiError::invalid("the password is empty"));
    }
    let mut salt = [0; 16];
    getrandom::fill(&mut salt).map_err(|error| ApiError::new(500, error.to_string()))?;
    caller
        .client()
        .set_password((&name, &body.password), None, &salt, ITERATIONS)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a user. The user's ACLs stay.
#[utoipa::path(delete, path = "/users/{user}", operation_id = "delete_user", tag = "access", params(("user" = String, Path)), responses((status = NO_CONTENT)))]
pub(super) async fn delete(caller: Caller, Path(name): Path<String>) -> ApiResult<StatusCode> {
    caller.client().delete_user(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
