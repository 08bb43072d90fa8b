//! Reads what this node has left of partitions without a leader, for unclean elections, and
//! salvages it for the replicas that are elected. See [`thalweg_cluster::remains`].

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{self, Partitions};
use thalweg_cluster::remains::{Inspection, Report, Reports};
use thalweg_log::disk::RealDisk;
use thalweg_model::{BrokerId, Tick, TopicPartition};
use thalweg_replica::{SalvageJob, Salvaged};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;

use super::Cluster;
use crate::limits::{LOG_ENDS_TIMEOUT, REMAINS_REPORT_LIFE};
use crate::peers::subjects;
use crate::task::spawn_local;

/// A partition, with its reassignment number and the end of its open replica. A report is void once
/// either has changed.
type Inspected = (TopicPartition, u32, u64);

/// The inspections of this node. They can take far longer than a request may.
#[derive(Debug, Default)]
pub(super) struct Inspections {
    /// Each report, with the time at which it expires.
    reports: RefCell<BTreeMap<Inspected, (Report, Tick)>>,
    /// Held while files are read, so that the other blocking threads stay free for consumers.
    reading: Mutex<()>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::REMAINS, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            let ids = message::read::<Partitions>(request).and_then(|partitions| partitions.ids());
            async move {
                match cluster.zip(ids) {
                    Some((cluster, ids)) => {
                        cluster.local_remains(&ids).await.encode_to_vec().into()
                    }
                    None => Bytes::new(),
                }
            }
        });
}

fn still_reading() -> Report {
    Report::delayed("is still reading damaged replicas: repeat the election later".to_owned())
}

impl Cluster {
    /// A node's report for each of these partitions, or `None` if it does not respond.
    pub(super) async fn fetch_remains(
        self: &Rc<Self>,
        node: BrokerId,
        partitions: &[TopicPartition],
    ) -> Option<Vec<Report>> {
        let Reports { reports } = if node == self.broker {
            self.local_remains(partitions).await
        } else {
            let request = Partitions::of(partitions).encode_to_vec().into();
            let response = self
                .peers
                .request(node, subjects::REMAINS, request, LOG_ENDS_TIMEOUT);
            message::read(response.await.ok()?)?
        };
        (reports.len() == partitions.len()).then_some(reports)
    }

    async fn local_remains(self: &Rc<Self>, partitions: &[TopicPartition]) -> Reports {
        let now = self.clock.tick();
        self.inspections
            .reports
            .borrow_mut()
            .retain(|_, (_, expiry)| now < *expiry);
        let keys: Vec<_> = partitions.iter().map(|&id| self.inspected(id)).collect();
        let inspecting =
            spawn_local(Rc::clone(self).inspect(keys.iter().flatten().copied().collect()));
        let _unfinished = timeout(LOG_ENDS_TIMEOUT / 2, inspecting).await;

        let known = self.inspections.reports.borrow();
        let report = |key: Option<Inspected>| Some(known.get(&key?)?.0.clone());
        let reports = keys
            .into_iter()
            .map(|key| report(key).unwrap_or_else(still_reading));
        Reports {
            reports: reports.collect(),
        }
    }

    /// Returns `None` while the partition is unknown here, or is being salvaged.
    fn inspected(&self, id: TopicPartition) -> Option<Inspected> {
        let number = self.image().partition(id)?.reassignment_number();
        self.partitions
            .with_shard(|shard| match shard.local_replica(id) {
                Some((group, _)) if shard.is_salvaging(group) => None,
                Some((group, _)) => Some((id, number, shard.replica_gauges(group)?.log_end)),
                None => Some((id, number, 0)),
            })
    }

    /// Makes the reports that neither exist nor are being made.
    async fn inspect(self: Rc<Self>, mut keys: Vec<Inspected>) {
        let Inspections { reports, reading } = &self.inspections;
        keys.retain(|key| !reports.borrow().contains_key(key));
        let unfinished = keys
            .iter()
            .map(|&key| (key, (still_reading(), Tick(u64::MAX))));
        reports.borrow_mut().extend(unfinished);

        for key in keys {
            let _reading = reading.lock().await;
            let image = self.image();
            let inspection = self
                .partitions
                .with_shard(|shard| Inspection::of(shard, &image, key.0));
            let result =
                spawn_blocking(move || inspection.as_ref().map(Inspection::perform).transpose());
            let (report, life) = match result.await.unwrap_or_else(|error| Err(error.into())) {
                Ok(report) => (report.unwrap_or_default(), REMAINS_REPORT_LIFE),
                Err(error) => (
                    Report::delayed(format!("cannot read a damaged replica: {error}")),
                    LOG_ENDS_TIMEOUT,
                ),
            };
            reports
                .borrow_mut()
                .insert(key, (report, self.clock.tick().after(life)));
        }
    }

    /// Runs a job on a thread, and fetches what it wants from the partition's other nodes.
    async fn salvage(self: &Rc<Self>, job: SalvageJob<RealDisk>) -> Result<Salvaged, JoinError> {
        let id = job.partition();
        let nodes = self.replica_brokers(id).into_iter().map(|(_, node)| node);
        let nodes: Vec<_> = nodes.filter(|&node| node != self.broker).collect();
        let (sender, mut requests) = mpsc::channel(1);
        let running = spawn_blocking(move || {
            job.perform(&nodes, &|node, wanted| {
                let (reply, response) = oneshot::channel();
                // If this fails, so does the wait for the response.
                let _stopping = sender.blocking_send((node, wanted.clone(), reply));
                response.blocking_recv().map_err(io::Error::other)?
            })
        });
        while let Some((node, wanted, reply)) = requests.recv().await {
            let _panicked = reply.send(self.borrow_batches(node, id, &wanted).await);
        }
        running.await
    }

    /// Starts the salvage of the replicas that were elected with an empty log.
    pub(super) fn start_salvage_jobs(self: &Rc<Self>) {
        while let Some(job) = self.partitions.with_shard(|shard| shard.take_salvage_job()) {
            let cluster = Rc::clone(self);
            spawn_local(async move {
                let _reading = cluster.inspections.reading.lock().await;
                match cluster.salvage(job).await {
                    Ok(salvaged) => cluster
                        .partitions
                        .with_shard(|shard| shard.salvaged(salvaged)),
                    Err(error) => tracing::error!(%error, "cannot salvage a damaged replica"),
                }
                cluster.partitions.schedule_flush();
            });
        }
    }
}
