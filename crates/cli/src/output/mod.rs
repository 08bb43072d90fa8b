//! The output of all commands: results go to standard output, everything else to standard error.

mod escape;
mod progress;
mod rows;

use std::io::{self, BufWriter, IsTerminal, Write};

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::failure::Failure;
use crate::inspect::Listing;

pub use escape::escape_controls;
use escape::escape_message;
pub(crate) use progress::Progress;
pub(crate) use rows::{Row, list};

/// How results are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Aligned columns under headings.
    Table,
    /// One JSON document with stable field names.
    Json,
    /// One line for each row, columns separated by tabs, no headings.
    Plain,
}

/// The option of commands whose result is rows.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct FormatArgs {
    /// Output format [default: table on a terminal, else plain].
    #[arg(
        short = 'o',
        long = "output",
        value_name = "FORMAT",
        global = true,
        display_order = 100
    )]
    output: Option<Format>,
}

pub(crate) struct Output {
    results: Box<dyn Write>,
    notices: Box<dyn Write>,
    is_terminal: bool,
    notices_on_terminal: bool,
    format: Format,
    /// The options that chose the cluster; suggested commands repeat them.
    cluster_options: Option<String>,
    /// The profile in effect; errors and confirmations name it.
    profile: Option<String>,
    /// Whether the command imitates a tool that asks for no confirmation.
    pub(crate) never_asks: bool,
}

impl Output {
    /// The process's own standard output and error.
    pub(crate) fn stdio() -> Self {
        let (results, notices) = (io::stdout(), io::stderr());
        let is_terminal = results.is_terminal();
        let notices_on_terminal = notices.is_terminal();
        Self {
            results: Box::new(BufWriter::with_capacity(64 << 10, results)),
            notices: Box::new(notices),
            is_terminal,
            notices_on_terminal,
            format: default_format(is_terminal),
            cluster_options: None,
            profile: None,
            never_asks: false,
        }
    }

    /// Records how the cluster was chosen.
    pub(crate) fn for_cluster(mut self, options: Option<String>, profile: Option<String>) -> Self {
        self.cluster_options = options;
        self.profile = profile;
        self
    }

    /// Applies `--output`, or the default format.
    pub(crate) fn set_format(&mut self, args: FormatArgs) {
        self.format = args
            .output
            .unwrap_or_else(|| default_format(self.is_terminal));
    }

    /// The format of rows.
    pub(crate) fn format(&self) -> Format {
        self.format
    }

    /// Whether standard output is a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Whether standard error is a terminal.
    pub(crate) fn notices_on_terminal(&self) -> bool {
        self.notices_on_terminal
    }

    /// Writes rows in the chosen format. On a terminal, an empty table is replaced by
    /// `empty_notice`.
    pub(crate) fn rows_or<R: Row>(&mut self, rows: &[R], empty_notice: &str) -> io::Result<()> {
        if rows.is_empty() && self.notices_on_terminal && self.format == Format::Table {
            self.notice(empty_notice);
            return Ok(());
        }
        self.rows(rows)
    }

    /// Writes rows in the chosen format.
    pub(crate) fn rows<R: Row>(&mut self, rows: &[R]) -> io::Result<()> {
        match self.format {
            Format::Json => self.json(&rows),
            Format::Table => self.results.write_all(rows::table(rows).as_bytes()),
            Format::Plain => self.results.write_all(rows::plain(rows).as_bytes()),
        }
    }

    /// Writes rows whose columns are known only at run time.
    pub(crate) fn listing(&mut self, listing: &Listing) -> io::Result<()> {
        let cells = listing.rows.iter().map(|row| Listing::texts(row));
        match self.format {
            Format::Json => self.json(&listing.named_rows()),
            Format::Table => {
                let text = rows::aligned(listing.heads, cells);
                self.results.write_all(text.as_bytes())
            }
            Format::Plain => self.results.write_all(rows::separated(cells).as_bytes()),
        }
    }

    /// Writes names and values: aligned in the table format, otherwise separated by tabs.
    pub(crate) fn key_values(&mut self, pairs: &[(&str, String)]) -> io::Result<()> {
        let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        for (name, value) in pairs {
            let (name, value) = (escape_controls(name), escape_controls(value));
            if self.format == Format::Table {
                writeln!(self.results, "{name:width$}  {value}")?;
            } else {
                writeln!(self.results, "{name}\t{value}")?;
            }
        }
        Ok(())
    }

