//! Closes the connections whose SCRAM user or delegation token is removed. A check of each request
//! would not be enough, because a fetch can wait for records for a day.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::timeout;

use super::KafkaApi;
use super::call::Client;
use crate::net::close_reason::CloseReason;

/// Wakes the connections at each change of a credential, and at no other change of the metadata.
pub(super) async fn watch_credentials(kafka: Rc<KafkaApi>) {
    loop {
        let before = kafka.cluster.image();
        kafka.cluster.image_changed().await;
        if !kafka.cluster.image().shares_credentials_with(&before) {
            kafka.credentials_changed.notify_waiters();
        }
    }
}

/// How long the client's credential stays valid, unless it is removed.
///
/// # Errors
/// It is revoked.
pub(super) fn validity(kafka: &KafkaApi, client: &Client) -> Result<Duration, CloseReason> {
    let Some(credential) = client.login.credential() else {
        return Ok(Duration::MAX);
    };
    let Some(image) = kafka.cluster.access_image() else {
        return Ok(Duration::MAX);
    };
    match credential.remaining_ms(&image, kafka.clock.now().wall.0) {
        Some(ms) => Ok(Duration::from_millis(ms.max(1))),
        None => Err(CloseReason::Refused(format!(
            "the credentials of {} were removed",
            client.login.principal()
        ))),
    }
}

/// Completes when the client's credential is revoked.
pub(super) async fn revoked(kafka: &KafkaApi, client: &Client) -> CloseReason {
    if !client.login.has_sasl() {
        return pending().await;
    }
    let mut remaining = Duration::MAX;
    loop {
        let _changed_or_expired = timeout(remaining, kafka.credentials_changed.notified()).await;
        match validity(kafka, client) {
            Ok(validity) => remaining = validity,
            Err(reason) => return reason,
        }
    }
}
