//! The `thalweg` command line, built on the public protocols.
//!
//! The binary calls [`run_with`] with its arguments and the functions that need the broker's
//! code. The commands that manage a cluster are ordinary Kafka clients, and work against any broker
//! that speaks the protocol.

mod args;
mod client_properties;
mod clock;
mod commands;
#[cfg(feature = "compat")]
mod compat;
mod completion;
mod connect;
mod export;
mod failure;
mod flow;
mod import;
mod inspect;
mod kafka_tools;
mod key_value;
mod limits;
mod local;
mod module_trial;
mod output;
#[cfg(test)]
mod page;
mod profile;
mod properties;
mod record;
mod registry;
mod repair;
mod session;
mod source;
mod spellings;
mod start;
mod suggest;
mod time_text;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue};
use thalweg_client as client;
use thalweg_link::support::Support;

pub use client::{http, trust};
pub use client_properties::with_servers;
pub use export::{Export, ExportOptions, ExportSink};
pub use import::{Import, ImportFailure, ImportOptions};
pub use inspect::{Cell, Inspect, Listing};
pub use module_trial::{RunTrial, Trial, TrialOutput, TrialRecord};
pub use output::escape_controls;
pub use repair::RepairOptions;
pub use start::StartOptions;
pub use time_text::show_time;

use args::{Cli, Command, StartOnly};
use output::Output;

pub use commands::produce::{InputParser, ParsedInput, ParsedRecord};

/// Printed when no command is given, because some users expect help rather than a broker.
const STARTING_NOTICE: &str = "Starting a broker; `thalweg --help` shows the other commands.";

/// The exit code of a valid command that failed.
const EXIT_FAILED: u8 = 1;

/// The functions that the binary provides, because they need the broker's code.
#[derive(Debug)]
pub struct Handlers<S, I>
where
    S: FnOnce(StartOptions) -> ExitCode,
    I: FnOnce(&Inspect) -> Result<Listing, String>,
{
    /// Runs a node until it stops.
    pub start: S,
    /// Reads a data directory for `thalweg debug`.
    pub inspect_data: I,
    /// Converts Apache Kafka's data for `thalweg import`.
    pub import: Import,
    /// Runs a SmartModule over a few records.
    pub try_module: RunTrial,
    /// Runs `thalweg repair`.
    pub repair: Repair,
    /// Runs `thalweg recover`.
    pub recover: Repair,
    /// Reads records for `thalweg export`.
    pub export: Export,
    /// The broker's checks for `thalweg compat assess` and for configs without effect.
    pub support: Support,
}

/// The function behind `thalweg repair` or `thalweg recover`.
pub type Repair = fn(&RepairOptions) -> Result<Listing, String>;

/// Runs the command in `args`, which start with the program name.
///
/// Exit codes: 0 success, 1 failure, 2 invalid arguments.
pub fn run<A, S, I>(args: A, handlers: Handlers<S, I>) -> ExitCode
where
    A: IntoIterator,
    A::Item: Into<OsString>,
    S: FnOnce(StartOptions) -> ExitCode,
    I: FnOnce(&Inspect) -> Result<Listing, String>,
{
    let Handlers {
        start,
        inspect_data,
        import,
        try_module,
        repair,
        recover,
        export,
        support,
    } = handlers;

    let args: Vec<OsString> = args.into_iter().map(Into::into).collect();
    if let [_, first, words @ ..] = &args[..] {
        if first == local::child::CHILD_OF {
            return session::local(|_| Err(local::child::become_child(words)));
        }
        if first == local::guard::GUARD {
            return local::guard::serve(words);
        }
    }

    let (args, start) = match kafka_tools::run(args, start) {
        Ok(code) => return code,
        Err(unhandled) => unhandled,
    };

    if let Some(options) = StartOnly::parse_start(&args) {
        return options.run(start);
    }

    let cli = match spellings::parse(&args) {
        Ok(cli) => cli,
        Err(error) => return print_usage_error(error),
    };
    match cli.command {
        None => {
            Output::stdio().notice(STARTING_NOTICE);
            cli.start.run(start)
        }
        Some(Command::Start(options)) => options.run(start),
        #[cfg(feature = "schemas")]
        Some(Command::Dev(options)) => local::dev::run(&options),
        Some(Command::Up(options)) => local::up::run(&options),
        Some(Command::Debug(debug)) => inspect::run(&debug, inspect_data),
        Some(Command::Import(args)) => import::run(&args, import),
        Some(Command::Export(options)) => export::run(&options, export),
        Some(Command::Repair(options)) => repair::show(repair(&options)),
        Some(Command::Recover(options)) => repair::recover(&options, recover),
        Some(Command::Flow(args)) => session::local(|_| flow::run(&args, &cli.connect)),
        #[cfg(feature = "compat")]
        Some(Command::Compat(args)) => {
            session::local(|out| compat::execute(out, &args, &cli.connect, support))
        }
        Some(Command::Profile(args)) => {
            session::local(|out| profile::execute(out, args, &cli.connect))
        }
        Some(Command::Completion(args)) => {
            session::local(|out| completion::execute(out, &args, Cli::command()))
        }
        Some(Command::Remote(command)) => session::run(&cli.connect, command, try_module, support),
    }
}

/// Prints the help, the version or the usage error.
fn print_usage_error(mut error: clap::Error) -> ExitCode {
    for kind in [
        ContextKind::InvalidArg,
        ContextKind::InvalidValue,
        ContextKind::InvalidSubcommand,
    ] {
        if let Some(ContextValue::String(text)) = error.get(kind) {
            let escaped = escape_controls(text).into_owned();
            error.insert(kind, ContextValue::String(escaped));
        }
    }

    let text = error.render();
    let written = if error.use_stderr() {
        write!(std::io::stderr().lock(), "{text}")
    } else {
        write!(std::io::stdout().lock(), "{text}")
    };
    // There is nowhere to report a failure of this write.
    drop(written);
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(EXIT_FAILED))
}
