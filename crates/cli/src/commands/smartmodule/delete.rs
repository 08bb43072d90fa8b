//! `thalweg smartmodule delete`.

use clap::Args;
use thalweg_wire::messages::DeleteSmartModulesRequest;

use crate::client::check_text;
use crate::commands::answers::Failed;
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg smartmodule delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// Names of the modules
    #[arg(required = true)]
    names: Vec<String>,
}

/// Runs the command.
pub(crate) async fn execute(session: &mut Session, args: DeleteArgs) -> Result<(), Failure> {
    let request = DeleteSmartModulesRequest {
        names: args.names.iter().map(Into::into).collect(),
    };
    let answer = session.client.ask(&request).await?;
    let mut failed = Failed::default();
    for result in answer.results {
        let subject = format!("cannot delete SmartModule '{}'", result.name);
        let error = check_text(result.error_code, result.error_message.as_ref(), &subject);
        if failed.judge(error) {
            session
                .out
                .notice(format!("SmartModule '{}' deleted", result.name));
        }
    }
    failed.outcome(|failure| session.out.failure(&failure))
}
