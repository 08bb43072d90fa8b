//! The command tree.

use std::ffi::OsString;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, Parser, Subcommand};

use crate::client::{Address, Security, parse_bootstrap};
use crate::commands::Remote;
use crate::flow::FlowArgs;
use crate::import::ImportArgs;
use crate::inspect::DebugArgs;
use crate::kafka_tools::properties;
use crate::start::StartArgs;
use crate::time_text::parse_duration;
use crate::up::UpArgs;

/// Where brokers are expected unless something else is said.
pub(crate) const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

/// The environment variable that says something else.
pub(crate) const BOOTSTRAP_VARIABLE: &str = "THALWEG_BOOTSTRAP";

/// The environment variable that names a file with settings of the connection.
pub(crate) const CONFIG_VARIABLE: &str = "THALWEG_CONFIG";

/// The program's arguments.
#[derive(Parser, Debug)]
#[command(
    name = "thalweg",
    version,
    about = "Thalweg: a broker for Kafka clients, and its command line",
    after_help = "Without a command, a broker is started. Then, in another terminal:\n  \
                  echo hello | thalweg produce greetings\n  \
                  thalweg consume greetings --from-beginning\n\n\
                  Results go to standard output, everything else to standard error.\n\
                  Exit codes: 0 done, 1 failed, 2 the command line was not understood."
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) start: StartArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

/// What to do.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Start a node; the same as no command at all.
    Start(StartArgs),
    /// Start a cluster on this machine, to try one; Ctrl-C stops it.
    Up(UpArgs),
    /// Show what a data directory holds; nothing is changed.
    Debug(DebugArgs),
    /// Make a data directory of that of a stopped Apache Kafka node, which is left as it is.
    Import(ImportArgs),
    /// Print a partition of a stopped node as JSON lines for `produce --json`.
    Export(crate::ExportOptions),
    /// Rebuild a metadata log that has lost its beginning from the partitions on disk.
    Repair(crate::RepairOptions),
    /// Run and manage stream processing jobs in Flink SQL.
    Flow(FlowArgs),
    #[command(flatten)]
    Remote(Remote),
}

/// `thalweg start` with its options. A node has no use for those of all other commands, and their code would stay in its memory.
#[derive(Parser, Debug)]
pub(crate) struct StartAlone {
    #[command(flatten)]
    start: StartArgs,
}

impl StartAlone {
    /// The options, if it is nothing but a start; the whole tree says what is wrong with anything else, and helps.
    pub(crate) fn of(args: &[OsString]) -> Option<StartArgs> {
        let words = args.get(1..)?;
        if words.first()? != "start" {
            return None;
        }
        let alone = Self::try_parse_from(words).ok()?;
        Some(alone.start)
    }
}

/// How brokers are reached.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectArgs {
    /// Brokers to ask first, with commas between [env: THALWEG_BOOTSTRAP] [default: 127.0.0.1:9092].
    #[arg(short = 'b', long, value_name = "HOST:PORT", global = true)]
    bootstrap: Option<String>,
    /// Settings of a client, such as security.protocol, in the form of Kafka's client.properties [env: THALWEG_CONFIG].
    #[arg(long, value_name = "FILE", global = true)]
    command_config: Option<String>,
    /// One such setting; wins over the file. May be repeated.
    #[arg(short = 'X', value_name = "KEY=VALUE", global = true, value_parser = pair)]
    settings: Vec<(String, String)>,
    /// Longest wait for one answer, in seconds or as in 2m.
    #[arg(long, value_name = "SECONDS", global = true, default_value = "30",
          value_parser = wait)]
    timeout: Duration,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text
        .split_once('=')
        .map(|(key, value)| (key.trim().to_owned(), value.to_owned()));
    pair.ok_or_else(|| "write KEY=VALUE".to_owned())
}

/// A wait of a second to an hour.
fn wait(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    let millis = parse_duration(text).and_then(|millis| u64::try_from(millis).ok());
    let wait = seconds.or_else(|| millis.map(Duration::from_millis));
    let range = Duration::from_secs(1)..=Duration::from_hours(1);
    wait.filter(|wait| range.contains(wait))
        .ok_or_else(|| "expected seconds, or a duration such as 2m, up to an hour".to_owned())
}

impl ConnectArgs {
    /// The brokers to ask first: the option, else the variable's value, else the default.
    pub(crate) fn addresses(&self, variable: Option<&str>) -> Result<Vec<Address>, String> {
        let variable = variable.filter(|value| !value.is_empty());
        let chosen = self.bootstrap.as_deref().or(variable);
        parse_bootstrap(chosen.unwrap_or(DEFAULT_BOOTSTRAP))
    }

    /// How the brokers are spoken to: the file that the option names, else the variable's, and single settings over it.
    pub(crate) fn security(&self, variable: Option<&str>) -> Result<Security, String> {
        let variable = variable.filter(|path| !path.is_empty());
        let mut pairs = match self.command_config.as_deref().or(variable) {
            Some(path) => properties::read(path)?,
            None => Vec::new(),
        };
        pairs.extend(self.settings.iter().cloned());
        Security::of(&pairs)
    }

