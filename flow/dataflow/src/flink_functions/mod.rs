//! The functions in Java classes and PyFlink modules that a SQL script calls.
//!
//! The command that reads a script asks them for their types. The job stores the answers, so that a
//! worker plans it without running any of its code.

mod binder;
mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use flow_model::Value;
use flow_model::aggregation::{AggregateFunction, Entries, SharedFunction, Visit};
use flow_sql::{BatchFunction, BatchResult};
use flow_udf::flink::{Aggregation, Platform, Process, Question, Signature, Types};
use flow_udf::{Policy, lock};
use serde::{Deserialize, Serialize};

use crate::Runtime;
pub(crate) use binder::Binder;
pub use binder::Inspection;

/// What a job stores about its functions.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedFunctions {
    /// The signatures of calls, by the SHA-256 of their requests.
    signatures: BTreeMap<String, Signature>,
    /// The SHA-256 of each jar and Python file, by its path.
    files: BTreeMap<String, String>,
    /// The classes that are aggregate functions.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    aggregates: BTreeSet<String>,
    /// The accumulators of the calls of those, by the keys of their signatures.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    aggregations: BTreeMap<String, Aggregation>,
}

impl PinnedFunctions {
    /// Identifies the contents of the jars and Python files.
    pub fn digest(&self) -> u64 {
        flow_plan::digest(&Vec::from_iter(self.files.values()))
    }

    /// Whether the job calls no such function.
    pub fn is_empty(&self) -> bool {
        self.signatures.is_empty()
    }
}

/// The calls of one function with the same argument types and literals. They share an instance.
struct Site {
    name: String,
    platform: Platform,
    question: Question,
    files: Vec<String>,
    signature: Signature,
    aggregation: Option<Aggregation>,
    types: Types,
    /// The process in which it is open, and its number there.
    instance: Mutex<(Weak<Mutex<Process>>, usize)>,
}

impl Site {
    fn named(&self, cause: impl Into<String>) -> String {
        format!("function {}: {}", self.name, cause.into())
    }

    fn open(
        &self,
        process: &Arc<Mutex<Process>>,
        settings: &flow_plan::Settings,
    ) -> Result<(), String> {
        let running = &mut *lock(process);
        let (signature, aggregation) = files::with_present(&self.files, |files| {
            running.describe(&self.question, files, &settings.all)
        })?;
        if signature != self.signature || aggregation != self.aggregation {
            return Err(
                "its types have changed since the job was planned; deploy it again".to_owned(),
            );
        }
        let number = running.open(self.types.clone(), &settings.all, settings.zone)?;
        *lock(&self.instance) = (Arc::downgrade(process), number);
        Ok(())
    }

    /// Makes a request with the function's process and its number there.
    fn request(&self, make: impl FnOnce(&mut Process, usize) -> BatchResult) -> BatchResult {
        let (process, number) = lock(&self.instance).clone();
        let process = process
            .upgrade()
            .ok_or_else(|| (0, self.named("it is not running")))?;
        let results = make(&mut lock(&process), number);
        results.map_err(|(row, cause)| (row, self.named(cause)))
    }
}

impl BatchFunction for Site {
    fn call(&self, count: usize, arguments: &[Value]) -> BatchResult {
        self.request(|process, number| process.call(number, count, arguments))
    }

    fn is_deterministic(&self) -> bool {
        self.signature.is_deterministic
    }

    fn into_aggregate(self: Arc<Self>) -> Option<SharedFunction> {
        self.aggregation.is_some().then_some(self as SharedFunction)
    }
}

impl AggregateFunction for Site {
    fn layout(&self) -> &str {
        self.aggregation.as_ref().map_or("", |it| &it.layout)
    }

    fn retracts(&self) -> bool {
        self.aggregation.as_ref().is_some_and(|it| it.retracts)
    }

    fn run(&self, visits: &[Visit], entries: &mut dyn Entries) -> BatchResult {
        self.request(|process, number| process.aggregate(number, visits, entries))
    }
}

/// The Java and PyFlink functions of one script.
#[derive(Clone, Default)]
pub struct FlinkFunctions {
    /// The plan owns them, so those of unused views and columns are gone.
    sites: BTreeMap<String, Weak<Site>>,
    /// What the job must store.
    pub pinned: PinnedFunctions,
    /// Why functions could not be loaded, by their names. With any, the plan cannot run.
    pub unverified: BTreeMap<String, String>,
}

/// The processes of a running job. Dropping this closes their functions.
#[derive(Default)]
pub struct FunctionProcesses(BTreeMap<Platform, Arc<Mutex<Process>>>);

impl FlinkFunctions {
    fn sites(&self) -> impl Iterator<Item = Arc<Site>> {
        self.sites.values().filter_map(Weak::upgrade)
    }

    /// Fails if the policy forbids one of them.
    pub fn check_allowed(&self, policy: &Policy) -> Result<(), String> {
        self.sites()
            .try_for_each(|site| site.platform.program(policy).map(drop))
    }

    /// Starts a process for each language that the plan needs, and opens the functions.
    pub fn start(
        &self,
        runtime: &Runtime,
        settings: &flow_plan::Settings,
    ) -> Result<FunctionProcesses, String> {
        let mut processes = FunctionProcesses::default();
        for site in self.sites() {
            if !processes.0.contains_key(&site.platform) {
                let (log, origin) = (Arc::clone(&runtime.log), format!("{:?}", site.platform));
                let output = Arc::new(move |line: &str| log(&origin, line));
                let process = Process::start(site.platform, &runtime.policy, &settings.all, output);
                let process = process.map_err(|cause| site.named(cause))?;
                if processes.0.is_empty() {
                    files::verify(&self.pinned.files)?;
                }
                processes
                    .0
                    .insert(site.platform, Arc::new(Mutex::new(process)));
            }
            site.open(&processes.0[&site.platform], settings)
                .map_err(|cause| site.named(cause))?;
        }
        Ok(processes)
    }
}
