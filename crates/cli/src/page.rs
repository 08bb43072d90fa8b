//! Generates `docs/reference/cli.md` from the command tree. The test fails when the file is out of
//! date.

use std::fmt::Write;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};

use crate::args::Cli;

/// With this variable set, the test writes the page instead of comparing it.
const UPDATE_VARIABLE: &str = "THALWEG_UPDATE_DOCS";

const OPENING: &str = r#"# Command line

`thalweg dev` runs [everything on one machine](../install.md#run-everything). `thalweg` alone, or `thalweg start`, runs a broker. The client commands use the
Kafka protocol and also work with Apache Kafka, except for stored SmartModules, views, `link` and `edge`. `thalweg COMMAND --help` shows the options of a command.

```sh
echo hello | thalweg produce greetings
thalweg consume greetings --from-beginning
thalweg group lag
thalweg cluster health
```

## For all commands

- **Connection**: `-b HOST:PORT` names the bootstrap servers, and `--command-config FILE` the client properties for TLS and SASL; or use a
  [profile](#connection-profiles). `--timeout` limits each request, 30 s by default.
- **Output**: results go to standard output, everything else to standard error. `-o table` is the default on a terminal. `-o plain`, the
  default elsewhere, prints tab-separated rows without headings. `-o json` prints one document.
- **Exit codes**: 0 success, 1 failure, 2 invalid arguments. A closed pipe (`thalweg consume t | head`) is not a failure; an export
  interrupted by a signal is.
- **Confirmation**: destructive commands ask on a terminal, unless `--yes` is given. They do not ask in scripts.
- **Times** are `2026-11-22T10:30:00Z` (UTC if there is no zone), seconds or milliseconds since 1970, or an age such as `7d` or `1h30m`.
  Configs accept `7d` and `10GiB` too: `thalweg config set topic orders retention.ms=7d`.
- **Shell completion**: add `source <(thalweg completion bash)` to `~/.bashrc`. Zsh, fish, Elvish and PowerShell are supported too.

## Spellings of Kafka's tools and rpk

Commands also accept the names that Kafka's tools and rpk have for them and for their options. Defaults and output stay Thalweg's, and an
option without an exact counterpart is refused.

| you can write | for |
|---|---|
| `--bootstrap-server`, `--broker-list`, `--brokers` | `-b` |
| `--consumer.config`, `--producer.config`; `--consumer-property`, `--producer-property` | `--command-config`; `-X` |
| `topics --create --topic T --replication-factor 3`, and likewise `--list`, `--describe`, `--alter` and `--delete` | `topic create T -r 3` |
| `topic produce T`, `topic consume T --num 5`, `consume --topic T --max-messages 5` | `produce T`, `consume T -n 5` |
| `topic alter-config`, `topic trim-prefix`, `group seek` | `topic alter`, `topic delete-records`, `group reset-offsets --execute` |
| `configs --alter --entity-type topics --entity-name T --add-config K=V` | `config set topic T K=V` |
| `acls --add --allow-principal User:ann --operation Read --topic T` | `acl allow ann read --topic T` |
| `user create`, `security user delete`, `registry schema create S --schema FILE` | `user set`, `user remove`, `schema register S FILE` |
| `start server.properties`, `start --port 9093`, `version` | `start -f server.properties`, `start --override listeners=…`, `--version` |

For a script that reads the output of one of [Kafka's tools](../../docker/README.md#replacing-a-kafka-image), run that tool's emulation, as in
`thalweg kafka-topics --bootstrap-server localhost:9092 --list`.

## Connection profiles

`thalweg profile create prod -b kafka.example.com:9093 --command-config client.properties` saves bootstrap servers and TLS and SASL
properties as the current profile. A command uses the first row that applies:

| given | client properties |
|---|---|
| `--profile NAME` | the profile's, overridden by `--command-config` |
| bootstrap servers, by `-b`, `-X`, `THALWEG_BOOTSTRAP` or `--command-config` | `--command-config`, else the file in `THALWEG_CONFIG` |
| `THALWEG_PROFILE`, else a current profile | the profile's, overridden by `--command-config` |
| none of these, or an empty `THALWEG_PROFILE` | `--command-config`, else the file in `THALWEG_CONFIG` |

`-X KEY=VALUE` overrides a client property. Commands use `bootstrap.servers`, `security.protocol`, `ssl.*` and `sasl.*`, with the names of the
Java client or librdkafka. The bootstrap servers are the first of: `-b`, `-X bootstrap.servers`, `THALWEG_BOOTSTRAP` (not with `--profile`), the
client properties, `127.0.0.1:9092`. The schema registry has [properties of its own](schema-registry.md#command-line).

The emulated Kafka tools ignore profiles, and the stream processor uses one only as
`thalweg --profile NAME flow`.

A profile is a Java properties file with mode 0600 in `~/.config/thalweg/profiles`, or below `XDG_CONFIG_HOME`. Secrets in it are not
encrypted; `profile show` hides them. Pass them with `--command-config` to keep them out of the shell history.

## Health checks and transactions

`cluster health` exits with 1 if there is no active controller, a node is down, or a partition is leaderless, under-replicated or below
`min.insync.replicas`. So it does if a node cannot write, has a wrong clock or a damaged or diverged replica, or waits for another node, while the voters change, and
if a partition is in fewer racks than it could be. During a rolling restart, run `thalweg cluster health --wait --timeout 10m` after each node. It covers the topics that
the principal may describe. Without DESCRIBE on the cluster and DESCRIBE_CONFIGS on the topics, it reports the quorum and the minimum ISR
as not checked.

An open transaction blocks `read_committed` consumers. `transaction list --state Ongoing` shows those that a coordinator tracks, and
`transaction abort ID` aborts one and fences its producer. `transaction find-hanging` shows those that no coordinator tracks; abort them by
topic, partition and start offset. Both steps need DESCRIBE on all transactional IDs, because a hidden transaction appears to hang.

## Files into a topic

| input | command |
|---|---|
| one value per line | `thalweg produce T < lines.txt` |
| lines such as `key:value` | `thalweg produce T --key-separator :` |
| JSON objects, with the key in a field | `thalweg produce T --key-field id < events.jsonl` |
| JSON objects without a key | `thalweg produce T --json` |
| CSV with a header row | `thalweg produce T --csv --key-field id --file customers.csv` |
| the output of `consume` | `thalweg produce T --json`, or `--csv` |

- Lines and JSON objects are stored byte for byte, except that multi-line JSON loses its line breaks and indentation. A CSV row becomes a
  JSON object of strings. `--value-field` selects one field or column as the value, and `--timestamp-field` the timestamp.
- An object or row with a `value` field is read as a record with `key`, `value`, `headers` and `timestamp`. With other fields too it is
  ambiguous and is rejected; `--whole` uses all of it as the value.
- UTF-8, and UTF-16 with a byte order mark, are detected. Other encodings need an option such as `--encoding windows-1252`; without it, lines
  that are not UTF-8 are stored unchanged, with a warning. The CSV delimiters `,` `;` tab and `|` are detected.
- An invalid line stops the command with its line number; the records before it are stored. `--dry-run` only prints the records.

## A topic into files

`-o json` can represent any record: `topic`, `partition`, `offset`, `timestamp` (milliseconds since 1970), `key`, `value` and `headers` (a list
of `name` and `value`). Bytes that are not UTF-8 appear in `key_base64` and `value_base64`. `-o csv` has the same columns, for text only. `-f`
takes a pattern. With several topics, each line of the default format starts with the topic and a tab. A command that waits for new records
also reads partitions that are added meanwhile, from their first record.

`consume --smartmodule NAME -e KEY=VALUE` runs a [SmartModule or built-in step](transforms.md) in the command's own process and changes nothing
in the cluster. It fetches every record, so use a view to filter in the broker. Downloading a stored module needs DESCRIBE on the cluster.
State, such as an aggregate, is per partition and starts empty, without look-back. A rejected record is reported and skipped, and the command
then exits with 1 when it finishes.

## Commands
"#;

fn page() -> String {
    let mut page = OPENING.to_owned();
    let mut root = Cli::command();
    root.build();
    for command in root.get_subcommands() {
        if command.get_name() != "help" {
            let about = help_text(command.get_about());
            writeln!(page, "\n### `thalweg {}`\n\n{about}.", command.get_name()).expect(INFALLIBLE);
            section(
                &mut page,
                command,
                &format!("thalweg {}", command.get_name()),
            );
        }
    }
    page
}

const INFALLIBLE: &str = "writing to a String cannot fail";

/// Writes the usage and options of a command, or of its subcommands.
fn section(page: &mut String, command: &Command, path: &str) {
    let inner = command.get_subcommands();
    let inner: Vec<&Command> = inner.filter(|inner| inner.get_name() != "help").collect();
    if inner.is_empty() {
        let usage = command.clone().bin_name(path).render_usage().to_string();
        let usage = usage.trim_start_matches("Usage: ");
        writeln!(page, "\n```text\n{usage}").expect(INFALLIBLE);
        let own = command.get_arguments().filter(|arg| !is_common(arg));
        for arg in own {
            let short = arg.get_short().map(|short| format!("-{short}, "));
            let name = short.unwrap_or_default() + &arg.to_string();
            writeln!(page, "  {name:<31} {}", about(arg)).expect(INFALLIBLE);
        }
        page.push_str("```\n");
    }
    for command in inner {
        let about = help_text(command.get_about());
        let path = format!("{path} {}", command.get_name());
        if command.get_subcommands().next().is_none() {
            writeln!(page, "\n{about}:").expect(INFALLIBLE);
        }
        section(page, command, &path);
    }
}

/// Options that every command has.
fn is_common(arg: &Arg) -> bool {
    arg.is_global_set() || arg.is_hide_set() || matches!(arg.get_id().as_str(), "help" | "version")
}

fn about(arg: &Arg) -> String {
    let mut about = help_text(arg.get_help());
    let values = arg.get_possible_values();
    let values: Vec<&str> = values
        .iter()
        .filter(|value| !value.is_hide_set())
        .map(clap::builder::PossibleValue::get_name)
        .collect();
    if arg.get_action().takes_values() && !values.is_empty() {
        write!(about, " ({})", values.join(", ")).expect(INFALLIBLE);
    }
    about
}

fn help_text(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    text.trim_end_matches('.').to_owned()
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
