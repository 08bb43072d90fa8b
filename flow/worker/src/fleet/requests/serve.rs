//! The worker's side of a request.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use flow_runtime::runner::STACK_BYTES;
use flow_runtime::state::compacted::CompactedMap;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::names::status_topic;
use serde_json::Value;
use thalweg_client::Client;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Reply, Request, SILENCE_MAX, Work, job_of};
use crate::fleet::registry::{REPORT_INTERVAL, Registry};

/// Each request at work has a scratch store beside the budgets of the jobs. Further ones wait.
const RUNNING_MAX: usize = 4;

/// Responds to the requests in the topic of jobs.
pub(in crate::fleet) struct Server {
    shared: Arc<Shared>,
    /// The accepted offer of each request. A channel closes when its request is removed.
    known: BTreeMap<String, watch::Sender<Option<String>>>,
    tasks: JoinSet<()>,
}

/// What the tasks of all requests use.
struct Shared {
    worker: String,
    client: Arc<Client>,
    cluster: ClusterConfig,
    slots: Semaphore,
}

impl Server {
    pub(in crate::fleet) fn new(
        worker: String,
        client: Arc<Client>,
        cluster: ClusterConfig,
    ) -> Self {
        let slots = Semaphore::new(RUNNING_MAX);
        Self {
            shared: Arc::new(Shared {
                worker,
                client,
                cluster,
                slots,
            }),
            known: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Starts a task for each new request, and tells the others what has changed.
    pub(in crate::fleet) fn update(&mut self, jobs: &CompactedMap) {
        while self.tasks.try_join_next().is_some() {}
        let mut earlier = std::mem::take(&mut self.known);
        for key in jobs.keys().filter(|it| job_of(it).is_some()) {
            // Work of an unknown kind is left to the workers of a later release.
            let Ok(Some(request)) = jobs.get::<Request>(key) else {
                continue;
            };
            let accepted = earlier.remove(key).unwrap_or_else(|| {
                let (sender, accepted) = watch::channel(None);
                let (shared, key) = (Arc::clone(&self.shared), key.clone());
                self.tasks.spawn(async move {
                    if let Err(error) = shared.respond(&key, request.work, accepted).await {
                        tracing::warn!("cannot respond to '{key}': {error}");
                    }
                });
                sender
            });
            accepted.send_replace(request.accepted);
            self.known.insert(key.clone(), accepted);
        }
    }
}

impl Shared {
    async fn respond(
        &self,
        key: &str,
        work: Work,
        mut accepted: watch::Receiver<Option<String>>,
    ) -> Result<()> {
        let mut registry = Registry::new(Arc::clone(&self.client));
        let offer = format!("{key}/{}", fastrand::u64(..));
        let mut reply = Reply {
            worker: self.worker.clone(),
            ..Reply::default()
        };
        registry.put(status_topic(), &offer, &reply).await?;

        let choice = timeout(SILENCE_MAX, accepted.wait_for(Option::is_some));
        let is_chosen = matches!(choice.await, Ok(Ok(it)) if it.as_ref() == Some(&offer));
        if is_chosen {
            let mut working = pin!(self.run(job_of(key).unwrap_or_default(), work));
            while reply.outcome.is_none() {
                match timeout(REPORT_INTERVAL, &mut working).await {
                    Ok(Ok((value, warnings))) => {
                        (reply.outcome, reply.warnings) = (Some(Ok(value)), warnings)
                    }
                    Ok(Err(error)) => reply.outcome = Some(Err(error.to_string())),
                    Err(_) => {}
                }
                reply.beats += 1;
                registry.put(status_topic(), &offer, &reply).await?;
            }
            // The command removes its request when it has read the outcome.
            let _ = timeout(SILENCE_MAX, accepted.wait_for(|_| false)).await;
        }
        registry.write(status_topic(), &offer, None).await
    }

    /// Does the work on a thread of its own. Returns its result and its warnings.
    async fn run(&self, job: &str, work: Work) -> Result<(Value, Vec<String>)> {
        let _slot = self.slots.acquire().await;
        let (job, cluster, runtime) = (job.to_owned(), self.cluster.clone(), Handle::current());
        let (sender, result) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("request".to_owned())
            .stack_size(STACK_BYTES);
        let started = thread.spawn(move || {
            let warnings = RefCell::new(Vec::new());
            let warn = |text: &str| warnings.borrow_mut().push(text.to_owned());
            let value =
                runtime.block_on(async { work.run(&job, &cluster.connect().await?, &warn).await });
            let _ = sender.send(value.map(|it| (it, warnings.take())));
        });
        started.map_err(|cause| format!("cannot start a thread: {cause}"))?;
        result
            .await
            .map_err(|_| "internal error: the request panicked".to_owned())?
    }
}
