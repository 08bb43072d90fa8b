//! Validates, compiles and runs user code: dataflows in the format of Fluvio's Stateful DataFlow
//! (SDF), and the functions of SQL scripts.

mod cargo;
mod check;
mod codegen;
mod delegation;
mod flink_functions;
mod functions;
mod grammar;
mod http_client;
mod imports;
mod json;
mod model;
mod plan;
mod runtime;
mod schedule;
mod schema;
mod source;

use std::path::Path;
use std::sync::Arc;

pub use cargo::Toolchain;
pub use flink_functions::{FlinkFunctions, FunctionProcesses, Inspection, PinnedFunctions};
pub use flow_udf::Policy;
pub use flow_udf::flink::LIB_SETTING;
use flow_udf::{Fault, Guest, JavaScript, Language, Module, Program, Python, SharedHost, Wasm};
pub use functions::{Declarations, Functions};
pub use http_client::{HttpClient, HttpResponse};
pub use model::Dataflow;
pub use plan::is_state_topic;
use runtime::http::Http;
pub use schedule::Schedule;

/// Text of an operator's error that is kept: it goes to the status topic.
const MESSAGE_CHARS_MAX: usize = 2000;

/// The files of a dataflow's packages.
pub trait Files {
    /// The file at this path from the dataflow's directory.
    fn read(&mut self, path: &Path) -> Result<Vec<u8>, String>;
}

/// Takes the name of a service or function, and a line that it printed.
pub type Log = Arc<dyn Fn(&str, &str) + Send + Sync>;

/// What the operators of a running job share.
#[derive(Clone)]
pub struct Runtime {
    policy: Arc<Policy>,
    module: Option<Module>,
    http: Arc<Http>,
    log: Log,
}

impl Runtime {
    /// `module` is what `build` returned.
    pub fn new(policy: Policy, module: Option<&[u8]>, log: Log) -> Result<Self, String> {
        let module = module.map(|bytes| Module::compile(bytes, policy.cache.as_deref()));
        Ok(Self {
            module: module.transpose()?,
            http: Arc::new(Http::new(&policy)),
            policy: Arc::new(policy),
            log,
        })
    }

    fn guest(
        &self,
        language: Language,
        (index, program): (usize, &Program),
        host: SharedHost,
    ) -> Result<Box<dyn Guest>, Fault> {
        Ok(match (language, &self.module) {
            (Language::Rust, Some(module)) => {
                Box::new(Wasm::start(module, index, &self.policy, host)?)
            }
            (Language::Rust, None) => {
                return Err("its Rust was not compiled; deploy it again"
                    .to_owned()
                    .into());
            }
            (Language::JavaScript, _) => {
                Box::new(JavaScript::start(program, &self.policy, Some(host))?)
            }
            (Language::Python, _) => Box::new(Python::start(program, &self.policy, Some(host))?),
        })
    }
}

/// `file:line: kind `name` of owner: cause`
fn describe(fault: &Fault, program: &Program, owner: &str) -> String {
    let message = String::from_iter(fault.message.chars().take(MESSAGE_CHARS_MAX));
    let Some(step) = fault.step.and_then(|step| program.steps.get(step)) else {
        return format!("{owner}: {message}");
    };
    let (file, line) = (&step.file, fault.line.unwrap_or(step.line));
    match step.kind {
        flow_udf::Kind::Call => format!("{file}:{line}: {owner}: {message}"),
        kind => format!(
            "{file}:{line}: {kind} `{}` of {owner}: {message}",
            step.name
        ),
    }
}

/// Runs none of the code.
fn check_syntax(
    language: Language,
    program: &Program,
    owner: &str,
    policy: &Policy,
) -> Result<(), String> {
    let result = match language {
        Language::Rust => Ok(()),
        Language::JavaScript => JavaScript::start(program, policy, None).map(drop),
        Language::Python => match Python::start(program, policy, None) {
            // There is no interpreter here, and only the worker needs one.
            Err(fault) if fault.step.is_none() => Ok(()),
            result => result.map(drop),
        },
    };
    result.map_err(|fault| describe(&fault, program, owner))
}

impl Dataflow {
    /// Checks the syntax of the operators in JavaScript and Python.
    pub fn check_syntax(&self, policy: &Policy) -> Result<(), String> {
        let delegates = self.services.iter().flat_map(|it| &it.delegates);
        let mut all = self.services.iter().chain(delegates.map(|it| &it.alone));
        all.try_for_each(|it| {
            check_syntax(
                it.language,
                &it.own_program(),
                &format!("service '{}'", it.name),
                policy,
            )
        })
    }

    /// Compiles the operators in Rust to one WebAssembly module, if there are any.
    pub fn build(
        &self,
        job: &str,
        toolchain: &mut Toolchain<'_>,
    ) -> Result<Option<Vec<u8>>, String> {
        self.rust().build(job, toolchain)
    }
}
