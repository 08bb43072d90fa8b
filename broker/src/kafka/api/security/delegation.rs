//! What the requests about delegation tokens share.

use std::rc::Rc;

use thalweg_credentials::delegation::secret;
use thalweg_credentials::sasl::is_same;
use thalweg_metadata::controller::TokenChange;
use thalweg_model::ErrorCode;
use thalweg_wire::Str;

use crate::kafka::answer::Caller;
use crate::security::ANONYMOUS;

/// What stands in place of a time where something is refused: Kafka's controller says 0, and whoever is before it -1.
pub(super) fn no_time(why: ErrorCode) -> i64 {
    let is_before = matches!(
        why,
        ErrorCode::DelegationTokenRequestNotAllowed
            | ErrorCode::DelegationTokenAuthorizationFailed
            | ErrorCode::InvalidPrincipalType
    );
    -i64::from(is_before)
}

/// Who asks for tokens, if he may have any: somebody who is known, and not by a token.
pub(super) fn asker(caller: &Caller) -> Result<Rc<str>, ErrorCode> {
    let asker = caller.peer.login.delegator();
    if *asker == *ANONYMOUS {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    Ok(asker)
}

/// Of what secrets are made.
pub(super) fn key(caller: &Caller) -> Result<&str, ErrorCode> {
    let key = caller.kafka.config.delegation_key();
    key.ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Kind and name of somebody, as answers have them.
pub(super) fn parts(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
    (Str::from(kind), Str::from(name))
}

/// Changes the token that has a secret; until when it is good.
pub(super) async fn change(
    caller: &Caller,
    shown: &[u8],
    change: TokenChange,
) -> Result<i64, ErrorCode> {
    let asker = asker(caller)?;
    let key = key(caller)?;
    let now_ms = caller.kafka.clock.now().wall.0;
    let changed = caller.kafka.cluster.command(|controller| {
        let mut all = controller.image().delegation_tokens();
        let found = all.find(|token| is_same(&secret(key, &token.id), shown));
        let id = found.map(|token| &*token.id);
        controller.change_delegation_token((id, &asker), change, now_ms)
    });
    changed.await.map_err(|error| error.refusal().code)?
}
