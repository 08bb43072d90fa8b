//! Authenticates HTTP clients: checks a password or a token, without a SASL exchange, against the
//! users of the Kafka listeners.

use std::num::NonZeroU32;

use thalweg_credentials::sasl::{Mechanism, ScramKeys, constant_time_eq};
use thalweg_metadata::MetadataImage;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::scram::{DEFAULT_ITERATIONS, decoy_keys, stored_keys};
use super::{Certificates, ListenerSecurity, SaslSettings};

const SCRAM: [Mechanism; 2] = [Mechanism::ScramSha256, Mechanism::ScramSha512];

/// The credentials that count for one client. Those of a listener that also requires a certificate
/// count only with one.
pub(crate) struct Accounts<'a> {
    usable: Vec<&'a SaslSettings>,
    certificate_only: Vec<&'a SaslSettings>,
}

impl<'a> Accounts<'a> {
    pub(crate) fn new(
        listeners: impl Iterator<Item = &'a ListenerSecurity>,
        has_certificate: bool,
    ) -> Self {
        let (mut usable, mut certificate_only) = (Vec::new(), Vec::new());
        for listener in listeners {
            let needs_certificate = listener
                .certificates
                .as_ref()
                .is_some_and(Certificates::authenticates_clients);
            let list = if needs_certificate && !has_certificate {
                &mut certificate_only
            } else {
                &mut usable
            };
            list.extend(listener.sasl.as_deref());
        }
        Self {
            usable,
            certificate_only,
        }
    }

    /// The names of the PLAIN users that count.
    pub(crate) fn plain_users(&self) -> Vec<String> {
        let names = self.usable.iter().flat_map(|sasl| sasl.plain.keys());
        names.cloned().collect()
    }

    /// SCRAM users belong to the cluster. They are refused if SCRAM is offered only together with a
    /// certificate.
    fn accepts_scram(&self) -> bool {
        let offer = |listeners: &[&SaslSettings]| {
            listeners
                .iter()
                .any(|sasl| SCRAM.iter().any(|it| sasl.offers(*it)))
        };
        offer(&self.usable) || !offer(&self.certificate_only)
    }

    /// Whether it is the password of a PLAIN user or of a SCRAM user.
    pub(crate) async fn is_password(
        &self,
        image: &MetadataImage,
        name: &str,
        password: String,
        derivations: &Mutex<()>,
    ) -> bool {
        let mut plain = self.usable.iter().filter_map(|sasl| sasl.plain.get(name));
        if !password.is_empty()
            && plain.any(|known| constant_time_eq(known.as_bytes(), password.as_bytes()))
        {
            return true;
        }

        let known = SCRAM.map(|mechanism| Some((mechanism, stored_keys(image, mechanism, name)?)));
        let mut known: Vec<_> = known
            .into_iter()
            .flatten()
            .filter(|_| self.accepts_scram())
            .collect();
        if known.is_empty() {
            // An unknown name takes about as long as a wrong password.
            known.push((SCRAM[0], decoy_keys(SCRAM[0], name)));
        }

        let matches = move |(mechanism, keys): &(Mechanism, ScramKeys)| {
            let iterations = NonZeroU32::new(keys.iterations).unwrap_or(DEFAULT_ITERATIONS);
            let derived = ScramKeys::of(*mechanism, password.as_bytes(), &keys.salt, iterations);
            constant_time_eq(&derived.stored, &keys.stored)
        };
        // One at a time: any client can trigger a key derivation, and cold reads use the same
        // threads.
        let _turn = derivations.lock().await;
        spawn_blocking(move || known.iter().any(matches))
            .await
            .unwrap_or(false)
    }

    /// The subject of a signed token that one of the listeners accepts. Unsigned ones, which prove
    /// nothing, never count.
    pub(crate) async fn bearer_of(&self, token: &str, now_ms: i64) -> Option<String> {
        let validators = self.usable.iter().filter_map(|sasl| sasl.tokens());
        for tokens in validators.filter(|validator| validator.source.is_some()) {
            if tokens.lacks_key(token) {
                tokens.refresh_keys().await;
            }
            if let Ok(bearer) = tokens.check(token, now_ms) {
                return Some(bearer.name);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn password_checks_do_not_queue_ahead_of_cold_reads() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build();
        runtime.unwrap().block_on(async {
            let accounts = Accounts::new([].into_iter(), false);
            let (image, derivations) = (MetadataImage::default(), Mutex::new(()));
            let login = |_| Box::pin(accounts.is_password(&image, "a", "b".into(), &derivations));
            let mut logins: Vec<_> = (0..20).map(login).collect();
            logins.retain_mut(|login| login.now_or_never().is_none());
            // Simulates a cold read. The single thread runs its tasks in order.
            spawn_blocking(|| ()).await.unwrap();
            let last = logins.last_mut().unwrap();
            assert!(
                last.now_or_never().is_none(),
                "all logins ran before the read"
            );
        });
    }
}
