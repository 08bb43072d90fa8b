//! The shell `thalweg-flow sql`, which runs statements from a terminal, arguments, a file or
//! standard input.

use std::io::{ErrorKind, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use flow_query::{Batches, Format, Printer};
use flow_runtime::catalog::LiveCatalog;
use flow_runtime::script::Script;
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result};
use futures::TryStreamExt;
use rustyline::error::ReadlineError;
use rustyline::{Behavior, Config, DefaultEditor};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::changes::{Changes, Failure, Origin};
use super::interpreter::{Entrance, Interpreter, Output, Reply, Statements};
use super::streaming::StreamingQuery;
use super::{QueryMemory, QueryThreads};

const HELP: &str =
    "End each statement with ';'. Start with SHOW TABLES, SHOW JOBS, DESCRIBE name, SELECT or CREATE TABLE.
Ctrl-C cancels a query, and Ctrl-D or QUIT leaves.";
const CANCELED: &str = "the query was canceled";
const HISTORY_FILE: &str = ".thalweg_flow_history";
const HISTORY_ENTRIES: usize = 1000;
/// Statements with one of these are not saved.
const SECRET_MARKS: [&str; 7] = [
    "password",
    "secret",
    "properties.sasl.",
    "properties.ssl.",
    "user-info",
    "user.info",
    "auth.token",
];
/// How long the rows of a streaming query wait for others to be aligned with.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

/// How the shell prints results.
#[derive(Clone, Copy, ValueEnum)]
enum OutputFormat {
    Table,
    Json,
    Csv,
}

/// The arguments of `sql`.
#[derive(Args)]
pub(crate) struct ShellOptions {
    /// Run these statements and exit. May be repeated, and runs after --file.
    #[arg(short, long, value_name = "SQL", allow_hyphen_values = true)]
    execute: Vec<String>,
    /// Run the statements of this file, or - for standard input, and exit.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// The output format.
    #[arg(short, long, default_value = "table")]
    output: OutputFormat,
    #[command(flatten)]
    memory: QueryMemory,
}

/// Topics and jobs are those of `cluster`. Declared tables name their own, and take client
/// properties from `defaults`.
pub(crate) async fn run(
    options: ShellOptions,
    cluster: ClusterConfig,
    defaults: ClusterConfig,
) -> Result<()> {
    let is_piped = options.execute.is_empty() && !std::io::stdin().is_terminal();
    let file = options
        .file
        .as_deref()
        .or(is_piped.then_some(Path::new("-")));
    let mut scripts = Vec::from_iter(file.map(Script::read).transpose()?);
    scripts.extend(
        options
            .execute
            .into_iter()
            .map(|text| Script::new("-e", text)),
    );
    let threads = QueryThreads::start()?;
    let environment = threads.environment(defaults, options.memory.bytes)?;
    let shell = threads.handle.spawn_blocking(move || {
        let catalog = LiveCatalog::new(cluster.clone(), None);
        let local = Script::new("", String::new());
        let (engine, cached) = options.memory.engine(cluster);
        let client = Changes {
            origin: Origin::Shell,
            author: None,
            catalog,
            cached,
            engine,
            environment,
            zone: local.zone,
        };
        let shell = Shell {
            interpreter: Interpreter::new(client, None),
            format: match options.output {
                OutputFormat::Table => Format::Table,
                OutputFormat::Json => Format::Json,
                OutputFormat::Csv => Format::Csv,
            },
        };
        if scripts.is_empty() {
            shell
                .interact()
                .map_err(|cause| format!("cannot use the terminal: {cause}"))?;
        }
        scripts
            .iter()
            .try_for_each(|script| shell.run_script(script))
    });
    shell
        .await
        .map_err(|cause| format!("internal error: {cause}"))?
}

/// The state of one shell session.
struct Shell {
    interpreter: Interpreter,
    format: Format,
}

/// Prints the messages of one statement.
#[derive(Default)]
struct Terminal {
    is_changing: bool,
}

impl Entrance for Terminal {
    /// A script completes its changes even if the reader of its output has gone.
    async fn notice(&mut self, text: String) {
        drop(write(&(text + "\n")));
    }

    async fn warn(&mut self, text: String) {
        eprintln!("warning: {text}");
    }

    fn begin_change(&mut self) -> flow_query::Result<()> {
        self.is_changing = true;
        Ok(())
    }
}

