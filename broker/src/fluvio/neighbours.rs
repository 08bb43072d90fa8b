//! Where Fluvio's clients reach the other nodes: each node knows its own doors only, so it is asked.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_metadata::start::Address;
use thalweg_model::{BrokerId, Uuid};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::FluvioApi;
use crate::peers::Subject;

/// A node says where its door for records is, as `HOST:PORT`; without a host, it is where the node's other clients reach it.
const DOOR: Subject = Subject(31);

const PATIENCE: Duration = Duration::from_secs(5);

/// A node that starts opens its doors last.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// How often a node is asked that has no such doors.
const TIMES_ASKED_MAX: usize = 30;

/// The doors of other nodes, by the nodes' ids and incarnations; none while it is not known.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    doors: RefCell<BTreeMap<BrokerId, (Uuid, Option<Address>)>>,
}

impl Neighbours {
    /// Answers other nodes that ask for the door here.
    pub(super) fn listen(fluvio: &Rc<FluvioApi>, port: u16, advertised: Option<&Address>) {
        let door = match advertised {
            Some(Address { host, port }) => format!("{host}:{port}"),
            None => format!(":{port}"),
        };
        let door = Bytes::from(door);
        fluvio.peers.on_ask(DOOR, move |_, _| {
            let door = door.clone();
            async move { door }
        });
    }

    /// Begins to ask those nodes that were not asked since they started.
    pub(super) fn ask(self: &Rc<Self>, fluvio: &Rc<FluvioApi>, asking: &mut JoinSet<()>) {
        let image = fluvio.cluster.image();
        for broker in image
            .brokers()
            .filter(|broker| fluvio.cluster.is_live(broker.id))
        {
            let (id, incarnation) = (broker.id, broker.incarnation);
            let mut doors = self.doors.borrow_mut();
            let known = doors.get(&id).map(|(of, _)| *of);
            if id == fluvio.cluster.node_id() || known == Some(incarnation) {
                continue;
            }
            doors.insert(id, (incarnation, None));
            let (doors, fluvio) = (Rc::clone(self), Rc::clone(fluvio));
            asking.spawn_local(async move {
                let door = door_of(&fluvio, id).await;
                let mut doors = doors.doors.borrow_mut();
                if let Some((of, known)) = doors.get_mut(&id)
                    && *of == incarnation
                {
                    *known = door;
                }
            });
        }
    }

    /// Where a node's door for records is, as far as it is known.
    pub(super) fn door(&self, of: BrokerId) -> Option<Address> {
        self.doors.borrow().get(&of)?.1.clone()
    }
}

async fn door_of(fluvio: &FluvioApi, broker: BrokerId) -> Option<Address> {
    for _ in 0..TIMES_ASKED_MAX {
        let asked = fluvio.peers.ask(broker, DOOR, Bytes::new(), PATIENCE);
        if let Ok(door) = asked.await {
            let (host, port) = std::str::from_utf8(&door).ok()?.rsplit_once(':')?;
            return Some(Address {
                host: host.to_owned(),
                port: port.parse().ok()?,
            });
        }
        sleep(ASK_AGAIN).await;
    }
    None
}
