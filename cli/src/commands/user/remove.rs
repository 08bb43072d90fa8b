//! `thalweg user remove`.

use clap::Args;
use thalweg_wire::Str;
use thalweg_wire::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use thalweg_wire::messages::describe_user_scram_credentials_request::UserName;
use thalweg_wire::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use crate::client::check_text;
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
        let removed = remove(session, &name).await;
        if failed.judge(removed) {
            session.out.notice(format!("user '{name}' removed"));
        }
    }
    failed.outcome(|failure| session.out.failure(&failure))
}

async fn remove(session: &mut Session, name: &str) -> Result<(), crate::client::ClientError> {
    let subject = format!("cannot remove user '{name}'");
    let user = UserName {
        name: Str::from(name),
    };
    let request = DescribeUserScramCredentialsRequest {
        users: Some(vec![user]),
    };
    let answer = session.client.ask(&request).await?;
    for found in answer.results {
        check_text(found.error_code, found.error_message.as_ref(), &subject)?;
        // One at a time: a request changes each user once.
        for kept in found.credential_infos {
            let deletion = ScramCredentialDeletion {
                name: found.user.clone(),
                mechanism: kept.mechanism,
            };
            let request = AlterUserScramCredentialsRequest {
                deletions: vec![deletion],
                ..AlterUserScramCredentialsRequest::default()
            };
            for result in session.client.ask(&request).await?.results {
                check_text(result.error_code, result.error_message.as_ref(), &subject)?;
            }
        }
    }
    Ok(())
}
