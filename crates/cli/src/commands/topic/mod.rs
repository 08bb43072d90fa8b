//! `thalweg topic`.

mod alter;
mod create;
mod delete;
mod delete_records;
mod describe;
pub(super) mod jobs;
mod list;

use clap::{Args, Subcommand};

#[cfg(feature = "yaml")]
pub(super) use self::{alter::grow, delete::delete_confirmed};
use crate::failure::Failure;
use crate::output::FormatArgs;
use crate::session::Session;

/// Arguments of `thalweg topic`.
#[derive(Args, Debug)]
pub(crate) struct TopicArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Create topics
    Create(create::CreateArgs),
    /// List topics and views
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    /// Show the partitions, offsets and configs of topics
    Describe(describe::DescribeArgs),
    /// Alter the configs or the replication factor of a topic
    Alter(alter::AlterArgs),
    /// Delete topics and their records
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
    /// Delete the oldest records of a topic: those before an offset or a time, or all
    DeleteRecords(delete_records::DeleteRecordsArgs),
    /// Add partitions to a topic
    AddPartitions(alter::AddPartitionsArgs),
}

pub(crate) async fn execute(session: &mut Session, args: TopicArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    match args.action {
        Action::Create(args) => create::execute(session, &args).await,
        Action::List(args) => list::execute(session, &args).await,
        Action::Describe(args) => describe::execute(session, &args).await,
        Action::Alter(args) => alter::execute(session, args).await,
        Action::Delete(args) => delete::execute(session, &args).await,
        Action::DeleteRecords(args) => delete_records::execute(session, &args).await,
        Action::AddPartitions(args) => alter::add_partitions(session, &args).await,
    }
}
