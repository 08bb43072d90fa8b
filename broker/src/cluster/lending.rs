//! Lends the batches that this node has outside its replicas to a salvage or a repair (ADR 0036).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{self, Partitions};
use thalweg_cluster::remains::Inspection;
use thalweg_log::adopted::salvage::Wanted;
use thalweg_log::disk::RealDisk;
use thalweg_model::batch::StoredBatch;
use thalweg_model::{BrokerId, TopicPartition};
use thalweg_replica::Lender;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Cluster;
use crate::limits::{LENDER_IDLE_MAX, LENDER_POLL_INTERVAL, REPAIR_TIMEOUT};
use crate::peers::subjects;
use crate::task::spawn_local;

/// A [`Wanted`].
#[derive(Clone, PartialEq, prost::Message)]
struct LendRequest {
    /// Exactly one partition.
    #[prost(message, required, tag = "1")]
    partition: Partitions,
    /// Its reassignment number, which decides whether a log is still a replica.
    #[prost(uint32, tag = "2")]
    number: u32,
    #[prost(int64, tag = "3")]
    from: i64,
    #[prost(int64, tag = "4")]
    to: i64,
    #[prost(int64, tag = "5")]
    log_end: i64,
    #[prost(btree_map = "int32, int64", tag = "6")]
    epoch_ends: BTreeMap<i32, i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LendResponse {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    batches: Vec<Bytes>,
    /// The node is still reading its files.
    #[prost(bool, tag = "2")]
    is_reading: bool,
    /// Why the node cannot lend now.
    #[prost(string, optional, tag = "3")]
    error: Option<String>,
}

/// The remains that were read recently, by partition and reassignment number.
#[derive(Debug, Default)]
pub(super) struct Lenders {
    scans: RefCell<BTreeMap<(TopicPartition, u32), Rc<Scan>>>,
    /// Held during a scan. A salvage holds another lock, or two nodes could wait for each other.
    reading: Mutex<()>,
}

#[derive(Debug, Default)]
struct Scan {
    result: RefCell<Option<Result<Arc<Lender<RealDisk>>, String>>>,
    is_used: Cell<bool>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::LEND, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            async move {
                match cluster.zip(message::read(request)) {
                    Some((cluster, request)) => cluster.lend(request).await.encode_to_vec().into(),
                    None => Bytes::new(),
                }
            }
        });
}

impl Cluster {
    /// Fetches the first of the wanted batches from a node. One that is down has none.
    pub(super) async fn borrow_batches(
        self: &Rc<Self>,
        node: BrokerId,
        id: TopicPartition,
        wanted: &Wanted,
    ) -> io::Result<Vec<StoredBatch>> {
        let failure = |reason: &str| {
            io::Error::other(format!(
                "node {node} cannot lend its records: {reason}. Stop that node to continue without them"
            ))
        };
        while self.is_live(node)
            && let Some(number) = self.reassignment_number(id)
        {
            let request = LendRequest {
                partition: Partitions::of(&[id]),
                number,
                from: wanted.offsets.start,
                to: wanted.offsets.end,
                log_end: wanted.log_end,
                epoch_ends: wanted.epoch_ends.clone(),
            };
            let response = self.send_lend_request(node, request).await;
            let response = response.ok_or_else(|| failure("it does not respond"))?;
            if let Some(reason) = response.error {
                return Err(failure(&reason));
            }
            if !response.is_reading {
                let batches = response.batches.into_iter();
                return batches
                    .map(|mut bytes| StoredBatch::split_first(&mut bytes).map_err(io::Error::other))
                    .collect();
            }
            sleep(LENDER_POLL_INTERVAL).await;
        }
        Ok(Vec::new())
    }

    fn reassignment_number(&self, id: TopicPartition) -> Option<u32> {
        Some(self.image().partition(id)?.reassignment_number())
    }

    async fn send_lend_request(
        self: &Rc<Self>,
        node: BrokerId,
        request: LendRequest,
    ) -> Option<LendResponse> {
        if node == self.broker {
            return Some(self.lend(request).await);
        }
        let payload = request.encode_to_vec().into();
        let response = (self.peers).request(node, subjects::LEND, payload, REPAIR_TIMEOUT);
        message::read(response.await.ok()?)
    }

    async fn lend(self: &Rc<Self>, request: LendRequest) -> LendResponse {
        let mut response = LendResponse::default();
        match self.read_lent(request).await {
            Ok(Some(batches)) => {
                response.batches = batches.iter().map(|batch| batch.bytes().clone()).collect();
            }
            Ok(None) => response.is_reading = true,
            Err(reason) => response.error = Some(reason),
        }
        response
    }

    /// Returns `None` until the remains are scanned.
    async fn read_lent(
        self: &Rc<Self>,
        request: LendRequest,
    ) -> Result<Option<Vec<StoredBatch>>, String> {
        let id = request.partition.ids().and_then(|ids| ids.first().copied());
        let is_current = self.follower.borrow().is_current();
        let id =
            id.filter(|&id| is_current && self.reassignment_number(id) >= Some(request.number));
        let scan = self.scan_of((id.ok_or("its metadata is behind")?, request.number));
        let Some(lender) = scan.result.borrow().clone().transpose()? else {
            return Ok(None);
        };

        scan.is_used.set(true);
        let wanted = Wanted {
            offsets: request.from..request.to,
            log_end: request.log_end,
            epoch_ends: request.epoch_ends,
        };
        read_files(move || lender.lend(&wanted).map(Some)).await
    }

    /// Starts a scan unless there is one. It is dropped when it is no longer used.
    fn scan_of(self: &Rc<Self>, key: (TopicPartition, u32)) -> Rc<Scan> {
        if let Some(scan) = self.lenders.scans.borrow().get(&key) {
            return Rc::clone(scan);
        }

        let started = Rc::<Scan>::default();
        self.lenders
            .scans
            .borrow_mut()
            .insert(key, Rc::clone(&started));
        let (cluster, scan) = (Rc::clone(self), Rc::clone(&started));
        spawn_local(async move {
            let reading = cluster.lenders.reading.lock().await;
            let image = cluster.image();
            let inspection = cluster
                .partitions
                .with_shard(|shard| Inspection::of(shard, &image, key.0));
            let lender =
                read_files(move || inspection.ok_or(io::ErrorKind::NotFound)?.into_lender());
            scan.result.replace(Some(lender.await.map(Arc::new)));
            drop(reading);

            scan.is_used.set(true);
            while scan.is_used.take() {
                sleep(LENDER_IDLE_MAX).await;
            }
            cluster.lenders.scans.borrow_mut().remove(&key);
        });
        started
    }
}

async fn read_files<T: Send + 'static>(
    read: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let result = spawn_blocking(read)
        .await
        .unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| error.to_string())
}
