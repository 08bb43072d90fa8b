//! Checks a password or a token that arrives whole, as over HTTP, against the users of the Kafka listeners.

use std::num::NonZeroU32;

use thalweg_credentials::sasl::{Mechanism, ScramKeys, is_same};
use thalweg_metadata::MetadataImage;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::scram::{USUAL_ITERATIONS, keys_of_nobody, stored_keys};
use super::{Certificates, Guard, Rules};

const SCRAM: [Mechanism; 2] = [Mechanism::ScramSha256, Mechanism::ScramSha512];

/// The credentials that count for one client. Those of a listener that also requires a certificate count only with one.
pub(crate) struct Accounts<'a> {
    open: Vec<&'a Rules>,
    closed: Vec<&'a Rules>,
}

impl<'a> Accounts<'a> {
    pub(crate) fn new(listeners: impl Iterator<Item = &'a Guard>, has_certificate: bool) -> Self {
        let (mut open, mut closed) = (Vec::new(), Vec::new());
        for listener in listeners {
            let needs_certificate = listener
                .certificates
                .as_ref()
                .is_some_and(Certificates::authenticates_clients);
            let list = if needs_certificate && !has_certificate {
                &mut closed
            } else {
                &mut open
            };
            list.extend(listener.rules.as_deref());
        }
        Self { open, closed }
    }

    /// SCRAM users belong to the cluster. They are refused if SCRAM is offered only together with a certificate.
    fn accepts_scram(&self) -> bool {
        let offer = |listeners: &[&Rules]| {
            listeners
                .iter()
                .any(|rules| SCRAM.iter().any(|it| rules.offers(*it)))
        };
        offer(&self.open) || !offer(&self.closed)
    }

    /// Whether it is the password of a PLAIN user or of a SCRAM user.
    pub(crate) async fn is_password(
        &self,
        image: &MetadataImage,
        (name, password): (&str, String),
        derivations: &Mutex<()>,
    ) -> bool {
        let mut plain = self.open.iter().filter_map(|rules| rules.plain.get(name));
        if !password.is_empty() && plain.any(|known| is_same(known.as_bytes(), password.as_bytes()))
        {
            return true;
        }
        let known = SCRAM.map(|of| Some((of, stored_keys(image, of, name)?)));
        let mut known: Vec<_> = known
            .into_iter()
            .flatten()
            .filter(|_| self.accepts_scram())
            .collect();
        if known.is_empty() {
            // An unknown name takes about as long as a wrong password.
            known.push((SCRAM[0], keys_of_nobody(SCRAM[0], name)));
        }
        let fits = move |(mechanism, keys): &(Mechanism, ScramKeys)| {
            let iterations = NonZeroU32::new(keys.iterations).unwrap_or(USUAL_ITERATIONS);
            let derived = ScramKeys::of(*mechanism, password.as_bytes(), &keys.salt, iterations);
            is_same(&derived.stored, &keys.stored)
        };
        // One at a time: anybody can ask for a derivation, and cold reads wait for the same threads.
        let _turn = derivations.lock().await;
        spawn_blocking(move || known.iter().any(fits))
            .await
            .unwrap_or(false)
    }

    /// The subject of a signed token that one of the listeners accepts. Unsigned ones, which prove nothing, never count.
    pub(crate) async fn bearer_of(&self, token: &str, now_ms: i64) -> Option<String> {
        let validators = self.open.iter().filter_map(|rules| rules.tokens());
        for tokens in validators.filter(|of| of.source.is_some()) {
            if tokens.lacks_key(token) {
                tokens.look_again().await;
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
    fn logins_do_not_queue_before_cold_reads() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build();
        runtime.unwrap().block_on(async {
            let accounts = Accounts::new([].into_iter(), false);
            let (image, derivations) = (MetadataImage::default(), Mutex::new(()));
            let login = |_| Box::pin(accounts.is_password(&image, ("a", "b".into()), &derivations));
            let mut logins: Vec<_> = (0..20).map(login).collect();
            logins.retain_mut(|login| login.now_or_never().is_none());
            // Stands for a read. The one thread takes its tasks in order.
            spawn_blocking(|| ()).await.unwrap();
            let last = logins.last_mut().unwrap();
            assert!(
                last.now_or_never().is_none(),
                "all logins ran before the read"
            );
        });
    }
}
