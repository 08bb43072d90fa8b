//! `thalweg acl`.

mod list;
mod remove;
mod resource;
mod set;

use clap::{Args, Subcommand};
use thalweg_model::acl::Permission;

#[cfg(feature = "yaml")]
pub(super) use self::{list::ANY, resource::CLUSTER, set::operation};
use crate::failure::Failure;
use crate::output::FormatArgs;
use crate::session::Session;

/// Arguments of `thalweg acl`.
#[derive(Args, Debug)]
pub(crate) struct AclArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Add ALLOW ACLs for a principal
    Allow(set::SetArgs),
    /// Add DENY ACLs for a principal; they take precedence over ALLOW
    Deny(set::SetArgs),
    /// List ACLs
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    /// Delete the ACLs that match a filter
    #[command(visible_alias = "rm")]
    Remove(remove::RemoveArgs),
}

pub(crate) async fn execute(session: &mut Session, args: AclArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    match args.action {
        Action::Allow(args) => set::execute(session, args, Permission::Allow).await,
        Action::Deny(args) => set::execute(session, args, Permission::Deny).await,
        Action::List(args) => list::execute(session, args).await,
        Action::Remove(args) => remove::execute(session, args).await,
    }
}

/// Adds the `User:` prefix to a name that lacks it.
pub(super) fn principal(name: &str) -> String {
    if name.starts_with("User:") {
        name.to_owned()
    } else {
        format!("User:{name}")
    }
}
