//! `thalweg link`: mirrors the topics of another cluster, and migrates from it.

mod broker_settings;
mod options;
mod plan;
mod promote;
mod rollback;
mod scan;
mod status;
mod verify;

use clap::{Args, Subcommand};
use thalweg_link::Action as Change;
use thalweg_link::blocker::Obstacle;
use thalweg_link::settings::{ON_NODES, Settings, THROTTLE, has_credentials};
use thalweg_wire::messages::alter_link_request::AlteredLinkSetting;
use thalweg_wire::messages::{AlterLinkRequest, AlterLinkResponse};

use self::options::{CHECK_SOURCE, SelectionArgs, SourceArgs};
use crate::client::{ClientError, check_text};
use crate::failure::Failure;
use crate::output::FormatArgs;
use crate::session::Session;

/// Arguments of `thalweg link`.
#[derive(Args, Debug)]
pub(crate) struct LinkArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Show what a link would copy, and which broker settings differ; changes nothing
    Plan {
        #[command(flatten)]
        source: SourceArgs,
        #[command(flatten)]
        selection: SelectionArgs,
    },
    /// Start mirroring another cluster
    Create(SettingsArgs),
    /// Change a link's source credentials, selection or throttle
    Alter(SettingsArgs),
    /// Show the state, lag and time left of mirror topics
    Status(status::StatusArgs),
    /// Compare the records of both clusters
    Verify(CompareArgs),
    /// Stop copying
    Pause(NameArgs),
    /// Continue copying
    Resume(NameArgs),
    /// Make mirror topics writable, unless that would lose records
    Promote(promote::PromoteArgs),
    /// Copy records and group offsets written since the promotion back to the source
    Rollback(rollback::RollbackArgs),
    /// Delete a link; promoted topics stay
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        link: NameArgs,
        /// Also delete the topics that are not promoted
        #[arg(long)]
        delete_topics: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Args, Debug)]
struct NameArgs {
    /// Name of the link
    name: String,
}

#[derive(Args, Debug)]
struct SettingsArgs {
    #[command(flatten)]
    link: NameArgs,
    #[command(flatten)]
    source: SourceArgs,
    /// Connect with NAME.properties in each node's thalweg.link.sources.dir, and store no
    /// credentials
    #[arg(long, conflicts_with_all = ["source", "source_config"])]
    source_on_nodes: bool,
    /// Store the password or key of --source-config unencrypted in the metadata log of every node
    #[arg(long, requires = "source_config")]
    store_credentials: bool,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Bytes per second that each node may fetch, such as 50MB; 0 for no limit
    #[arg(long, value_name = "BYTES", value_parser = options::rate)]
    throttle: Option<u64>,
}

/// Arguments of the commands that read both clusters. A link does not reveal its credentials.
#[derive(Args, Debug)]
struct CompareArgs {
    #[command(flatten)]
    link: NameArgs,
    #[command(flatten)]
    source: SourceArgs,
    /// Only this topic; may be repeated
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
}

pub(crate) async fn execute(session: &mut Session, args: LinkArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    match args.action {
        Action::Plan { source, selection } => {
            Box::pin(plan::execute(session, &source, &selection)).await
        }
        Action::Create(args) => {
            let settings = args.settings(args.connection()?);
            change(
                session,
                request_with_settings(&args.link, Change::Create, &settings),
                "created",
            )
            .await
        }
        Action::Alter(args) => {
            let connection = if args.source_on_nodes || args.source.is_given() {
                args.connection()?
            } else {
                Settings::new()
            };
            change(
                session,
                request_with_settings(&args.link, Change::Alter, &args.settings(connection)),
                "altered",
            )
            .await
        }
        Action::Status(args) => status::execute(session, &args).await,
        Action::Verify(args) => Box::pin(verify::execute(session, &args)).await,
        Action::Pause(link) => change(session, request(&link, Change::Pause), "paused").await,
        Action::Resume(link) => change(session, request(&link, Change::Resume), "resumed").await,
        Action::Promote(args) => promote::execute(session, &args).await,
        Action::Rollback(args) => Box::pin(rollback::execute(session, &args)).await,
        Action::Delete {
            link,
            delete_topics,
            yes,
        } => {
            let topics = if delete_topics {
                " and its topics that are not promoted"
            } else {
                ""
            };
            let prompt = format!(
                "Delete link '{}'{topics}? It cannot be rolled back afterwards.",
                link.name
            );
            Box::pin(status::warn_of_late_records(session, &link.name)).await;
            session.out.confirm(yes, &prompt)?;
            let request = AlterLinkRequest {
                delete_topics,
                ..request(&link, Change::Delete)
            };
            change(session, request, "deleted").await
        }
    }
}

