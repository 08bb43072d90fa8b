//! `thalweg user remove`.

use clap::Args;

use crate::commands::checks::{Failures, quoted_names};
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg user remove`.
#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    /// Names of the users
    #[arg(required = true)]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn execute(session: &mut Session, args: RemoveArgs) -> Result<(), Failure> {
    let prompt = format!(
        "Remove the password and the delegation tokens of {}? ACLs, and the views that they allow, stay until `thalweg acl remove --user NAME`.",
        quoted_names("user", &args.names)
    );
    session.out.confirm(args.yes, &prompt)?;
    let mut failures = Failures::default();
    for name in args.names {
        let removed = session.client.delete_user(&name).await;
        if failures.record(removed) {
            session.out.notice(format!("user '{name}' removed"));
        }
    }
    failures.finish(|failure| session.out.failure(&failure))
}
