//! Resolves the host names of other nodes.
//!
//! A lookup occupies a blocking thread and cannot be cancelled, and that of a stopped container can
//! take many seconds. If each attempt to connect began another, they would use up the threads, and
//! running nodes would become unreachable too. So each address has one lookup at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::rc::Rc;

use tokio::sync::watch;
use tokio::task::spawn_blocking;

type Lookup = io::Result<Vec<SocketAddr>>;

/// The lookups in flight. Its clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Resolver(Rc<RefCell<BTreeMap<String, watch::Receiver<Option<Lookup>>>>>);

impl Resolver {
    /// The socket addresses of `HOST:PORT`.
    pub(super) async fn resolve(&self, address: &str) -> Lookup {
        if let Ok(numeric) = address.parse() {
            return Ok(vec![numeric]);
        }
        let name = address.to_owned();
        let look_up = move || name.to_socket_addrs().map(Iterator::collect);
        let mut lookup = self.join_or_start(address, look_up);
        let result = lookup.wait_for(Option::is_some).await;
        match result.as_deref() {
            Ok(Some(Ok(found))) => Ok(found.clone()),
            Ok(Some(Err(error))) => Err(io::Error::other(error.to_string())),
            Ok(None) | Err(_) => Err(io::Error::other("the lookup was cancelled")),
        }
    }

    fn join_or_start(
        &self,
        address: &str,
        look_up: impl FnOnce() -> Lookup + Send + 'static,
    ) -> watch::Receiver<Option<Lookup>> {
        let mut in_flight = self.0.borrow_mut();
        in_flight.retain(|_, lookup| lookup.borrow().is_none() && lookup.has_changed().is_ok());
        let start = || {
            let (result, lookup) = watch::channel(None);
            spawn_blocking(move || result.send_replace(Some(look_up())));
            lookup
        };
        let entry = in_flight.entry(address.to_owned());
        entry.or_insert_with(start).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_lookup_is_shared_and_delays_no_other_address() {
        let resolver = Resolver::default();
        let (finish, finished) = std::sync::mpsc::channel();
        let mut slow = resolver.join_or_start("slow:1", move || finished.recv().unwrap());
        let again = || resolver.join_or_start("slow:1", || Ok(Vec::new()));
        assert!(again().same_channel(&slow));
        assert!(
            resolver.resolve("localhost:1").await.unwrap()[0]
                .ip()
                .is_loopback()
        );

        finish.send(Ok(Vec::new())).unwrap();
        slow.changed().await.unwrap();
        assert!(!again().same_channel(&slow));
    }
}
