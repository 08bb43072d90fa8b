//! `thalweg user remove`.

use clap::Args;

use crate::commands::answers::Failed;
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg user remove`.
#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    /// Names of the users
    #[arg(required = true)]
    names: Vec<String>,
}

/// Runs the command.
pub(crate) async fn execute(session: &mut Session, args: RemoveArgs) -> Result<(), Failure> {
    let mut failed = Failed::default();
    for name in args.names {
        let removed = session.client.delete_user(&name).await;
        if failed.judge(removed) {
            session.out.notice(format!("user '{name}' removed"));
        }
    }
    failed.outcome(|failure| session.out.failure(&failure))
}
