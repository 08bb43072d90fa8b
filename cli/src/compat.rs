//! `thalweg compat`.

use clap::{Args, Subcommand, ValueEnum};
use thalweg_compat::assess::assess;
use thalweg_compat::report::{Rating, Report};
use thalweg_link::support::Support;

use crate::client::Client;
use crate::connect::ConnectArgs;
use crate::failure::Failure;
use crate::output::Output;
use crate::session::block_on;

/// Options of `thalweg compat`.
#[derive(Args, Debug)]
pub(crate) struct CompatArgs {
    /// Report format.
    #[arg(
        short,
        long,
        value_name = "FORMAT",
        global = true,
        default_value = "text"
    )]
    output: ReportFormat,
    /// Ratings that make the exit code 1, separated by commas.
    #[arg(
        long,
        value_name = "RATING",
        global = true,
        value_delimiter = ',',
        default_value = "blocks"
    )]
    fail_on: Vec<Failing>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Rate the topics, settings, groups and security of a running cluster, without changing it.
    Assess,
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
    support: Option<Support>,
) -> Result<(), Failure> {
    block_on(async {
        let report = match &args.command {
            Command::Assess => {
                let support = support.ok_or_else(|| Failure::new("this program has no broker"))?;
                assess(&client(connect)?, support).await?
            }
        };
        // A closed pipe must not turn a failed check into a success.
        let shown = show(out, &report, args.output);
        verdict(&report, &args.fail_on).and(shown)
    })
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

fn verdict(report: &Report, fail_on: &[Failing]) -> Result<(), Failure> {
    for failing in fail_on {
        let rating = match failing {
            Failing::Blocks => Rating::Blocks,
            Failing::Unknown => Rating::Unknown,
            Failing::Differs => Rating::Differs,
        };
        if report.findings.iter().any(|found| found.rating == rating) {
            let what = format!("the report has findings rated '{}'", rating.name());
            return Err(Failure::new(what));
        }
    }
    Ok(())
}
