//! Fetches the keys that clients' tokens are known by: at the start, before they are old, and when a token comes whose key is new.

use std::rc::Rc;

use tokio::time::{sleep, timeout};

use super::{Guard, Place, Tokens};
use crate::limits::KEY_SET_PAUSE;
use crate::task::spawn_local;

/// Keeps the keys of all listeners.
pub(crate) fn keep<'a>(guards: impl Iterator<Item = (&'a str, &'a Guard)>) {
    let listeners = guards.filter_map(|(listener, guard)| {
        let tokens = guard.rules.as_ref()?.tokens()?;
        Some((listener.to_owned(), Rc::clone(tokens)))
    });
    for (listener, tokens) in listeners {
        match tokens.source.as_ref().map(|source| &source.place) {
            None => {
                tracing::warn!(%listener, "OAUTHBEARER accepts unsigned tokens, so any client can authenticate as any principal; set sasl.oauthbearer.jwks.endpoint.url");
            }
            Some(Place::Provider(server)) if !server.has_tls() => {
                tracing::warn!(%listener, "the JWKS endpoint does not use TLS, so an attacker on the network can supply signing keys");
            }
            Some(Place::Provider(_) | Place::File(_)) => {}
        }
        spawn_local(keep_one(listener, tokens));
    }
}

async fn keep_one(listener: String, tokens: Rc<Tokens>) {
    let Some(source) = &tokens.source else {
        return;
    };
    let (first, longest) = source.backoff;
    let (mut backoff, mut told) = (None, None);
    loop {
        let wait = match source.place.fetch().await {
            Ok(keys) => {
                (backoff, told) = (None, None);
                if tokens.learn(Some(keys)) {
                    tracing::info!(%listener, "JWKS loaded");
                }
                source.refresh
            }
            Err(why) => {
                // A provider may be away for long.
                if told.as_ref() != Some(&why) {
                    tracing::warn!(%listener, %why, "JWKS refresh failed; using cached keys");
                }
                told = Some(why);
                tokens.learn(None);
                let wait = backoff.unwrap_or(first).min(longest);
                backoff = Some(wait * 2);
                wait
            }
        };
        // Anybody can come with a token whose key nobody has.
        let pause = KEY_SET_PAUSE.min(wait);
        sleep(pause).await;
        let _in_time = timeout(wait - pause, tokens.missing.notified()).await;
    }
}
