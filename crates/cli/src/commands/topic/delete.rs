//! `thalweg topic delete`.

use clap::Args;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::DeleteTopicsRequest;
use thalweg_wire::messages::delete_topics_request::DeleteTopicState;

use crate::client::check_text;
use crate::commands::checks::{Failures, quoted_names, unknown_topic};
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg topic delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// Topic names
    #[arg(required = true)]
    names: Vec<String>,
    /// Succeed if a topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn execute(session: &mut Session, args: &DeleteArgs) -> Result<(), Failure> {
    for (job, topic) in super::jobs::uses(&session.client, &args.names).await {
        session.out.notice(format!(
            "warning: {job} uses topic '{topic}', and may fail without it"
        ));
    }
    let prompt = format!(
        "Delete {} with all records? It cannot be undone.",
        quoted_names("topic", &args.names)
    );
    session.out.confirm(args.yes, &prompt)?;
    let state = |name: &String| DeleteTopicState {
        name: Some(name.into()),
        ..DeleteTopicState::default()
    };
    let request = DeleteTopicsRequest {
        topics: args.names.iter().map(state).collect(),
        topic_names: args.names.iter().map(Into::into).collect(),
        timeout_ms: session.client.timeout_ms(),
    };

    let response = session.client.send(&request).await?;
    let mut failures = Failures::default();
    for result in response.responses {
        let name = result.name.map(String::from).unwrap_or_default();
        if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            if !args.if_exists {
                failures.add(unknown_topic(&session.client, &name).await);
            }
            continue;
        }
        let subject = format!("cannot delete topic '{name}'");
        let error = check_text(result.error_code, result.error_message.as_ref(), &subject);
        if failures.record(error) {
            session.out.notice(format!("topic '{name}' deleted"));
        }
    }

    failures.finish(|failure| session.out.failure(&failure))
}

#[cfg(feature = "yaml")]
pub(crate) async fn delete_confirmed(
    session: &mut Session,
    names: Vec<String>,
) -> Result<(), Failure> {
    // A topic cannot be deleted before its views.
    let views =
        crate::commands::settings::view_sources(&session.client, names.iter().map(String::as_str))
            .await?;
    let (views, others): (Vec<_>, _) = names.into_iter().partition(|name| views.contains_key(name));
    for names in [views, others]
        .into_iter()
        .filter(|names| !names.is_empty())
    {
        execute(
            session,
            &DeleteArgs {
                names,
                if_exists: true,
                yes: true,
            },
        )
        .await?;
    }
    Ok(())
}