    /// The options that `thalweg-flow` shares, as arguments for it.
    pub(crate) fn to_arguments(&self) -> Vec<String> {
        let bootstrap = self
            .bootstrap
            .iter()
            .map(|list| format!("--bootstrap={list}"));
        let file = self
            .command_config
            .iter()
            .map(|path| format!("--command-config={path}"));
        let settings = self
            .settings
            .iter()
            .map(|(key, value)| format!("-X{key}={value}"));
        bootstrap.chain(file).chain(settings).collect()
    }

    /// The brokers as they were named on the command line.
    pub(crate) fn named(&self) -> Option<&str> {
        self.bootstrap.as_deref()
    }

    /// Longest wait for one answer.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }
}

impl Cli {
    /// Refuses options where they would be ignored.
    pub(crate) fn checked(self) -> Result<Self, clap::Error> {
        let conflict = |text: &str| Err(Self::command().error(ErrorKind::ArgumentConflict, text));
        let starts = matches!(
            self.command,
            None | Some(Command::Start(_) | Command::Up(_))
        );
        if self.command.is_some() && self.start != StartArgs::default() {
            return conflict("options of a start belong behind the word start");
        }
        if starts && self.connect.bootstrap.is_some() {
            return conflict("a start contacts no broker: --bootstrap has no meaning there");
        }
        let reads_files = matches!(
            self.command,
            Some(Command::Debug(_) | Command::Import(_) | Command::Export(_) | Command::Repair(_))
        );
        if reads_files && self.connect.bootstrap.is_some() {
            return conflict("files are read, and no broker: --bootstrap has no meaning there");
        }
        if let Some(Command::Remote(Remote::Produce(produce))) = &self.command
            && let Some(surplus) = produce.surplus()
        {
            let text = format!(
                "what is '{surplus}'? write --value '{surplus}' for a value, or --file '{surplus}' for a file"
            );
            let mut tree = Self::command();
            tree.build();
            let command = tree.find_subcommand_mut("produce");
            let command = command.expect("it was asked for");
            return Err(command.error(ErrorKind::UnknownArgument, text));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<Cli, clap::Error> {
        let words = std::iter::once("thalweg").chain(words.iter().copied());
        Cli::try_parse_from(words).and_then(Cli::checked)
    }

    #[test]
    fn the_tree_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_start_alone_has_the_options_that_the_tree_gives_it() {
        let alone = |words: &[&str]| {
            let words = std::iter::once(&"thalweg").chain(words);
            StartAlone::of(&words.map(OsString::from).collect::<Vec<_>>())
        };
        let words = ["start", "--data", "d", "--override", "a=b", "--fluvio"];
        let Some(Command::Start(whole)) = parse(&words).unwrap().command else {
            panic!("it is a start");
        };
        assert_eq!(alone(&words), Some(whole));
        assert_eq!(alone(&["start"]), Some(StartArgs::default()));
        for words in [
            &["start", "--help"][..],
            &["start", "-b", "a:1"],
            &["up"],
            &[],
        ] {
            assert_eq!(alone(words), None, "{words:?}");
        }
    }

    #[test]
    fn a_start_needs_no_word_and_takes_no_bootstrap() {
        assert!(parse(&[]).unwrap().command.is_none());
        let bare = parse(&["--data", "d", "--override", "a=b"]).unwrap();
        assert_ne!(bare.start, StartArgs::default());
        let Some(Command::Start(start)) = parse(&["start", "--data", "d", "--override", "a=b"])
            .unwrap()
            .command
        else {
            panic!("start was asked for");
        };
        assert_eq!(start, bare.start);
        assert!(parse(&["-b", "x:1", "start"]).is_err());
        assert!(parse(&["--data", "d", "topic", "list"]).is_err());
        assert!(parse(&["start", "--override", "novalue"]).is_err());
    }

    #[test]
    fn waits_are_seconds_or_durations() {
        let timeout = |text| parse(&["--timeout", text, "topic", "list"]);
        let seconds = |text| timeout(text).unwrap().connect.timeout().as_secs();
        assert_eq!((seconds("5"), seconds("2m")), (5, 120));
        for bad in ["0", "2h", "-1", "soon"] {
            assert!(timeout(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_value_behind_the_topic_gets_its_option_named() {
        let said = parse(&["produce", "greetings", "hello"]).unwrap_err();
        assert!(said.to_string().contains("--value 'hello'"), "{said}");
    }

    #[test]
    fn brokers_come_from_the_option_then_the_variable_then_the_default() {
        let addresses = |words: &[&str], variable| {
            let connect = parse(words).unwrap().connect;
            connect.addresses(variable).unwrap()[0].to_string()
        };
        assert_eq!(addresses(&["topic", "list"], None), "127.0.0.1:9092");
        assert_eq!(addresses(&["topic", "list"], Some("")), "127.0.0.1:9092");
        assert_eq!(addresses(&["topic", "list"], Some("v:1")), "v:1");
        let anywhere = ["topic", "-b", "o:2", "list"];
        assert_eq!(addresses(&anywhere, Some("v:1")), "o:2");
        assert_eq!(addresses(&["-b", "o:2", "topic", "list"], None), "o:2");
    }
}
