//! The user's code in a job: the services of a dataflow, or the functions of a SQL script.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use flow_dataflow::{
    Dataflow, FlinkFunctions, FunctionProcesses, Functions, PinnedFunctions, Policy, Runtime,
};
use flow_engine::{Engine, Store};
use flow_plan::Plan;
use flow_state::{MemoryBudget, Result};
use serde::{Deserialize, Serialize};
use thalweg_client::{Client, NewTopic};

use super::{OperatorLog, local_policy};
use crate::state::manifest::Definitions;

const MODULE_BYTES_MAX: u64 = 64 << 20;

/// What a script needs beside its text to run on another machine.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bundle {
    /// The text of packages' files, or why there is none, by their paths from the script's
    /// directory.
    pub(crate) files: BTreeMap<PathBuf, Result<String, String>>,
    /// The compiled Rust, in Zstandard and Base64.
    pub(crate) module: Option<String>,
    /// What `deploy -e` gave.
    pub variables: Vec<(String, String)>,
    /// The definitions of the tables that the script does not declare.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tables: Definitions,
    /// The types and files of its Java and PyFlink functions.
    #[serde(skip_serializing_if = "PinnedFunctions::is_empty")]
    pub(crate) functions: PinnedFunctions,
}

/// The user's code in a job, and the runtime that executes it.
#[derive(Clone, Default)]
pub struct Operators {
    /// The dataflow, unless the job is a SQL script or a connector.
    pub dataflow: Option<Arc<Dataflow>>,
    pub(crate) functions: Functions,
    pub(crate) flink_functions: FlinkFunctions,
    pub(crate) bundle: Bundle,
    /// The lines that the code has printed.
    pub log: Arc<OperatorLog>,
    /// The runtime of the user's code; `None` until it is loaded.
    runtime: Option<Runtime>,
}

impl Operators {
    pub(crate) fn new(bundle: &Bundle) -> Self {
        Self {
            bundle: bundle.clone(),
            ..Self::default()
        }
    }

    /// Whether the job has operators or functions that the user wrote.
    pub fn has_code(&self) -> bool {
        self.dataflow.is_some()
            || !self.functions.is_empty()
            || !self.flink_functions.pinned.is_empty()
    }

    /// Checks the syntax of JavaScript and Python, without running them.
    pub fn check_syntax(&self) -> Result<()> {
        let policy = &local_policy();
        self.dataflow
            .iter()
            .try_for_each(|dataflow| dataflow.check_syntax(policy))?;
        Ok(self.functions.check_syntax(policy)?)
    }

    /// Turns the module into machine code, unless that is done.
    pub fn load(&mut self, job: &str, mut policy: Policy, memory: MemoryBudget) -> Result<()> {
        if self.runtime.is_some() || !self.has_code() {
            return Ok(());
        }
        self.flink_functions.check_allowed(&policy)?;
        let unpack = |text: &String| {
            let (packed, mut module) = (BASE64_STANDARD.decode(text).ok()?, Vec::new());
            let decoder = zstd::Decoder::new(&packed[..]).ok()?;
            decoder
                .take(MODULE_BYTES_MAX)
                .read_to_end(&mut module)
                .ok()
                .map(|_| module)
        };
        let module = self.bundle.module.as_ref().map(unpack);
        let module = module.map(|it| it.ok_or("the compiled operators are damaged".to_owned()));
        policy.memory_bytes = memory.operator();
        let own = &self.bundle.variables;
        policy
            .variables
            .retain(|(name, _)| own.iter().all(|(other, _)| other != name));
        policy.variables.extend(own.iter().cloned());
        let (log, job) = (Arc::clone(&self.log), job.to_owned());
        let log = Arc::new(move |origin: &str, line: &str| log.add(&job, origin, line));
        self.runtime = Some(Runtime::new(policy, module.transpose()?.as_deref(), log)?);
        Ok(())
    }

    /// As in SDF, a dataflow creates the topics that it declares.
    pub async fn create_topics(&self, client: &Client) -> Result<()> {
        for name in self.dataflow.iter().flat_map(|dataflow| dataflow.topics()) {
            let topic = NewTopic {
                name,
                partitions: None,
                replication_factor: flow_kafka::client::durable_replicas(client).await?,
                configs: &[],
            };
            client.ensure_topic(&topic).await?;
        }
        Ok(())
    }

    /// Starts what was [loaded](Self::load) in a new engine, which needs the result as long as it
    /// runs.
    pub fn start(
        &self,
        engine: &mut Engine,
        plan: &Plan,
        store: Arc<dyn Store>,
    ) -> Result<FunctionProcesses> {
        let Some(runtime) = &self.runtime else {
            return Ok(FunctionProcesses::default());
        };
        if let Some(dataflow) = &self.dataflow {
            engine.attach(dataflow.start(plan, &store, runtime)?);
        }
        self.functions.start(runtime)?;
        Ok(self.flink_functions.start(runtime, &plan.settings)?)
    }
}
