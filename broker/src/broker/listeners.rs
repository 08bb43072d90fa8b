//! Binds the configured listeners.

use std::rc::Rc;

use anyhow::Context;
use thalweg_metadata::record::Role;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::services::Services;
use crate::config::{BrokerConfig, Listener};
use crate::kafka::listener::{accept, accept_at_controller, accept_with_peers};
use crate::net::listener;
use crate::task::spawn_local;

/// Whether other nodes connect to this client listener too.
fn is_shared(config: &BrokerConfig, listener: &Listener) -> bool {
    let peer_listener = config
        .peer_listener()
        .filter(|_| config.role() == Role::Broker);
    peer_listener.is_some_and(|peer| {
        (&peer.bound.host, peer.bound.port) == (&listener.bound.host, listener.bound.port)
    })
}

/// Binds the peer listener. A bind failure is fatal only if the quorum settings name other nodes.
pub(super) fn listen_for_peers(services: &Services, listener: &Listener) -> anyhow::Result<()> {
    let Services {
        env, peers, kafka, ..
    } = services;
    let (config, lifecycle) = (&env.config, &env.lifecycle);
    if let Some(shared) = config
        .listeners()
        .iter()
        .find(|candidate| is_shared(config, candidate))
    {
        for socket in bind_one(shared)? {
            let name = Rc::from(shared.bound.name.as_str());
            spawn_local(accept_with_peers(
                Rc::clone(kafka),
                Rc::clone(lifecycle),
                socket,
                name,
            ));
        }
        return Ok(());
    }

    let name = listener.bound.name.as_str();
    if config.listener_security(name).is_some() {
        accept_at_controller(kafka, Rc::clone(lifecycle), Rc::from(name));
    }

    let is_needed = config.quorum().has_others(config.node_id());
    match bind_one(listener) {
        Ok(sockets) => {
            for socket in sockets {
                spawn_local(Rc::clone(peers).accept(socket));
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

/// Binds the Kafka listeners, and returns the tasks that accept their connections.
pub(super) fn listen_for_clients(services: &Services) -> anyhow::Result<Vec<JoinHandle<()>>> {
    services.start_security();
    let sockets = bind(&services.env.config)?.into_iter();
    let serve = |(name, socket)| spawn_local(accept(Rc::clone(&services.kafka), socket, name));
    Ok(sockets.map(serve).collect())
}

fn bind(config: &BrokerConfig) -> anyhow::Result<Vec<(Rc<str>, TcpListener)>> {
    let mut sockets = Vec::new();
    for listener in config
        .listeners()
        .iter()
        .filter(|candidate| !is_shared(config, candidate))
    {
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
