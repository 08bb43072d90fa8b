//! The command line.

mod arguments;
mod cli;
mod client_properties;
mod confirmation;
mod deploy;
mod inspect;
mod list;
mod logs;
mod new;
#[cfg(all(test, feature = "query"))]
mod page;
mod run;
mod savepoint;
mod submit;
mod test;
mod watch;

use std::io::{ErrorKind, Write};
use std::process::ExitCode;

use clap::Parser;
use flow_runtime::script::Purpose;
use flow_state::{Error, Result};

use arguments::ScriptFile;
use cli::{Cli, Command};

/// Runs the command that the process's arguments name. Exit codes: 0 done, 1 failed, 2 invalid
/// arguments.
pub fn main() -> ExitCode {
    if let Some(exit_code) = flow_runtime::serve_transform_steps() {
        return exit_code;
    }
    flow_state::raise_open_files_limit();
    #[cfg(feature = "query")]
    flow_runtime::catalog::set_dialect(&flow_query::Postgres);
    match execute(Cli::parse()) {
        Ok(()) | Err(Error::Stopped) => ExitCode::SUCCESS,
        Err(error) => {
            for line in error.to_string().lines() {
                // The exit code is all that is left if standard error is closed.
                let _ = writeln!(std::io::stderr(), "error: {line}");
            }
            ExitCode::FAILURE
        }
    }
}

fn execute(
    Cli {
        connection,
        command,
    }: Cli,
) -> Result<()> {
    flow_runtime::log::start()?;
    flow_state::names::join(&connection.pool);

    // These threads only move bytes; each job computes on threads of its own.
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(4));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("network")
        .enable_all()
        .build();
    let runtime = runtime.map_err(|cause| format!("cannot start the network threads: {cause}"))?;
    runtime.block_on(async {
        match command {
            Command::Run {
                script,
                resources,
                reset,
                watch,
                change,
                takeover,
            } => {
                resources.connectors.share_secrets();
                let script = ScriptFile {
                    restored: change.from_savepoint.clone(),
                    takeover,
                    policy: resources.policy(),
                    ..script
                };
                let purpose = Purpose::RUN.resetting(reset);
                let watch = watch.then(|| watch::Watch::new(&script, &connection, purpose));
                let (_, mut job) = script.compile(&connection, purpose)?;
                // A restart after an outage must not rewind the job again.
                job.change = if change.acts_without_edit() {
                    change.identified()
                } else {
                    change
                };
                let cluster = connection.config_for(&job)?;
                run::run(job, cluster, &resources, reset, watch).await
            }
            Command::New(template) => new::new(&template),
            Command::Build { script } => {
                inspect::check(&script.compile(&connection, Purpose::RUN)?.1)
            }
            Command::Test(options) => test::test(&options),
            Command::Logs { job, follow } => {
                logs::logs(&connection.registry().await?, &job.name, follow).await
            }
            Command::Check { script } => inspect::check_script(&script, &connection),
            Command::Explain { script } => inspect::explain(&script, &connection).await,
            Command::Worker {
                resources,
                id,
                session_timeout,
                standby,
                allow_python,
                allow_java,
                files,
            } => {
                resources.connectors.share_secrets();
                files.enforce(&connection, resources.credential_files())?;
                let mut policy = resources.policy();
                policy.python.take_if(|_| !allow_python);
                policy.java.take_if(|_| !allow_java);
                run::worker(
                    connection.config_or_default()?,
                    &resources,
                    id,
                    session_timeout,
                    standby,
                    policy,
                )
                .await
            }
            #[cfg(feature = "query")]
            Command::Sql(options) => {
                crate::query::shell::run(
                    options,
                    connection.config_or_default()?,
                    connection.config()?,
                )
                .await
            }
            #[cfg(feature = "query")]
            Command::Serve { files, listeners } => {
                // It checks the scripts of the console, and opens their tables for that.
                files.enforce(&connection, listeners.credential_files().collect())?;
                run::serve(&connection.config_or_default()?, &listeners).await
            }
            Command::Deploy {
                script,
                dry_run,
                allow_password,
                reset,
                yes,
                env,
                change,
                takeover,
            } => {
                let script = ScriptFile { takeover, ..script };
                let options = deploy::Options {
                    dry_run,
                    reset,
                    allow_password,
                    is_confirmed: yes,
                };
                deploy::deploy(&script, &connection, options, change, env).await
            }
            Command::List { output } => {
                list::list(
                    &connection.registry().await?,
                    &connection.config_or_default()?,
                    output,
                )
                .await
            }
            Command::Pools { output } => list::pools(&connection.registry().await?, output).await,
            Command::Describe { job, output } => {
                list::describe(
                    &connection.registry().await?,
                    &connection.config_or_default()?,
                    &job.name,
                    output,
                )
                .await
            }
            Command::Pause { job } => {
                deploy::pause(&mut connection.registry().await?, &job.name).await
            }
            Command::Resume { job } => {
                deploy::resume(&mut connection.registry().await?, &job.name).await
            }
            Command::Delete {
                job,
                keep_state,
                yes,
            } => {
                deploy::delete(
                    &mut connection.registry().await?,
                    &job.name,
                    keep_state,
                    yes,
                )
                .await
            }
            Command::Cancel { job } => {
                deploy::cancel(&mut connection.registry().await?, &job.name).await
            }
            Command::Savepoint(command) => savepoint::execute(command, &connection).await,
            Command::Submit(options) => submit::submit(&options, &connection).await,
        }
    })
}

/// Writes a line of a command's result to standard output.
fn print(line: impl std::fmt::Display) -> Result<()> {
    match writeln!(std::io::stdout(), "{line}") {
        // A command completes its changes even if the reader has gone.
        Err(cause) if cause.kind() != ErrorKind::BrokenPipe => {
            Err(format!("cannot write to standard output: {cause}").into())
        }
        _ => Ok(()),
    }
}
