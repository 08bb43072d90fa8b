//! `thalweg smartmodule delete`.

use clap::Args;
use thalweg_wire::messages::DeleteSmartModulesRequest;

use crate::client::check_text;
use crate::commands::checks::{Failures, quoted_names};
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg smartmodule delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// Names of the modules
    #[arg(required = true)]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn execute(session: &mut Session, args: DeleteArgs) -> Result<(), Failure> {
    let names = quoted_names("SmartModule", &args.names);
    let prompt = format!("Delete {names}? It cannot be undone.");
    session.out.confirm(args.yes, &prompt)?;
    let request = DeleteSmartModulesRequest {
        names: args.names.iter().map(Into::into).collect(),
    };
    let response = session.client.send(&request).await?;
    let mut failures = Failures::default();
    for result in response.results {
        let subject = format!("cannot delete SmartModule '{}'", result.name);
        let error = check_text(result.error_code, result.error_message.as_ref(), &subject);
        if failures.record(error) {
            session
                .out
                .notice(format!("SmartModule '{}' deleted", result.name));
        }
    }
    failures.finish(|failure| session.out.failure(&failure))
}
