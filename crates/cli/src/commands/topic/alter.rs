//! `thalweg topic alter` and `thalweg topic add-partitions`.

use clap::{ArgGroup, Args};
use thalweg_wire::messages::CreatePartitionsRequest;
use thalweg_wire::messages::create_partitions_request::CreatePartitionsTopic;

use crate::client::{Client, check_text};
use crate::commands::checks::existing_topic;
use crate::commands::cluster::replication_factor;
use crate::commands::settings::{self, Kind};
use crate::failure::Failure;
use crate::key_value::key_value;
use crate::output::counted;
use crate::session::Session;

/// Arguments of `thalweg topic alter`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("changes").required(true).multiple(true).args(["set", "unset", "replicas"]))]
pub(crate) struct AlterArgs {
    /// Topic name
    name: String,
    /// A config to set; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,
    /// A config to reset to its default; may be repeated
    #[arg(short, long, value_name = "KEY")]
    unset: Vec<String>,
    /// New replication factor; the command waits until the replicas are copied
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,
    /// Do not ask before a change that removes a transform's step, or lets records or replicas be deleted
    #[arg(short, long)]
    yes: bool,
}

/// Arguments of `thalweg topic add-partitions`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("count").required(true).args(["by", "to"]))]
pub(crate) struct AddPartitionsArgs {
    /// Topic name
    name: String,
    /// Number of partitions to add
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    by: Option<i32>,
    /// New total number of partitions
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    to: Option<i32>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// Runs `thalweg topic alter`.
pub(crate) async fn execute(session: &mut Session, args: AlterArgs) -> Result<(), Failure> {
    let topic = existing_topic(&session.client, &args.name).await?;
    let set = args.set.into_iter().map(|(key, value)| (key, Some(value)));
    let unset = args.unset.into_iter().map(|key| (key, None));
    let changes: Vec<_> = set.chain(unset).collect();
    // It is asked first, so that a refusal leaves the configs as they are too.
    let lowers = |count: &u16| {
        topic
            .partitions
            .iter()
            .any(|it| it.replicas.len() > usize::from(*count))
    };
    if let Some(count) = args.replicas.filter(lowers) {
        let prompt = format!("Delete all but {count} of the replicas of '{}'?", args.name);
        session.out.confirm(args.yes, &prompt)?;
    }
    if !changes.is_empty() {
        settings::change(session, Kind::Topic, &args.name, &changes, args.yes).await?;
        let count = i64::try_from(changes.len()).unwrap_or(i64::MAX);
        let count = counted(count, "config");
        session
            .out
            .notice(format!("topic '{}': {count} changed", args.name));
    }
    if let Some(count) = args.replicas {
        replication_factor::change(session, &args.name, count.into()).await?;
    }
    Ok(())
}

/// Runs `thalweg topic add-partitions`.
pub(crate) async fn add_partitions(
    session: &mut Session,
    args: &AddPartitionsArgs,
) -> Result<(), Failure> {
    let topic = existing_topic(&session.client, &args.name).await?;
    let current = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let count = match (args.to, args.by) {
        (Some(to), _) => to,
        (None, by) => current.saturating_add(by.unwrap_or(0)),
    };
    if count <= current {
        return Err(Failure::new(format!(
            "topic '{}' already has {}",
            args.name,
            counted(current, "partition")
        ))
        .why("the number of partitions can only be increased")
        .fix(format!("pass --to with more than {current}, or use --by")));
    }

    let prompt = format!(
        "Increase topic '{}' from {current} to {count} partitions? This cannot be undone, and most keys will map to other partitions.",
        args.name
    );
    session.out.confirm(args.yes, &prompt)?;
    grow(&session.client, &args.name, count, false).await?;
    session.out.notice(format!(
        "topic '{}': {current} -> {count} partitions",
        args.name
    ));
    Ok(())
}

/// Gives a topic `count` partitions in all.
pub(crate) async fn grow(
    client: &Client,
    name: &str,
    count: i32,
    validate_only: bool,
) -> Result<(), Failure> {
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments: None,
        }],
        timeout_ms: client.timeout_ms(),
        validate_only,
    };

    let response = client.send(&request).await?;
    for result in &response.results {
        let subject = format!("cannot add partitions to '{name}'");
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
    }

    Ok(())
}