impl Shell {
    fn interact(&self) -> rustyline::Result<()> {
        let config = Config::builder()
            .behavior(Behavior::PreferTerm)
            .max_history_size(HISTORY_ENTRIES)?;
        let mut editor = DefaultEditor::with_config(config.build())?;
        let history = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
        // The shell works without its history file.
        let _ = history.as_ref().map(|path| editor.load_history(path));
        eprintln!("{HELP}");
        let mut text = String::new();
        loop {
            match editor.readline(if text.is_empty() { "sql> " } else { "  -> " }) {
                Ok(line) => text += &(line + "\n"),
                Err(ReadlineError::Interrupted) => text.clear(),
                Err(ReadlineError::Eof) => return Ok(()),
                Err(error) => return Err(error),
            }
            match text.trim().trim_end_matches(';').to_lowercase().as_str() {
                "" => {}
                "quit" | "exit" | "\\q" => return Ok(()),
                "help" | "\\?" => eprintln!("{HELP}"),
                _ if !flow_sql::is_complete(&text) => continue,
                lower => {
                    if !SECRET_MARKS.iter().any(|mark| lower.contains(mark)) {
                        editor.add_history_entry(text.trim())?;
                        let _ = history.as_ref().map(|path| editor.append_history(path));
                    }
                    if let Err(error) = self.run_script(&Script::new("input", text.clone())) {
                        eprintln!("error: {error}");
                    }
                }
            }
            text.clear();
        }
    }

    /// Stops at the first error.
    fn run_script(&self, script: &Script) -> Result<()> {
        let located = |error| format!("{}:{error}", script.file);
        let statements: Statements = flow_sql::split(&script.text).map_err(located)?.into();
        self.interpreter.client.environment.runtime.block_on(async {
            for (index, (at, _)) in statements.iter().enumerate() {
                let (mut interrupt, mut terminal) = (interrupts()?, Terminal::default());
                let reply = tokio::select! {
                    reply = self.interpreter.run(&statements, index, &mut terminal) => Some(reply),
                    _ = interrupt.recv() => None,
                };
                let result = match reply {
                    Some(Ok(reply)) => self.show(reply, &mut interrupt).await,
                    Some(Err(Failure::Planning(error))) => return Err(located(error).into()),
                    Some(Err(Failure::Running(error))) => Err(error.into()),
                    None if terminal.is_changing => {
                        Err("stopped waiting; the statement may still take effect"
                            .to_owned()
                            .into())
                    }
                    None => Err(CANCELED.to_owned().into()),
                };
                result.map_err(|error| match error {
                    Error::Stopped => error,
                    _ => format!("{}:{}: {error}", script.file, at.line).into(),
                })?;
            }
            Ok(())
        })
    }

    async fn show(&self, reply: Reply, interrupt: &mut Signal) -> Result<()> {
        let is_table = self.format == Format::Table;
        match reply {
            Reply::Changed { tag, .. } if is_table => write(&(tag + "\n")).or(Ok(())),
            Reply::Done | Reply::Changed { .. } => Ok(()),
            Reply::Result(Output::Definition(text)) if is_table => write(&format!("{text};\n")),
            Reply::Result(Output::Stream(mut query)) => {
                let mut printer =
                    Printer::new(self.format, flow_query::batch(&query.fields, &[])?.schema());
                let printed = cancelable(interrupt, print_stream(&mut query, &mut printer)).await;
                warn_of(&mut query);
                let result = printed.and(cancelable(interrupt, query.stop()).await);
                write(&if result.is_ok() {
                    printer.finish()
                } else {
                    printer.flush()
                })
                .and(result)
            }
            Reply::Result(output) => {
                let batches = output.into_batches(flow_query::LateNotices::default())?;
                cancelable(interrupt, self.print(batches)).await
            }
        }
    }

    async fn print(&self, mut batches: Batches) -> Result<()> {
        let mut printer = Printer::new(self.format, batches.schema());
        while let Some(batch) = batches.try_next().await.map_err(flow_query::Error::from)? {
            write(&printer.push(&batch)?)?;
            tokio::task::yield_now().await;
        }
        write(&printer.finish())
    }
}

async fn print_stream(query: &mut StreamingQuery, printer: &mut Printer) -> Result<()> {
    while let Some(first) = query.next().await? {
        write(&printer.push(&first)?)?;
        let deadline = tokio::time::Instant::now() + FLUSH_INTERVAL;
        while let Some(batch) = tokio::time::timeout_at(deadline, query.next())
            .await
            .unwrap_or(Ok(None))?
        {
            write(&printer.push(&batch)?)?;
        }
        write(&printer.flush())?;
        warn_of(query);
    }
    Ok(())
}

fn warn_of(query: &mut StreamingQuery) {
    for text in query.take_warnings() {
        eprintln!("warning: {text}");
    }
}

fn interrupts() -> Result<Signal, String> {
    signal(SignalKind::interrupt()).map_err(|cause| format!("cannot handle signals: {cause}"))
}

async fn cancelable(interrupt: &mut Signal, work: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::select! {
        result = work => result,
        _ = interrupt.recv() => Err(CANCELED.to_owned().into()),
    }
}

fn write(text: &str) -> Result<()> {
    std::io::stdout()
        .write_all(text.as_bytes())
        .map_err(|cause| match cause.kind() {
            ErrorKind::BrokenPipe => Error::Stopped,
            _ => format!("cannot write to standard output: {cause}").into(),
        })
}
