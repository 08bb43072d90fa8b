//! Topics and the tables of jobs as a catalog for `flow_query`, with the shell and the listeners on
//! it.

mod catalog;
mod change_table;
mod changes;
mod cluster_users;
mod commits;
mod console;
mod declared;
mod definitions;
mod findings;
mod interpreter;
mod job_states;
mod job_table;
mod key_ranges;
pub(crate) mod listeners;
mod listing;
mod notices;
mod outdated;
mod permissions;
mod postgres;
mod reading;
mod row_store;
mod session;
pub(crate) mod shell;
mod spans;
mod streaming;
mod swap;
mod topic_table;
mod turns;
mod untyped;

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use flow_query::Engine;
use flow_runtime::job::Environment;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::size::parse_bytes;
use tokio::runtime::{Builder, Handle, Runtime};

use catalog::ClusterCatalog;

const MEMORY_MIN: usize = 16 << 20;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The flag that limits the memory of queries.
#[derive(Args, Clone, Copy)]
pub(crate) struct QueryMemory {
    /// The memory limit that all queries of this process share.
    #[arg(long = "query-memory", value_name = "SIZE", env = "THALWEG_FLOW_QUERY_MEMORY", default_value = crate::container::QUERY_MEMORY.as_str(), value_parser = memory_limit)]
    bytes: usize,
}

fn memory_limit(text: &str) -> Result<usize, String> {
    Some(parse_bytes(text)?)
        .filter(|bytes| *bytes >= MEMORY_MIN)
        .ok_or_else(|| format!("the least is {} MB", MEMORY_MIN >> 20))
}

impl QueryMemory {
    /// Operators get half of the memory, fetched records a quarter, and RocksDB an eighth.
    fn engine(self, cluster: ClusterConfig) -> (Arc<Engine>, Arc<ClusterCatalog>) {
        let catalog = Arc::new(ClusterCatalog::new(cluster, self.bytes / 4, self.bytes / 8));
        (
            Arc::new(Engine::new(catalog.clone(), self.bytes / 2)),
            catalog,
        )
    }
}

/// Queries have their own threads and connections, so that none delays the commit of a job.
/// Dropping this ends them.
pub(crate) struct QueryThreads {
    runtime: Option<Runtime>,
    handle: Handle,
}

impl QueryThreads {
    fn start() -> Result<Self> {
        // With two, one is left for the request that cancels a busy query.
        let threads =
            std::thread::available_parallelism().map_or(2, |cores| cores.get().clamp(2, 8));
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name("query")
            .thread_stack_size(flow_query::STACK_BYTES)
            .enable_all()
            .build()
            .map_err(|cause| format!("cannot start the query threads: {cause}"))?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// For queries of declared tables, each of which gets `memory_bytes`.
    fn environment(&self, cluster: ClusterConfig, memory_bytes: usize) -> Result<Environment> {
        Ok(Environment {
            keeps_all_files: false,
            connectors: Default::default(),
            runtime: self.handle.clone(),
            cluster,
            state_directory: std::env::temp_dir(),
            memory: memory_bytes.max(MEMORY_MIN).to_string().parse()?,
            threads: None,
            policy: flow_dataflow::Policy::default(),
        })
    }
}

impl Drop for QueryThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            tokio::task::block_in_place(|| runtime.shutdown_timeout(SHUTDOWN_TIMEOUT));
        }
    }
}
