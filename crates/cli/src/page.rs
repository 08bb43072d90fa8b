//! Generates `docs/reference/cli.md` from the command tree. The test fails when the file is out of
//! date.

use std::fmt::Write;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};

use crate::args::Cli;

/// With this variable set, the test writes the page instead of comparing it.
const UPDATE_VARIABLE: &str = "THALWEG_UPDATE_DOCS";

const OPENING: &str = r#"# The `thalweg` command

`thalweg COMMAND --help` explains each option. The client commands also work with Apache Kafka, except for SmartModules, views, `link` and `edge`.
They accept the spellings of Kafka's tools and rpk too, such as `--bootstrap-server` and `topic consume`, but keep their own output. For a script
that reads a Kafka tool's output, run its emulation, as in `thalweg kafka-topics --bootstrap-server localhost:9092 --list`.

## For all commands

- **Connection:** `-b HOST:PORT`, or else `THALWEG_BOOTSTRAP`, names the brokers. `--command-config FILE`, or else `THALWEG_CONFIG`, names the client
  properties for TLS and SASL, and `-X KEY=VALUE` overrides one. `--timeout` limits each request, 30 s by default.
- **Output:** `-o` selects `table`, `plain` or `json`. The exit code is 1 for a failure, and 2 for invalid arguments.
- **Confirmation:** destructive commands ask on a terminal, unless `--yes` is given. Most do not ask in scripts.
- **Times** are `2026-11-22T10:30:00Z`, seconds or milliseconds since 1970, or an age such as `7d` or `1h30m`.

## Connection profiles

`thalweg profile create prod -b kafka.example.com:9093 --command-config client.properties` saves both as the current profile, unencrypted, in
`~/.config/thalweg/profiles`. `--profile NAME` always selects a profile. `THALWEG_PROFILE` and the current profile apply only if no option or variable
names bootstrap servers. The emulated Kafka tools ignore profiles, and the worker uses one only as `thalweg --profile NAME flow`.

## Health checks

`cluster health` exits with 1 if a node is down or has a problem, if there is no active controller, or if a partition is leaderless, under-replicated,
below `min.insync.replicas` or in too few racks. It covers what the principal may describe.

## Files

`produce` reads a value from each line. `--key-separator` splits off a key. With `--json` or `--csv`, `--key-field` names the key, and a CSV row becomes
a JSON object of strings. An object with a `value` field is a record with `key`, `value`, `headers` and `timestamp`, unless you add `--whole`. An invalid
line stops the command, and the records before it are stored. Encodings other than UTF-8 and UTF-16 need `--encoding`.

`consume -o json` prints any record in that form, with binary data in `key_base64` and `value_base64`. With `-o csv`, `--spreadsheet-safe` puts an
apostrophe before text that a spreadsheet would run as a formula.

## Commands

"#;

fn page() -> String {
    let mut page = OPENING.to_owned();
    let mut root = Cli::command();
    root.build();
    list_commands(&mut page, &root, "");
    page
}

/// Writes a line for each command below `parent`, with its arguments, its purpose and its options.
fn list_commands(page: &mut String, parent: &Command, prefix: &str) {
    let commands = parent.get_subcommands();
    for command in commands.filter(|command| command.get_name() != "help") {
        let path = format!("{prefix}{}", command.get_name());
        if command.has_subcommands() {
            list_commands(page, command, &format!("{path} "));
            continue;
        }

        let own = || command.get_arguments().filter(|arg| !is_common(arg));
        let mut usage = vec![path];
        usage.extend(own().filter(|arg| arg.is_positional()).map(Arg::to_string));
        let about = command.get_about().map(ToString::to_string);
        let about = about.unwrap_or_default();
        let mut line = format!("- `{}`: {}.", usage.join(" "), about.trim_end_matches('.'));
        for option in own().filter_map(Arg::get_long) {
            write!(line, " `--{option}`").expect("writing to a String cannot fail");
        }
        page.push_str(&line);
        page.push('\n');
    }
}

/// Options that every command has.
fn is_common(arg: &Arg) -> bool {
    arg.is_global_set() || arg.is_hide_set() || matches!(arg.get_id().as_str(), "help" | "version")
}

#[test]
fn cli_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/cli.md");
    let expected = page();
    if std::env::var_os(UPDATE_VARIABLE).is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == expected,
        "docs/reference/cli.md is out of date: renew it with {UPDATE_VARIABLE}=1"
    );
}