impl SettingsArgs {
    fn connection(&self) -> Result<Settings, Failure> {
        if self.source_on_nodes {
            return Ok([(ON_NODES.into(), "true".into())].into());
        }
        let settings = self.source.required()?;
        if has_credentials(&settings) && !self.store_credentials {
            let name = &self.link.name;
            return Err(Failure::new(format!("link '{name}' would store the source's credentials unencrypted on every node"))
                .fix(format!(
                    "copy the file to {name}.properties in each node's thalweg.link.sources.dir, and pass --source-on-nodes; or accept it with --store-credentials"
                )));
        }
        Ok(settings)
    }

    fn settings(&self, mut connection: Settings) -> Settings {
        connection.extend(self.selection.settings());
        connection.extend(
            self.throttle
                .map(|rate| (THROTTLE.into(), rate.to_string().into())),
        );
        connection
    }
}

fn request(link: &NameArgs, action: Change) -> AlterLinkRequest {
    AlterLinkRequest {
        name: link.name.as_str().into(),
        action: action as i8,
        ..AlterLinkRequest::default()
    }
}

fn request_with_settings(link: &NameArgs, action: Change, settings: &Settings) -> AlterLinkRequest {
    let settings = settings.iter().map(|(key, value)| AlteredLinkSetting {
        key: (&**key).into(),
        value: (&**value).into(),
    });
    AlterLinkRequest {
        settings: settings.collect(),
        ..request(link, action)
    }
}

/// The failure that a response reports, with its notices as the reasons.
fn check_response(response: &AlterLinkResponse, context: &str) -> Result<(), Failure> {
    match check_text(
        response.error_code,
        response.error_message.as_ref(),
        context,
    ) {
        Err(ClientError::Kafka {
            message: Some(reason),
            ..
        }) => {
            let failure = Failure::new(format!("{context}: {reason}"));
            Err(response
                .notices
                .iter()
                .fold(failure, |failure, reason| failure.why(reason.as_str())))
        }
        other => Ok(other?),
    }
}

fn warn(session: &mut Session, response: &AlterLinkResponse) {
    for notice in &response.notices {
        session.out.notice(format!("warning: {notice}"));
    }
}

async fn change(
    session: &mut Session,
    request: AlterLinkRequest,
    verb: &str,
) -> Result<(), Failure> {
    let response = session.client.send(&request).await?;
    let context = format!("link '{}' was not {verb}", request.name);
    check_response(&response, &context).map_err(|failure| {
        let obstacle = Obstacle::from_code(response.obstacle);
        if !matches!(
            obstacle,
            Obstacle::SourceUnreachable | Obstacle::SourceUnreadable
        ) {
            failure
        } else if request
            .settings
            .iter()
            .any(|setting| *setting.key == *ON_NODES)
        {
            failure.fix(format!(
                "check the address and the TLS and SASL settings in {}.properties on the nodes",
                request.name
            ))
        } else {
            failure.fix(CHECK_SOURCE)
        }
    })?;

    warn(session, &response);
    session
        .out
        .notice(format!("link '{}' {verb}", request.name));
    Ok(())
}
