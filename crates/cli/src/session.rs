//! Runs one command against a cluster, from its arguments to its exit code.

use std::pin::Pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use thalweg_link::support::Support;

use crate::client::Client;
use crate::client_properties;
use crate::commands::{self, Remote};
use crate::connect::{ConnectArgs, variable};
use crate::failure::Failure;
use crate::module_trial::RunTrial;
use crate::output::Output;
use crate::registry::{REGISTRY_VARIABLE, RegistrySettings};

/// The context of a command: the client, the output and shared settings.
pub(crate) struct Session {
    pub(crate) client: Arc<Client>,
    pub(crate) out: Output,
    /// The value of `--timeout`.
    pub(crate) timeout: Duration,
    /// How to reach the schema registry.
    pub(crate) registry: RegistrySettings,
    /// Runs SmartModules.
    pub(crate) try_module: RunTrial,
    /// Whether a Thalweg broker accepts this topic config and ignores it.
    pub(crate) ignores_topic_config: fn(&str) -> bool,
}

impl Session {
    /// Resolves the options; nothing is connected yet.
    pub(crate) fn open(
        connect: &ConnectArgs,
        request_timeout: Duration,
        try_module: RunTrial,
    ) -> Result<Self, Failure> {
        let target = connect.target()?;
        let brokers = target.addresses.clone();
        let client = Arc::new(Client::new(
            target.addresses,
            request_timeout,
            target.security,
        ));

        let is_from_environment = target.options.is_none() && target.profile.is_none();
        let registry = RegistrySettings {
            brokers,
            properties: target.properties,
            variable: variable(REGISTRY_VARIABLE).filter(|_| is_from_environment),
            cluster: Some(Arc::clone(&client)),
            timeout: connect.timeout,
        };
        Ok(Self {
            client,
            out: Output::stdio().for_cluster(target.options, target.profile),
            timeout: connect.timeout,
            registry,
            try_module,
            ignores_topic_config: |_| false,
        })
    }
}

/// Runs the command and prints its failure, if any.
pub(crate) fn run(
    connect: &ConnectArgs,
    command: Remote,
    try_module: RunTrial,
    support: Support,
) -> ExitCode {
    let mut out = Output::stdio();
    for (key, _) in connect.settings() {
        if let Some(warning) = client_properties::warning(&key) {
            out.notice(warning);
        }
    }

    let request_timeout = command.request_timeout(connect.timeout);
    let mut session = match Session::open(connect, request_timeout, try_module) {
        Ok(session) => session,
        Err(failure) => {
            out.failure(&failure);
            return ExitCode::from(2);
        }
    };
    session.ignores_topic_config = support.ignores_topic_config;

    let outcome = block_on(commands::execute(&mut session, command));
    finish(&mut session.out, outcome)
}

/// Runs a command that needs no cluster.
pub(crate) fn local(command: impl FnOnce(&mut Output) -> Result<(), Failure>) -> ExitCode {
    let mut out = Output::stdio();
    let outcome = command(&mut out);
    finish(&mut out, outcome)
}

fn finish(out: &mut Output, outcome: Result<(), Failure>) -> ExitCode {
    let flushed = out.flush().map_err(Failure::from);
    match outcome.and(flushed) {
        Err(failure) if !failure.is_output_closed() => {
            out.failure(&failure);
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Runs a command's future on this thread.
pub(crate) fn block_on(future: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    // Boxing lets the runtime code be compiled once for all commands.
    let future: Pin<Box<dyn Future<Output = _>>> = Box::pin(future);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|cause| Failure::new("cannot start the async runtime").why(cause.to_string()))?;
    let outcome = tokio::task::LocalSet::new().block_on(&runtime, future);
    // Do not wait for a thread that may be blocked on standard input; it has nothing to finish.
    runtime.shutdown_background();
    outcome
}
