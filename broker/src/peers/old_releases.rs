//! Refuses the nodes of releases before 0.6.0 (ADR 0098).
//!
//! Their hello is the same as that of 0.6.0, with version 1. So this node follows such a hello with
//! a request that 0.6.0 was the first to handle, before it sends anything else. Only the dialling
//! side can send requests, so a caller is checked at its own address.

use bytes::Bytes;
use thalweg_cluster::peer::{self, Hello, Purpose};
use thalweg_model::BrokerId;
use tokio::time::timeout;

use super::hello::HelloError;
use super::stream::ByteStream;
use super::{Peers, subjects};
use crate::limits::{PEER_DIAL_TIME_MAX, PEER_HELLO_TIME_MAX};

/// The version in the hello of every release up to 0.6.0.
const AMBIGUOUS_VERSION: u32 = 1;

impl Peers {
    /// Whether the last process of a node that this one has reached was refused for its release.
    pub(crate) fn is_too_old(&self, node: BrokerId) -> bool {
        self.too_old.borrow().contains_key(&node)
    }

    /// Checks the release of a node that this one has dialled, at the end of the handshake.
    pub(super) async fn check_responder(
        &self,
        hello: &Hello,
        stream: &mut Box<dyn ByteStream>,
    ) -> Result<(), HelloError> {
        let (node, incarnation) = (hello.identity.node, hello.identity.incarnation);
        // Another process of that node may have another release.
        self.too_old
            .borrow_mut()
            .retain(|id, old| *id != node || *old == incarnation);
        if hello.version > AMBIGUOUS_VERSION {
            return Ok(());
        }
        // The request names no node, so it has no effect. A new connection is never overloaded, so
        // only a node without a handler leaves it unhandled.
        let probe = self.request_on(stream, subjects::LEADERSHIPS_OF, Bytes::new());
        let response = timeout(PEER_HELLO_TIME_MAX, probe).await;
        let response = response.map_err(|_elapsed| HelloError::TimedOut(PEER_HELLO_TIME_MAX))??;
        if response.is_some() {
            return Ok(());
        }

        self.too_old.borrow_mut().insert(node, incarnation);
        let connected = self.connected.borrow();
        if let Some(process) = connected
            .get(&node)
            .filter(|it| it.incarnation == incarnation)
        {
            process.close();
        }
        Err(peer::HelloError::TooOld(node).into())
    }

    /// Checks the release of a node that has dialled this one, before the response to its hello.
    ///
    /// A caller that this node cannot reach passes, because it may run 0.6.0. It gets no vote, no
    /// acknowledgement and no record: those take this node's own connections, which are checked.
    pub(super) async fn check_caller(&self, hello: &Hello) -> Result<(), peer::HelloError> {
        let (node, incarnation) = (hello.identity.node, hello.identity.incarnation);
        let is_too_old = || self.too_old.borrow().get(&node) == Some(&incarnation);
        if hello.version <= AMBIGUOUS_VERSION
            && hello.purpose != Purpose::Question
            && !is_too_old()
            && let Some(link) = self.link(node)
            && link.incarnation() != Some(incarnation)
        {
            let dial_back = async {
                for address in link.location().candidates(Some(&hello.addresses)) {
                    // Its handshake calls `check_responder`.
                    let ping =
                        self.request_at(&address, subjects::PING, Bytes::new(), PEER_DIAL_TIME_MAX);
                    if ping.await.is_ok() || is_too_old() {
                        break;
                    }
                }
            };
            // The caller waits longer than this for the response.
            let _unreachable = timeout(PEER_DIAL_TIME_MAX, dial_back).await;
        }
        if is_too_old() {
            return Err(peer::HelloError::TooOld(node));
        }
        Ok(())
    }
}
