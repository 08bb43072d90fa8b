//! `thalweg consume`.

mod added_partitions;
mod assignor;
mod console;
mod formula;
mod in_group;
mod positions;
mod printer;
mod reader;
mod standalone;
mod start_at;
mod subscription;
mod transform;

use clap::{Args, ValueEnum};

use crate::commands::chain::ChainArgs;
use crate::failure::Failure;
use crate::record::PrintPattern;
use crate::registry::DecodeArgs;
use crate::session::Session;
use crate::source::Delimiter;
use crate::time_text::{TimeSpec, parse_time};

pub(crate) use console::{ConsoleEnd, ConsoleOptions, console};

use printer::Printer;
use start_at::StartAt;
use transform::Transform;

/// Arguments of `thalweg consume`.
#[derive(Args, Debug)]
#[command(after_help = "\
By default, new records are printed until Ctrl-C.
With --from-beginning, --offset, --since or --until, the command stops at the current end offsets unless --follow is given.
With --group, it resumes at the committed offsets and runs until Ctrl-C or -n; --from-beginning applies only to partitions
without a committed offset.

Patterns: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %d timestamp in ms, %T time,
%K %V bytes of key and value, %H number of headers, %% percent, \\n \\t \\r \\0 \\xHH.

Examples:
  thalweg consume greetings --from-beginning
  thalweg consume greetings --offset -10 -f '%p@%o %k: %v\\n'
  thalweg consume greetings --since 7d --until 1d -o json
  thalweg consume greetings --group readers -n 100
  thalweg consume orders --from-beginning --decode
  thalweg consume orders refunds --smartmodule filter-json -e field=country -e equals=DE")]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct ConsumeArgs {
    /// Topic names; with several, each line of text starts with the topic and a tab
    #[arg(required = true, value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Start at the earliest offset
    #[arg(long, conflicts_with_all = ["offset", "since"])]
    from_beginning: bool,
    /// Start at: start, end, an offset, -N for the last N offsets of each partition, +N to skip the
    /// first N
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true,
          conflicts_with_all = ["since", "group"])]
    offset: Option<StartAt>,
    /// Start at a time: 2026-11-22T10:30:00Z, milliseconds since 1970, or 7d for a week ago
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true,
          conflicts_with = "group")]
    since: Option<TimeSpec>,
    /// Stop before the first record with this timestamp or a later one
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true,
          conflicts_with_all = ["group", "follow"])]
    until: Option<TimeSpec>,
    /// Join this consumer group and commit offsets
    #[arg(short, long)]
    group: Option<String>,
    /// Stop after this many records
    #[arg(short = 'n', long = "count", value_name = "COUNT",
          value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Only these partitions; may be repeated
    #[arg(
        short,
        long,
        value_name = "NUMBER",
        value_delimiter = ',',
        conflicts_with = "group"
    )]
    partition: Vec<i32>,
    /// Omit the records of aborted and open transactions, which is the default
    #[arg(long)]
    committed: bool,
    /// Use isolation level read_uncommitted: also print the records of aborted and open transactions
    #[arg(long, conflicts_with = "committed")]
    uncommitted: bool,
    /// Keep waiting for new records at the end offset
    #[arg(long)]
    follow: bool,
    /// Output format: lines of text, JSON lines, CSV, or raw values without separators
    #[arg(short, long, value_enum, default_value_t = RecordFormat::Text, conflicts_with = "format")]
    output: RecordFormat,
    /// Output format as a pattern
    #[arg(short, long, value_name = "PATTERN")]
    format: Option<PrintPattern>,
    /// CSV delimiter [default: ,]
    #[arg(long, value_name = "CHARACTER")]
    delimiter: Option<Delimiter>,
    /// With -o csv: put ' before keys and values that a spreadsheet would run as formulas
    #[arg(long)]
    spreadsheet_safe: bool,
    #[command(flatten)]
    transform: ChainArgs,
    #[command(flatten)]
    schemas: DecodeArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RecordFormat {
    Text,
    Json,
    Csv,
    Raw,
    // This format and the next are those of the emulated rpk.
    #[value(hide = true)]
    Rpk,
    #[value(hide = true)]
    RpkLine,
}

pub(crate) async fn execute(session: &mut Session, mut args: ConsumeArgs) -> Result<(), Failure> {
    let mut printer = Printer::new(args.output, args.format.clone(), args.delimiter, args.count);
    if args.spreadsheet_safe {
        printer.escape_formulas()?;
    }
    if args.topics.len() > 1 {
        printer.show_topics();
    }

    args.topics.sort();
    args.topics.dedup();
    printer.set_decoder(args.schemas.load(&session.registry)?);
    printer.set_transform(
        args.transform
            .load(&session.client)
            .await?
            .map(|chain| Transform::new(chain, args.schemas.for_steps(&session.registry))),
    );
    match &args.group {
        Some(group) => {
            let options = in_group::GroupOptions {
                topics: &args.topics,
                group,
                from_beginning: args.from_beginning,
                committed: args.committed || !args.uncommitted,
            };
            in_group::run(session, options, &mut printer).await?;
        }
        None => {
            let start = match (args.offset, args.since) {
                (Some(start), _) => Some(start),
                (None, Some(time)) => Some(StartAt::Time(time)),
                (None, None) => {
                    let all = args.from_beginning || args.until.is_some();
                    all.then_some(StartAt::Start)
                }
            };
            let options = standalone::ReadOptions {
                topics: &args.topics,
                partitions: &args.partition,
                start: start.unwrap_or(StartAt::End),
                until: args.until,
                committed: args.committed || !args.uncommitted,
                follow: args.follow || start.is_none(),
            };
            standalone::run(session, options, &mut printer).await?;
        }
    }

    printer.finish()
}
