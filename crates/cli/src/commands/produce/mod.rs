//! `thalweg produce`.

mod input;
mod parsing;
mod partitioner;
mod sender;
mod source;
mod table;
mod transform;

use clap::{Args, ValueEnum};
use serde::Serialize;
use thalweg_model::compression::Compression;

use crate::client;
use crate::commands::chain::ChainArgs;
use crate::commands::checks::similar_topic;
use crate::commands::interrupt::Interrupt;
use crate::failure::Failure;
use crate::key_value::key_value;
use crate::output::{Output, Progress, counted};
use crate::record::{Draft, JsonDraft, Typing};
use crate::registry::{EncodeArgs, Encoder};
use crate::session::Session;

pub use parsing::{InputParser, ParsedInput, ParsedRecord};
pub(crate) use sender::{Options as SendOptions, Sender};

use input::{Input, RecordDefaults};
use sender::Sent;
use source::InputArgs;
use transform::Transform;

const UNUSABLE_SCHEMA: &str = "make the topic's schemas and their references readable; --key-schema none \
    --value-schema none stores the data as it is, but jobs and deserializers then fail on it";

/// Arguments of `thalweg produce`.
#[derive(Args, Debug)]
#[command(after_help = "\
Every line of standard input that is not empty becomes a record, byte for byte; --json and --csv parse JSON and CSV.
If the topic has schemas, keys and values are JSON and are encoded with them, unless a consumer has printed them undecoded.
Without --partition, records with a key are partitioned as by the Java client; the others are spread over all partitions.

Examples:
  echo hello | thalweg produce greetings
  thalweg produce greetings --key user-1 --value hello --header lang=en
  thalweg produce users --key-separator : < users.txt
  thalweg produce events --key-field id < events.jsonl
  thalweg produce customers --csv --key-field id --file customers.csv
  thalweg produce orders --value-schema topic < orders.jsonl
  thalweg consume a --from-beginning -o json | thalweg produce b --json")]
pub(crate) struct ProduceArgs {
    /// Topic name; the topic is created if the broker has auto.create.topics.enable
    topic: String,
    /// A stray positional argument, probably meant as a value or a file.
    #[arg(hide = true)]
    surplus: Option<String>,
    /// Produce one record with this value instead of reading input
    #[arg(short, long, conflicts_with_all = ["file", "key_separator", "json", "csv", "format", "key_field",
          "value_field", "timestamp_field", "whole", "skip_lines", "encoding"])]
    value: Option<String>,
    /// Key for records that have none
    #[arg(short, long)]
    key: Option<String>,
    /// Header to add to every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// Send all records to this partition
    #[arg(short, long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Compression codec
    #[arg(short = 'z', long, value_enum, default_value_t = Codec::None)]
    compression: Codec,
    /// Required acknowledgments: all in-sync replicas, the leader, or none
    #[arg(long, value_enum, default_value_t = Acks::All)]
    acks: Acks,
    /// Send empty values as tombstones (null values)
    #[arg(long)]
    tombstones: bool,
    /// Print the records as JSON without contacting a broker
    #[arg(long, conflicts_with = "output")]
    dry_run: bool,
    /// Output: a summary on standard error, each record's offset as a JSON line, or nothing
    #[arg(short, long, value_enum, default_value_t = Report::Summary)]
    output: Report,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    transform: ChainArgs,
    #[command(flatten)]
    schemas: EncodeArgs,
}

/// Unlike the value of a setting, that of a header keeps its spaces.
fn header(text: &str) -> Result<(String, String), String> {
    let (name, _) = key_value(text)?;
    let (_, value) = text.split_once('=').unwrap_or_default();
    Ok((name, value.to_owned()))
}

