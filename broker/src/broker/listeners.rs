//! Binds the configured listeners.

use std::rc::Rc;

use anyhow::Context;
use tokio::net::TcpListener;

use crate::config::{BrokerConfig, Listener};
use crate::net::listener;
use crate::peers::Peers;

/// Listens for other nodes. A node that has to find others cannot do without; one that is alone can.
pub(super) fn open_to_peers(
    config: &BrokerConfig,
    peers: &Rc<Peers>,
    listener: &Listener,
) -> anyhow::Result<()> {
    let is_needed = config.quorum().has_others(config.node_id());
    match bind_one(listener) {
        Ok(sockets) => {
            for socket in sockets {
                tokio::task::spawn_local(Rc::clone(peers).accept(socket));
            }
            Ok(())
        }
        Err(error) if is_needed => Err(error),
        Err(error) => {
            tracing::warn!("other nodes cannot join this one: {error:#}");
            Ok(())
        }
    }
}

pub(super) fn bind(config: &BrokerConfig) -> anyhow::Result<Vec<(Rc<str>, TcpListener)>> {
    let mut sockets = Vec::new();
    for listener in config.listeners() {
        let name: Rc<str> = Rc::from(listener.bound.name.as_str());
        let bound = bind_one(listener)?.into_iter();
        sockets.extend(bound.map(|socket| (Rc::clone(&name), socket)));
    }
    Ok(sockets)
}

fn bind_one(listener: &Listener) -> anyhow::Result<Vec<TcpListener>> {
    let name = &listener.bound.name;
    let addresses = listener.addresses().with_context(|| {
        let host = &listener.bound.host;
        format!(
            "listener {name} cannot listen on {host}: the name does not resolve to a local address; use {name}://:{} to listen on all addresses",
            listener.bound.port
        )
    })?;
    let mut sockets = Vec::new();
    for choice in addresses {
        let mut tried = choice
            .into_iter()
            .map(|address| (address, listener::bind(address)));
        let (address, socket) = tried.next().context("the listener has no address")?;
        let socket = match socket {
            Ok(socket) => Ok(socket),
            Err(error) => tried.find_map(|(_, socket)| socket.ok()).ok_or(error),
        };
        sockets.push(socket.with_context(|| {
            format!(
                "listener {name} cannot listen on {address}: is another broker running? \
                 choose another port with --override listeners=PLAINTEXT://:PORT"
            )
        })?);
    }
    Ok(sockets)
}
