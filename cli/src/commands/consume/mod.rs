//! `thalweg consume`.

mod alone;
mod assignor;
mod console;
mod fetcher;
mod formula;
mod grouped;
mod member;
mod positions;
mod printer;
mod start_at;

use clap::{Args, ValueEnum};

use crate::failure::Failure;
use crate::record::PrintPattern;
use crate::session::Session;
use crate::source::Delimiter;
use crate::time_text::{TimeSpec, parse_time};

pub(crate) use assignor::{assigned_share, subscribed_topics};
pub(crate) use console::{ConsoleEnd, ConsolePlan, console};

use printer::Printer;
use start_at::StartAt;

/// Arguments of `thalweg consume`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without a start, records that arrive from now on are shown until Ctrl-C.
With --from-beginning, --offset, --since or --until, the command ends at what is the end when it begins; --follow goes on.
With a group, it goes on where the group was, until Ctrl-C or -n; --from-beginning matters only where the group has
committed nothing.

Patterns: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %d timestamp in ms, %T time,
%K %V bytes of key and value, %H number of headers, %% percent, \\n \\t \\r \\0 \\xHH.

Examples:
  thalweg consume greetings --from-beginning
  thalweg consume greetings --offset -10 -f '%p@%o %k: %v\\n'
  thalweg consume greetings --since 7d --until 1d -o json
  thalweg consume greetings --group readers -n 100")]
pub(crate) struct ConsumeArgs {
    /// Name of the topic
    topic: String,
    /// Begin with the first record
    #[arg(long, conflicts_with_all = ["offset", "since"])]
    from_beginning: bool,
    /// Begin at: start, end, an offset, -N for the last N records, +N for N after the start
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true,
          conflicts_with_all = ["since", "group"])]
    offset: Option<StartAt>,
    /// Begin at a time: 2026-11-22T10:30:00Z, milliseconds since 1970, or 7d for a week ago
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true,
          conflicts_with = "group")]
    since: Option<TimeSpec>,
    /// End before the first record of this time or later
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true,
          conflicts_with_all = ["group", "follow"])]
    until: Option<TimeSpec>,
    /// Read as a member of this consumer group, and commit what was read
    #[arg(short, long)]
    group: Option<String>,
    /// End after so many records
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
    /// Leave out records of transactions that were aborted or are still open
    #[arg(long)]
    committed: bool,
    /// Go on at the end and wait for more
    #[arg(long)]
    follow: bool,
    /// Form of the records: lines, JSON lines, a table, or bare values without line ends
    #[arg(short, long, value_enum, default_value_t = Shape::Text, conflicts_with = "format")]
    output: Shape,
    /// Form of the records as a pattern
    #[arg(short, long, value_name = "PATTERN")]
    format: Option<PrintPattern>,
    /// What separates the columns of a table [default: ,]
    #[arg(long, value_name = "CHARACTER")]
    delimiter: Option<Delimiter>,
    /// With -o csv: put ' before keys and values that a spreadsheet would run as formulas
    #[arg(long)]
    spreadsheet_safe: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Shape {
    Text,
    Json,
    Csv,
    Raw,
}

/// Runs the command.
pub(crate) async fn execute(session: &mut Session, args: ConsumeArgs) -> Result<(), Failure> {
    let mut printer = Printer::new(args.output, args.format.clone(), args.delimiter, args.count);
    if args.spreadsheet_safe {
        printer.escape_formulas()?;
    }
    match &args.group {
        Some(group) => {
            let plan = grouped::Plan {
                topic: &args.topic,
                group,
                from_beginning: args.from_beginning,
                committed: args.committed,
            };
            grouped::run(session, plan, &mut printer).await?;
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
            let plan = alone::Plan {
                topic: &args.topic,
                partitions: &args.partition,
                start: start.unwrap_or(StartAt::End),
                until: args.until,
                committed: args.committed,
                follow: args.follow || start.is_none(),
            };
            alone::run(session, plan, &mut printer).await?;
        }
    }
    Ok(())
}
