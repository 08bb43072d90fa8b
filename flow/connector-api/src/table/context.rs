//! What the connector of a table knows of its job.

use flow_model::Zone;
use flow_state::cluster::{Cluster, ClusterConfig};
use tokio::runtime::Handle;

/// What connectors know of their job.
#[derive(Clone)]
pub struct Context {
    /// Runs the Kafka clients. Connectors themselves are used outside it.
    pub runtime: Handle,
    /// The job's name.
    pub job: String,
    /// The cluster of the job's transactions; none if nothing is committed.
    pub home: Option<Cluster>,
    /// Client properties from the command line.
    pub defaults: ClusterConfig,
    /// The id of the job's state, and a number that grows with each start; none if nothing is
    /// committed.
    pub generation: Option<(String, i64)>,
    /// Threads to decode and encode with.
    pub threads: usize,
    /// How far each source may read ahead.
    pub input_bytes: usize,
    /// The session time zone.
    pub zone: Zone,
}

impl Context {
    /// The memory for the staged rows, keys and deletes of each Iceberg table. Together they take
    /// at most a quarter of the job's budget.
    pub fn table_bytes(&self) -> usize {
        4 * self.input_bytes
    }

    /// Few enough to stay in the CPU cache, or enough to be worth sharing among threads. A chunk
    /// and its results are in memory at once, so a small limit gives small ones.
    pub fn chunk_rows(&self) -> usize {
        match self.threads {
            1 => 512,
            threads => (self.input_bytes / 4096).clamp(512, (2048 * threads).min(8192)),
        }
    }
}
