//! Closes the connections whose SCRAM user or delegation token is removed. A check of each request
//! would not be enough, because a fetch can wait for records for a day.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::timeout;

use super::KafkaApi;
use super::call::Client;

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

/// Completes when the client's credential is revoked.
pub(super) async fn revoked(kafka: &KafkaApi, client: &Client) {
    if !client.login.has_sasl() {
        return pending().await;
    }
    let mut remaining = Duration::MAX;
    loop {
        let _changed_or_expired = timeout(remaining, kafka.credentials_changed.notified()).await;
        let Some((credential, image)) = client.login.credential().zip(kafka.cluster.access_image())
        else {
            remaining = Duration::MAX;
            continue;
        };
        match credential.remaining_ms(&image, kafka.clock.now().wall.0) {
            Some(ms) => remaining = Duration::from_millis(ms.max(1)),
            None => return,
        }
    }
}