    pub(crate) fn blank_line(&mut self) -> io::Result<()> {
        self.results.write_all(b"\n")
    }

    /// Writes one JSON document, indented.
    pub(crate) fn json(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer_pretty(&mut self.results, value)?;
        self.results.write_all(b"\n")
    }

    /// Writes one JSON document as a line.
    pub(crate) fn json_line(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.results, value)?;
        self.results.write_all(b"\n")
    }

    /// Writes bytes as they are.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.results.write_all(bytes)
    }

    /// Writes one line to standard error, with control characters escaped.
    pub(crate) fn notice(&mut self, text: impl std::fmt::Display) {
        self.notice_lines(escape_controls(&text.to_string()));
    }

    /// As [`Self::notice`], for text that is laid out with newlines and tabs.
    pub(crate) fn notice_lines(&mut self, text: impl std::fmt::Display) {
        // If this fails, the command's final flush reports the error.
        drop(self.results.flush());
        let text = escape_message(&text.to_string());
        drop(writeln!(self.notices, "{text}"));
    }

    /// Prints a failure to standard error.
    pub(crate) fn failure(&mut self, failure: &Failure) {
        let text = match &self.cluster_options {
            Some(options) => with_options(&failure.to_string(), options),
            None => failure.to_string(),
        };
        self.notice_lines(text.trim_end());
        if let Some(profile) = &self.profile {
            self.notice(format!("  profile: {profile}"));
        }
    }

    /// Prompts on a terminal before an action that destroys nothing. A script proceeds.
    pub(crate) fn ask(&mut self, yes: bool, prompt: &str) -> Result<(), Failure> {
        self.confirm(yes || !self.can_prompt(), prompt)
    }

    /// Prompts for confirmation of an irreversible action. Without a terminal it needs `--yes`.
    pub(crate) fn confirm(&mut self, yes: bool, prompt: &str) -> Result<(), Failure> {
        if yes || self.never_asks {
            return Ok(());
        }
        self.flush()?;
        if !self.can_prompt() {
            return Err(Failure::new("nothing was changed")
                .why(format!("there is no terminal to confirm this on: {prompt}"))
                .fix("pass --yes"));
        }
        let prompt = escape_controls(prompt);
        let profile = self
            .profile
            .as_ref()
            .map(|name| format!("(profile {name}) "))
            .unwrap_or_default();
        drop(write!(self.notices, "{profile}{prompt} [y/N] "));
        let mut reply = String::new();
        io::stdin().read_line(&mut reply)?;
        if is_yes(&reply) {
            return Ok(());
        }
        Err(Failure::new("nothing was changed").fix("answer y, or pass --yes"))
    }

    /// Whether both standard input and standard error are terminals.
    pub(crate) fn can_prompt(&self) -> bool {
        self.notices_on_terminal && io::stdin().is_terminal()
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.results.flush()
    }
}

/// `1 record`, `2 records`.
pub(crate) fn counted(count: impl Into<i128>, noun: &str) -> String {
    match count.into() {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

fn is_yes(reply: &str) -> bool {
    matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
}

/// The start of a suggested command: a backtick and the program's name.
const COMMAND_PREFIX: &str = "\u{60}thalweg ";

/// Adds the connection options to suggested commands, except to `start`, which takes none.
fn with_options(text: &str, options: &str) -> String {
    let named = format!("{COMMAND_PREFIX}{options} ");
    text.replace(COMMAND_PREFIX, &named)
        .replace(&format!("{named}start"), &format!("{COMMAND_PREFIX}start"))
}

fn default_format(is_terminal: bool) -> Format {
    if is_terminal {
        Format::Table
    } else {
        Format::Plain
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_of_one_is_singular() {
        let counts = [0, 1, 2].map(|count| counted(count, "record"));
        assert_eq!(counts, ["0 records", "1 record", "2 records"]);
    }

    #[test]
    fn only_yes_is_yes() {
        assert!(["y\n", "Yes\r\n"].into_iter().all(is_yes));
        assert!(!["\n", "", "no\n", "yess"].into_iter().any(is_yes));
    }

    #[test]
    fn recommended_commands_go_to_the_same_brokers() {
        let text = "try `thalweg topic list`, or `thalweg start`";
        let expected = "try `thalweg -b h:1 topic list`, or `thalweg start`";
        assert_eq!(with_options(text, "-b h:1"), expected);
    }
}
