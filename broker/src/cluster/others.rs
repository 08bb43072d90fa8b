//! The other nodes of the cluster: where they are, and what they say beside the messages of replicas.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use thalweg_metadata::image::BrokerImage;
use thalweg_metadata::record::Endpoint;
use thalweg_model::BrokerId;

use super::Cluster;
use super::ask::CONTROLLER;
use super::clocks::CLOCK;
use super::leaders::{LEADS, LEADS_WANTED, THERE};
use super::preferred::HAND_OVER;
use crate::peers::LinkEvent;

/// Listens to what other nodes say and ask.
pub(crate) fn listen(cluster: &Rc<Cluster>) {
    if let Some((host, port)) = cluster.config.peer_address() {
        let seeds = cluster.config.quorum().seeds.iter();
        cluster.peers.configure(
            format!("{host}:{port}"),
            seeds.map(|seed| seed.address.clone()),
        );
    }
    let here = Rc::downgrade(cluster);
    cluster.peers.on_notification(LEADS, move |caller, said| {
        if let Some(cluster) = here.upgrade() {
            cluster.hear_leads(caller.identity.node, said);
        }
    });
    let here = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(LEADS_WANTED, move |caller, _| {
            if let Some(cluster) = here.upgrade() {
                cluster.tell_leads(caller.identity.node);
            }
        });
    let here = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(HAND_OVER, move |caller, said| {
            if let Some(cluster) = here.upgrade() {
                cluster.hear_hand_over(caller.identity.node, said);
            }
        });
    let here = Rc::downgrade(cluster);
    cluster.peers.on_notification(CLOCK, move |caller, said| {
        if let Some(cluster) = here.upgrade() {
            cluster.hear_clock(caller.identity.node, said);
        }
    });
    super::resignations::listen(cluster);
    cluster
        .peers
        .on_request(THERE, |_, _| async { Bytes::new() });
    let here = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(CONTROLLER, move |caller, question| {
            let cluster = here.upgrade();
            async move {
                match cluster {
                    Some(cluster) => cluster.answer_node(caller.is_member, question).await,
                    None => Bytes::new(),
                }
            }
        });
    let here = Rc::downgrade(cluster);
    cluster.peers.on_link(move |other, event| {
        if let Some(cluster) = here.upgrade() {
            match event {
                LinkEvent::Up => {
                    cluster.note_connected(other);
                    // What the other one leads it may have said while it was not heard.
                    cluster.tell_leads(other);
                    cluster.peers.notify(other, LEADS_WANTED, Bytes::new());
                }
                LinkEvent::Down => cluster.leaders.borrow_mut().lose(other),
            }
            cluster.leaders_changed.notify_waiters();
        }
    });
}

impl Cluster {
    /// Keeps links to all nodes of the cluster that are known.
    pub(super) fn meet_others(&self) {
        if self.config.peer_listener().is_none() {
            return;
        }
        let mut known: BTreeMap<BrokerId, Vec<String>> = BTreeMap::new();
        let image = self.image();
        for node in image.nodes() {
            let endpoint = self.peer_endpoint(node);
            let address = endpoint.map(|of| format!("{}:{}", of.host, of.port));
            known.entry(node.id).or_default().extend(address);
        }
        for (node, member) in image.quorum().members() {
            if !member.address.is_empty() {
                known
                    .entry(node)
                    .or_default()
                    .push(member.address.to_string());
            }
        }
        let seeds = &self.config.quorum().seeds;
        for node in seeds.iter().filter_map(|seed| seed.node) {
            known.entry(node).or_default();
        }
        known.remove(&self.broker);
        for (&node, stored) in &known {
            let configured = seeds.iter().filter(|seed| seed.node == Some(node));
            let configured = configured.map(|seed| seed.address.clone()).collect();
            self.peers.locate(node, configured, stored.clone());
        }
        let mut others = self.others.borrow_mut();
        for gone in others.iter().filter(|node| !known.contains_key(node)) {
            self.peers.remove(*gone);
        }
        *others = known.into_keys().collect();
    }

    /// Where other nodes reach a node: it registers that endpoint last.
    pub(crate) fn peer_endpoint<'a>(&self, node: &'a BrokerImage) -> Option<&'a Endpoint> {
        let mut clients = self.config.listeners().iter();
        let last = node.endpoints.last()?;
        clients
            .all(|of| *of.bound.name != *last.listener)
            .then_some(last)
    }

    /// Why there is no controller, for a person who waits for it.
    pub(super) fn whom_the_controller_lacks(&self) -> String {
        let others = self.others.borrow();
        let missing = others.iter().filter(|node| !self.peers.is_up(**node));
        let missing: Vec<_> = missing.map(|&node| self.name_gone(node)).collect();
        if missing.is_empty() {
            "waiting for the metadata quorum to elect a controller".to_owned()
        } else {
            format!(
                "waiting for a majority of the metadata quorum; unreachable: {}",
                missing.join(", ")
            )
        }
    }

    /// A node that is missed, and why.
    pub(super) fn name_gone(&self, node: BrokerId) -> String {
        let why = match self.peers.last_error(node) {
            Some(why) => why,
            None if self.peers.is_up(node) => "connected, but not responding".to_owned(),
            None => "not tried yet".to_owned(),
        };
        format!("node {node} ({why})")
    }
}
