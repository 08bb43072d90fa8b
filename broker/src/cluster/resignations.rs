//! A leader that steps down without a successor says so. Nodes without a replica of the partition cannot notice it otherwise.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_cluster::Leading;
use thalweg_cluster::message::{self, Leads, Led};
use thalweg_model::TopicPartition;
use tokio::time::sleep;

use super::Cluster;
use super::leaders::leads;
use crate::limits::{ELECTION_AWAITED, LEADS_PER_MESSAGE};
use crate::peers::Subject;

/// The leader epochs that have ended on the sender: [`Leads`].
const RESIGNED: Subject = Subject(14);

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(RESIGNED, move |caller, said| {
            if let Some((cluster, said)) = weak.upgrade().zip(message::read::<Leads>(said)) {
                let ended = said.partitions.iter();
                for (partition, ended) in ended.filter_map(|led| led.leading(caller.identity.node))
                {
                    cluster.leaders.borrow_mut().resign(partition, &ended);
                }
                cluster.leaders_changed.notify_waiters();
            }
        });
}

/// Runs as long as the node does. It waits for an election first, so that clients see no gap in a hand-over.
pub(super) async fn keep_resigning(cluster: Rc<Cluster>) {
    loop {
        let mut due = cluster.stepped_down.take();
        sleep(ELECTION_AWAITED).await;
        due.retain(|&of, _| cluster.leading(of).is_none());
        if !cluster.announce_resignation(&due) {
            due.extend(cluster.stepped_down.take());
            cluster.stepped_down.replace(due);
        }
    }
}

impl Cluster {
    /// False if a connected node could not be told. One that is not connected has forgotten what this node led.
    fn announce_resignation(&self, ended: &BTreeMap<TopicPartition, Leading>) -> bool {
        let ended: Vec<_> = ended.iter().map(|(&of, last)| Led::new(of, last)).collect();
        let mut is_told = true;
        for some in ended.chunks(LEADS_PER_MESSAGE) {
            let said = leads(some.to_vec());
            for &node in self.others.borrow().iter() {
                is_told &=
                    self.peers.notify(node, RESIGNED, said.clone()) || !self.peers.is_up(node);
            }
        }
        is_told
    }
}
