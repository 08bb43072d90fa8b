//! Emulates the `rpk` commands that health checks, init containers and tutorials use.
//!
//! Commands whose output scripts read have rpk's layout. The others are native commands, in [rpk's
//! spelling](crate::spellings).

mod acls;
mod cluster;
mod connection;
mod groups;
mod records;
mod topics;

use std::ffi::OsString;

use self::connection::Connection;
pub(crate) use self::records::JsonRecord;
use super::options::{OptionSpec, Options};
use super::redpanda;
use super::tool::{Outcome, await_broker};
use crate::args::Command;
use crate::commands::cluster::health_report::POLL_TIMEOUT;
use crate::commands::{self, Remote};
use crate::failure::Failure;
use crate::output::{Output, escape_controls};
use crate::session::{Session, block_on};
use crate::{module_trial, spellings};

pub(super) fn run(out: &mut Output, words: &[String]) -> Outcome {
    if let Some((first, rest)) = words.split_first()
        && first == "redpanda"
    {
        return redpanda::start(out, rest);
    }
    match block_on(execute(words)) {
        Err(failure) if !failure.is_output_closed() => {
            out.failure(&failure);
            Outcome::Done(1)
        }
        _ => Outcome::Done(0),
    }
}

async fn execute(words: &[String]) -> Result<(), Failure> {
    let (connection, words) = Connection::split(words, crate::connect::variable)?;
    let path: Vec<&str> = words.iter().take(2).map(String::as_str).collect();
    let arguments = words.get(2..).unwrap_or_default();
    let parse = |known: &[OptionSpec]| Options::parse(known, arguments).map_err(Failure::new);
    let action = match path[..] {
        ["version" | "--version", ..] => {
            let mut out = Output::stdio();
            out.bytes(concat!("thalweg ", env!("CARGO_PKG_VERSION"), "\n").as_bytes())?;
            return Ok(out.flush()?);
        }
        ["cluster", "health"] => Action::Health(parse(cluster::HEALTH)?),
        ["cluster", "info" | "status" | "metadata"] => Action::Info,
        ["topic", "list" | "ls"] => Action::ListTopics(parse(topics::LIST)?),
        ["topic", "create"] => Action::CreateTopics(parse(topics::CREATE)?),
        ["topic", "describe" | "info"] => Action::DescribeTopics(parse(topics::DESCRIBE)?),
        ["topic", "delete"] => Action::DeleteTopics(parse(&[])?),
        ["topic", "produce"] => native_commands(&[records::produce(arguments)])?,
        ["topic", "consume"] => native_commands(&[records::consume(&parse(records::CONSUME)?)?])?,
        ["group", "list" | "ls"] => Action::ListGroups(parse(groups::LIST)?),
        ["group", "describe"] => Action::DescribeGroups(parse(&[])?),
        _ => native_commands(&acls::expand(&words))?,
    };

    let target = connection.args()?;
    let is_health = matches!(action, Action::Health(_));
    let request_timeout = if is_health {
        POLL_TIMEOUT
    } else {
        target.timeout
    };

    let mut session = Session::open(&target, request_timeout, module_trial::no_modules)?;
    // These are the commands before which rpk asks.
    session.out.never_asks = !path
        .windows(2)
        .any(|it| matches!(it, ["acl", "delete"] | ["topic", "trim" | "trim-prefix"]));
    // A command for the registry may be given no broker.
    if path.first() != Some(&"registry") || !connection.names_registry() {
        let connected = await_broker(&session.client, &mut session.out).await;
        connected.map_err(|exception| Failure::new(exception.message))?;
    }

    let outcome = Box::pin(action.run(&mut session)).await;
    let flushed = session.out.flush().map_err(Failure::from);
    outcome.and(flushed)
}

enum Action {
    Health(Options),
    Info,
    ListTopics(Options),
    CreateTopics(Options),
    DescribeTopics(Options),
    DeleteTopics(Options),
    ListGroups(Options),
    DescribeGroups(Options),
    Native(Vec<Remote>),
}

impl Action {
    async fn run(self, session: &mut Session) -> Result<(), Failure> {
        match self {
            Self::Health(options) => cluster::health(session, &options).await,
            Self::Info => cluster::info(session).await,
            Self::ListTopics(options) => topics::list(session, &options).await,
            Self::CreateTopics(options) => topics::create(session, &options).await,
            Self::DescribeTopics(options) => topics::describe(session, &options).await,
            Self::DeleteTopics(options) => topics::delete(session, &options).await,
            Self::ListGroups(options) => groups::list(session, &options).await,
            Self::DescribeGroups(options) => groups::describe(session, &options).await,
            Self::Native(all) => {
                for command in all {
                    commands::execute(session, command).await?;
                }
                Ok(())
            }
        }
    }
}

/// Parses all the commands before any of them runs.
fn native_commands(lines: &[Vec<String>]) -> Result<Action, Failure> {
    let commands = lines.iter().map(|words| native_command(words));
    commands.collect::<Result<_, _>>().map(Action::Native)
}

fn native_command(words: &[String]) -> Result<Remote, Failure> {
    let unsupported = || {
        let name: Vec<&str> = words.iter().take(2).map(String::as_str).collect();
        Failure::new(format!(
            "this rpk command is not supported: {}",
            name.join(" ")
        ))
        .fix("docs/reference/containers.md lists the rpk commands that work")
    };
    let args = std::iter::once("thalweg").chain(words.iter().map(String::as_str));
    match spellings::parse(&args.map(OsString::from).collect::<Vec<_>>()) {
        Ok(cli) => match cli.command {
            Some(Command::Remote(command)) => Ok(command),
            _ => Err(unsupported()),
        },
        Err(error) => {
            let text = error.to_string();
            let reason = text.split("\n\n").next().unwrap_or_default();
            let reason: Vec<&str> = reason
                .trim_start_matches("error: ")
                .split_whitespace()
                .collect();
            Err(unsupported().why(reason.join(" ")))
        }
    }
}

/// The operands; at least one is required.
fn names<'a>(options: &'a Options, noun: &str) -> Result<&'a [String], Failure> {
    let names = Some(&options.operands[..]).filter(|names| !names.is_empty());
    names.ok_or_else(|| Failure::new(format!("name at least one {noun}")))
}

/// Aligned columns with two blanks between them. The heading is omitted if it is empty.
fn table<const N: usize>(heading: &[&str], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let heading =
        (!heading.is_empty()).then(|| heading.iter().map(|&title| title.to_owned()).collect());
    let rows = rows.into_iter().map(Vec::from);
    layout(
        &heading
            .into_iter()
            .chain(rows)
            .collect::<Vec<Vec<String>>>(),
    )
}

fn layout(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len))
        .filter_map(width)
        .collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths);
        let cells = cells.map(|(cell, &width)| format!("{:<width$}  ", escape_controls(cell)));
        format!("{}\n", cells.collect::<String>().trim_end())
    };
    rows.iter().map(line).collect()
}

fn section(title: &str, body: &str) -> String {
    format!("{title}\n{}\n{body}", "=".repeat(title.len()))
}
