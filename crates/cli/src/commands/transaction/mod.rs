//! `thalweg transaction`: inspect and abort transactions (KIP-664).

mod abort;
mod coordinators;
mod producers;

use std::convert::Infallible;

use clap::{Args, Subcommand};
use thalweg_wire::messages::ListTransactionsRequest;

use super::checks::{Failures, existing_topic, select_partitions};
use crate::client::Client;
use crate::clock;
use crate::failure::Failure;
use crate::output::FormatArgs;
use crate::session::Session;
use producers::ProducerState;

const STATES: [&str; 7] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "PrepareEpochFence",
    "CompleteCommit",
    "CompleteAbort",
];

/// Arguments of `thalweg transaction`.
#[derive(Args, Debug)]
pub(crate) struct TransactionArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List transactional IDs and their states
    #[command(visible_alias = "ls")]
    List {
        /// Only transactions in this state, such as Ongoing; may be repeated
        #[arg(long, value_parser = state, value_delimiter = ',')]
        state: Vec<String>,
    },
    /// Show the state, producer and partitions of transactions
    Describe {
        /// Transactional IDs
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// List the idempotent and transactional producers of a topic
    #[command(visible_alias = "describe-producers")]
    Producers {
        /// Topic name
        topic: String,
        /// Only these partitions; may be repeated
        #[arg(short, long, value_name = "NUMBER", value_delimiter = ',')]
        partition: Vec<i32>,
    },
    /// Find open transactions that no coordinator will complete; needs DESCRIBE on all
    /// transactional IDs
    FindHanging {
        /// Topic names [default: all]
        topics: Vec<String>,
        /// Only producers whose last record is at least this old; 0s for all
        #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = duration)]
        older_than: i64,
    },
    /// Abort an ongoing transaction and fence its producer, or abort a hanging transaction in one
    /// partition
    Abort(abort::AbortArgs),
}

/// A state in Kafka's spelling, given in any case and with or without separators. The broker
/// rejects an unknown one.
fn state(text: &str) -> Result<String, Infallible> {
    let word = text.replace(['_', '-'], "");
    let known = STATES
        .into_iter()
        .find(|state| state.eq_ignore_ascii_case(&word));
    Ok(known.unwrap_or(text).to_owned())
}

fn duration(text: &str) -> Result<i64, &'static str> {
    thalweg_text::duration::parse_ms(text).ok_or("expected a duration such as 15m")
}

pub(crate) async fn execute(session: &mut Session, args: TransactionArgs) -> Result<(), Failure> {
    let Session { client, out, .. } = session;
    out.set_format(args.format);
    let mut failures = Failures::default();
    match args.action {
        Action::List { state } => {
            let request = ListTransactionsRequest {
                state_filters: state.iter().map(Into::into).collect(),
                ..Default::default()
            };
            out.rows_or(
                &coordinators::list(client, &request).await?,
                "No transactions found.",
            )?;
        }
        Action::Describe { ids } => {
            let mut rows = Vec::new();
            for id in ids {
                match coordinators::describe(client, &id).await {
                    Ok(row) => rows.push(row),
                    Err(error) => failures.add(error),
                }
            }
            out.rows(&rows)?;
        }
        Action::Producers { topic, partition } => {
            out.rows_or(
                &topic_producers(client, &topic, &partition).await?,
                "No active producers found.",
            )?;
        }
        Action::FindHanging { topics, older_than } => {
            let rows = find_hanging(client, topics, older_than, &mut failures).await?;
            out.rows_or(&rows, "No hanging transactions found.")?;
        }
        Action::Abort(args) => abort::execute(client, out, args).await?,
    }
    failures.finish(|failure| out.failure(&failure))
}

async fn topic_producers(
    client: &Client,
    name: &str,
    partitions: &[i32],
) -> Result<Vec<ProducerState>, Failure> {
    let topic = existing_topic(client, name).await?;
    Ok(producers::describe(client, name, &select_partitions(&topic, partitions)?).await?)
}

async fn find_hanging(
    client: &Client,
    mut topics: Vec<String>,
    age_ms_min: i64,
    failures: &mut Failures,
) -> Result<Vec<ProducerState>, Failure> {
    if topics.is_empty() {
        topics.extend(
            client
                .all_topics()
                .await?
                .into_iter()
                .map(|topic| topic.name),
        );
    }

    // A view shows the producers of its source, under a name that no coordinator knows.
    let views = super::settings::view_sources(client, topics.iter().map(String::as_str)).await?;
    let sources: std::collections::BTreeSet<_> = topics
        .iter()
        .map(|name| views.get(name).unwrap_or(name))
        .collect();

    let mut hanging = Vec::new();
    for topic in sources {
        let producers = topic_producers(client, topic, &[])
            .await
            .unwrap_or_else(|failure| {
                failures.add(failure);
                Vec::new()
            });
        for producer in producers {
            let age_ms = clock::now()
                .0
                .saturating_sub(producer.last_timestamp)
                .max(0);
            if producer.transaction_start_offset.is_some()
                && age_ms >= age_ms_min
                && coordinators::owner(client, &producer).await?.is_none()
                && producer.is_still_open(client).await?
            {
                hanging.push(producer);
            }
        }
    }
    Ok(hanging)
}
