//! `thalweg user`.

mod list;
mod remove;
mod set;

use clap::{Args, Subcommand};

#[cfg(feature = "yaml")]
pub(super) use self::set::{ITERATIONS, store};
use crate::failure::Failure;
use crate::output::FormatArgs;
use crate::session::Session;

/// Arguments of `thalweg user`.
#[derive(Args, Debug)]
pub(crate) struct UserArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Create a user's SCRAM credentials, or change the password
    Set(set::SetArgs),
    /// List users with SCRAM credentials
    #[command(visible_alias = "ls")]
    List,
    /// Delete a user's SCRAM credentials
    #[command(visible_alias = "rm")]
    Remove(remove::RemoveArgs),
}

pub(crate) async fn execute(session: &mut Session, args: UserArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    match args.action {
        Action::Set(args) => set::execute(session, args).await,
        Action::List => list::execute(session).await,
        Action::Remove(args) => remove::execute(session, args).await,
    }
}