impl ProduceArgs {
    /// A stray positional argument.
    pub(crate) fn surplus(&self) -> Option<&str> {
        self.surplus.as_deref()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    fn compression(self) -> Compression {
        match self {
            Self::None => Compression::None,
            Self::Gzip => Compression::Gzip,
            Self::Snappy => Compression::Snappy,
            Self::Lz4 => Compression::Lz4,
            Self::Zstd => Compression::Zstd,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Acks {
    All,
    #[value(name = "1")]
    Leader,
    #[value(name = "0")]
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Report {
    Summary,
    Json,
    None,
    // The output of the emulated rpk.
    #[value(hide = true)]
    Rpk,
}

impl Report {
    fn lists_records(self) -> bool {
        matches!(self, Self::Json | Self::Rpk)
    }
}

/// The partition and offset of a produced record.
#[derive(Serialize)]
struct ProducedRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    timestamp: i64,
}

pub(crate) async fn execute(session: &mut Session, args: ProduceArgs) -> Result<(), Failure> {
    thalweg_model::check_topic_name(&args.topic)
        .map_err(|error| Failure::new("invalid topic name").why(error.to_string()))?;
    args.input.check()?;
    let mut encoder = args
        .schemas
        .load_named(&session.registry, &args.topic)
        .await?;
    let chain = args.transform.load(&session.client).await?;
    let transform = chain.map(Transform::new).transpose()?;
    if args.dry_run {
        return dry_run(&mut session.out, input(&args, transform, encoder, None)).await;
    }

    let Session {
        client,
        out,
        registry,
        ..
    } = session;
    let similar = similar_topic(client, &args.topic).await?;
    let mut sender = Sender::open(client, &args.topic, options(&args)).await?;
    if let Some(similar) = similar {
        let topic = &args.topic;
        out.notice(format!(
            "Created topic '{topic}'; did you mean '{similar}'?"
        ));
    }

    let implied = args.schemas.implied(registry, &args.topic, out).await;
    let mut unusable = None;
    // The real rpk encodes only what it is told to.
    if cfg!(feature = "schemas")
        && args.output != Report::Rpk
        && (implied.contains(&true) || encoder.is_none())
    {
        match args.schemas.load(registry, &args.topic, implied).await {
            Ok(loaded) => encoder = Some(loaded),
            Err(failure) => unusable = Some(failure.fix(UNUSABLE_SCHEMA)),
        }
    }

    let table = table_of(client, &args).await?;
    let interactive = args.value.is_none() && args.input.is_stdin() && input::is_interactive();
    if interactive {
        out.notice("Each line becomes a record; press Ctrl-D to finish.");
    }
    let quiet = interactive || args.value.is_some() || args.output.lists_records();
    let progress = Progress::start(out, "produced", quiet);
    let mut input = input(&args, transform, encoder, table);

    let mut totals = Totals::default();
    let mut interrupt = Interrupt::listen()?;
    let mut unwarned = implied;
    let outcome = loop {
        let round = tokio::select! {
            () = interrupt.wait() => break if interactive { Ok(()) } else { Err(interrupted(0)) },
            round = input.next_round() => round,
        };
        input.notes().for_each(|note| out.notice(note));
        let drafts = match round {
            Ok(Some(drafts)) => drafts,
            Ok(None) => break Ok(()),
            Err(failure) => break Err(failure),
        };

        if let Some(failure) = unusable.take_if(|_| needs_encoding(&drafts, implied)) {
            break Err(failure);
        }
        warn_of_plain_data(out, &args.topic, &drafts, &mut unwarned);
        let count = drafts.len();
        let is_empty = |draft: &&Draft| draft.value.as_ref().is_some_and(Vec::is_empty);
        totals.empty += drafts.iter().filter(is_empty).count();
        if args.input.has_key_field() {
            totals.keyless += drafts.iter().filter(|draft| draft.key.is_none()).count();
        }

        let result = tokio::select! {
            () = interrupt.wait() => None,
            result = sender.send(drafts) => Some(result),
        };

        let mut stored = 0;
        for sent in sender.take_sent() {
            stored += sent.timestamps.len();
            progress.add(sent.timestamps.len());
            totals.add(&sent);
            report(out, &args, &sent)?;
        }

        match result {
            None => break Err(interrupted(count - stored)),
            Some(Err(failure)) => break Err(failure),
            Some(Ok(())) => {}
        }
        out.flush()?;
    };
    drop(progress);

    if args.output == Report::Summary {
        out.notice(totals.text(&args.topic));
    }
    outcome
}

/// Returns for the key and for the value whether it lacks the prefix with the id of a schema.
fn plain_parts(draft: &Draft) -> [bool; 2] {
    [&draft.key, &draft.value].map(|it| !matches!(it.as_deref(), None | Some([0, _, _, _, _, ..])))
}

/// Whether one of these records needs a schema of its topic.
fn needs_encoding(drafts: &[Draft], implied: [bool; 2]) -> bool {
    let is_input = |it: &&Draft| !it.is_copy || it.schemas.iter().any(Option::is_some);
    let mut parts = drafts.iter().filter(is_input).map(plain_parts);
    parts.any(|[key, value]| (key && implied[0]) || (value && implied[1]))
}

/// Warns once for keys and once for values that lack the id of a schema, where the topic has one.
fn warn_of_plain_data(out: &mut Output, topic: &str, drafts: &[Draft], unwarned: &mut [bool; 2]) {
    for (index, part) in ["key", "value"].into_iter().enumerate() {
        if unwarned[index] && drafts.iter().any(|draft| plain_parts(draft)[index]) {
            unwarned[index] = false;
            out.notice(format!(
                "Warning: subject '{topic}-{part}' has a schema, but these {part}s are not encoded with it, so jobs and \
                 deserializers will fail on them; pass --{part}-schema topic."
            ));
        }
    }
}

fn options(args: &ProduceArgs) -> sender::Options {
    sender::Options {
        compression: args.compression.compression(),
        acks: match args.acks {
            Acks::All => client::Acks::All,
            Acks::Leader => client::Acks::Leader,
            Acks::None => client::Acks::None,
        },
        partition: args.partition,
    }
}

/// The columns of the table of `CREATE TABLE` into which CSV is loaded.
async fn table_of(client: &client::Client, args: &ProduceArgs) -> Result<Option<Typing>, Failure> {
    if !args.input.is_csv() {
        return Ok(None);
    }
    let entries = client.table_entries(Some(&args.topic)).await?;
    let own = entries.get(&args.topic);
    Ok(own.and_then(|it| Typing::of_table(it.get(client::tables::DEFINITION)?)))
}

fn input(
    args: &ProduceArgs,
    transform: Option<Transform>,
    encoder: Option<Encoder>,
    table: Option<Typing>,
) -> Input {
    let defaults = RecordDefaults {
        key: args.key.clone().map(String::into_bytes),
        headers: args.headers.clone(),
        tombstones: args.tombstones,
    };
    let input = match &args.value {
        Some(value) => Input::one(defaults.apply(Draft {
            value: Some(value.clone().into_bytes()),
            ..Draft::default()
        })),
        None => {
            let typing = match (table, encoder.as_ref().and_then(Encoder::columns)) {
                // The topic gets what a transform returns, and not what that reads.
                _ if transform.is_some() => Typing::Inferred,
                (Some(table), _) => table,
                (None, Some([_, value])) if args.key.is_some() => {
                    Typing::Declared([Vec::new(), value])
                }
                (None, columns) => columns.map_or(Typing::Inferred, Typing::Declared),
            };
            let keeps_empty = args.tombstones || args.output == Report::Rpk;
            Input::read(args.input.clone().source(typing, keeps_empty), defaults)
        }
    };
    input.transformed_by(transform).encoded_by(encoder)
}

/// The failure for a signal that arrived with `in_flight` records unacknowledged.
fn interrupted(in_flight: usize) -> Failure {
    let failure = Failure::new("interrupted by a signal before the end of the input");
    if in_flight == 0 {
        return failure;
    }
    let in_flight = i64::try_from(in_flight).unwrap_or(i64::MAX);
    failure.why(format!(
        "in addition, up to {} were in flight and may have been written",
        counted(in_flight, "record")
    ))
}

/// Prints the records instead of producing them.
async fn dry_run(out: &mut Output, mut input: Input) -> Result<(), Failure> {
    loop {
        let round = input.next_round().await;
        input.notes().for_each(|note| out.notice(note));
        let Some(drafts) = round? else {
            return Ok(());
        };
        for draft in &drafts {
            out.json_line(&JsonDraft::of(draft))?;
        }
        out.flush()?;
    }
}

fn report(out: &mut Output, args: &ProduceArgs, sent: &Sent) -> Result<(), Failure> {
    if !args.output.lists_records() {
        return Ok(());
    }
    for (offset, &timestamp) in (0_i64..).zip(&sent.timestamps) {
        let (partition, offset) = (sent.partition, sent.base_offset.map(|base| base + offset));
        let timestamp = sent.append_time.unwrap_or(timestamp);
        if args.output == Report::Rpk {
            let offset = offset.unwrap_or(-1);
            let line = format!(
                "Produced to partition {partition} at offset {offset} with timestamp {timestamp}.\n"
            );
            out.bytes(line.as_bytes())?;
        } else {
            let topic = &args.topic;
            out.json_line(&ProducedRecord {
                topic,
                partition,
                offset,
                timestamp,
            })?;
        }
    }
    Ok(())
}

/// Counts of the records sent so far.
#[derive(Default)]
struct Totals {
    records: usize,
    /// Records with an empty value.
    empty: usize,
    /// Records without a value for `--key-field`.
    keyless: usize,
    /// The last offset of each partition, where it is known.
    ends: std::collections::BTreeMap<i32, Option<i64>>,
}

impl Totals {
    fn add(&mut self, sent: &Sent) {
        self.records += sent.timestamps.len();
        let last = i64::try_from(sent.timestamps.len()).unwrap_or(0) - 1;
        let end = sent.base_offset.map(|base| base + last);
        self.ends.insert(sent.partition, end);
    }

    fn text(&self, topic: &str) -> String {
        let plural = if self.records == 1 { "" } else { "s" };
        let ends = self.ends.iter().map(|(partition, end)| match end {
            Some(end) => format!("partition {partition} up to offset {end}"),
            None => format!("partition {partition}"),
        });
        let ends: Vec<String> = ends.collect();
        let destinations = if ends.is_empty() || ends.len() > 4 {
            String::new()
        } else {
            format!(": {}", ends.join(", "))
        };

        let parts = [
            (self.empty, "with an empty value"),
            (self.keyless, "without a key"),
        ];
        let parts = parts.into_iter().filter(|(count, _)| *count > 0);
        let parts: Vec<String> = parts
            .map(|(count, label)| format!("{count} {label}"))
            .collect();
        let notable = if parts.is_empty() {
            String::new()
        } else {
            format!(" ({})", parts.join(", "))
        };

        format!(
            "{} record{plural} to topic '{topic}'{notable}{destinations}",
            self.records
        )
    }
}
