//! `thalweg compat`: checks whether a Kafka cluster and its applications would work on Thalweg.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use thalweg_compat::assess::assess;
use thalweg_compat::record::{Options, record};
use thalweg_compat::replay::replay;
use thalweg_compat::report::{Rating, Report};
use thalweg_link::support::Support;

use crate::client::{Client, ClientError, parse_bootstrap};
use crate::commands::interrupt::Interrupt;
use crate::connect::ConnectArgs;
use crate::failure::Failure;
use crate::output::Output;
use crate::session::block_on;

/// Options of `thalweg compat`.
#[derive(Args, Debug)]
pub(crate) struct CompatArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Rate the topics, settings, groups and security of a running cluster, without changing it.
    Assess(ReportArgs),
    /// Record an application's traffic through a proxy on loopback, until Ctrl-C.
    Record {
        /// File to create.
        file: PathBuf,
        /// Port for the application's bootstrap.servers; each broker gets one of the following
        /// ports. 0 chooses free ports.
        #[arg(long, default_value_t = 19092)]
        port: u16,
        /// Store keys, values and header values instead of placeholders.
        #[arg(long)]
        keep_contents: bool,
        /// Accept clients of all local users, who can then act with the proxy's credentials.
        #[arg(long)]
        any_user: bool,
    },
    /// Send a recording to a new Thalweg broker, and compare the responses and records.
    Replay {
        /// A file written by `thalweg compat record`.
        file: PathBuf,
        /// Use this empty, single broker, without TLS or SASL, instead of starting one.
        #[arg(long, value_name = "HOST:PORT")]
        target: Option<String>,
        #[command(flatten)]
        report: ReportArgs,
    },
}

#[derive(Args, Debug)]
struct ReportArgs {
    /// Report format.
    #[arg(
        short = 'o',
        long = "output",
        value_name = "FORMAT",
        default_value = "text"
    )]
    format: ReportFormat,
    /// Ratings that make the exit code 1, separated by commas.
    #[arg(
        long,
        value_name = "RATING",
        value_delimiter = ',',
        default_value = "blocks"
    )]
    fail_on: Vec<Failing>,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum ReportFormat {
    Text,
    Json,
    Html,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Failing {
    Blocks,
    Unknown,
    Differs,
}

pub(crate) fn execute(
    out: &mut Output,
    args: &CompatArgs,
    connect: &ConnectArgs,
    support: Support,
) -> Result<(), Failure> {
    block_on(async {
        let (report, args) = match &args.command {
            Command::Assess(args) => (assess(&client(connect)?, support).await?, args),
            Command::Record {
                file,
                port,
                keep_contents,
                any_user,
            } => {
                let options = Options {
                    file,
                    port: *port,
                    keeps_contents: *keep_contents,
                    allows_any_user: *any_user,
                };
                let mut interrupt = Interrupt::listen()?;
                let recorded = record(client(connect)?, &options, interrupt.wait(), |text| {
                    out.notice(text);
                });
                let requests = Box::pin(recorded).await.map_err(failure)?;
                out.notice(format!(
                    "recorded {requests} requests in {}",
                    file.display()
                ));
                return Ok(());
            }
            Command::Replay {
                file,
                target,
                report,
            } => {
                if connect.names_cluster() {
                    let message = "--bootstrap and --profile do not apply to a replay";
                    return Err(Failure::new(message).fix("name an empty broker with --target"));
                }
                let target = target
                    .as_deref()
                    .map(parse_bootstrap)
                    .transpose()
                    .map_err(Failure::new)?;
                let mut interrupt = Interrupt::listen()?;
                let replayed = replay(file, target, connect.timeout, |text| out.notice(text));
                tokio::select! {
                    replayed = Box::pin(replayed) => (replayed.map_err(|error| without_advice(&error))?, report),
                    () = interrupt.wait() => return Err(Failure::new("the replay was interrupted")),
                }
            }
        };
        // A closed pipe must not turn a failed check into a success.
        let shown = show(out, &report, args.format);
        check_ratings(&report, &args.fail_on).and(shown)
    })
}

fn failure(error: thalweg_compat::Error) -> Failure {
    error
        .downcast::<ClientError>()
        .map_or_else(|error| without_advice(&error), Failure::from)
}

/// A failure without the usual advice, which recommends --bootstrap.
fn without_advice(error: &thalweg_compat::Error) -> Failure {
    Failure::new(format!("{error:#}"))
}

fn client(connect: &ConnectArgs) -> Result<Client, Failure> {
    let target = connect.target()?;
    Ok(Client::new(
        target.addresses,
        connect.timeout,
        target.security,
    ))
}

fn show(out: &mut Output, report: &Report, format: ReportFormat) -> Result<(), Failure> {
    match format {
        ReportFormat::Text => out.rows(&report.findings)?,
        ReportFormat::Json => out.json(report)?,
        ReportFormat::Html => out.bytes(report.html().as_bytes())?,
    }
    out.flush()?;
    out.notice(format!("{}. {}", report.title, report.totals()));
    Ok(())
}

fn check_ratings(report: &Report, fail_on: &[Failing]) -> Result<(), Failure> {
    for failing in fail_on {
        let rating = match failing {
            Failing::Blocks => Rating::Blocks,
            Failing::Unknown => Rating::Unknown,
            Failing::Differs => Rating::Differs,
        };
        if report.findings.iter().any(|found| found.rating == rating) {
            let message = format!("the report has findings rated '{}'", rating.name());
            return Err(Failure::new(message));
        }
    }
    Ok(())
}
