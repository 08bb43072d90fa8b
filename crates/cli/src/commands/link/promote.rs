//! `thalweg link promote`.

use std::time::Duration;

use clap::Args;
use thalweg_link::Action;
use thalweg_link::blocker::Obstacle;
use thalweg_link::positions::{CHOICE_PREFIX, DESTINATION, SOURCE};
use thalweg_link::settings::Settings;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::AlterLinkRequest;
use tokio::time::{Instant, sleep};

use super::status::describe;
use super::{NameArgs, check_response, request_with_settings, warn};
use crate::client::Client;
use crate::client::groups::list::listed;
use crate::failure::Failure;
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct PromoteArgs {
    #[command(flatten)]
    link: NameArgs,
    /// Only this topic; may be repeated
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// Retry until the cutover is safe or --timeout expires
    #[arg(long)]
    wait: bool,
    /// Promote although consumers still run at the source; they will process some records again
    /// here
    #[arg(long)]
    allow_active_groups: bool,
    /// Continue this group at the source's offsets, because it was only tried here; * means all
    /// others. May be repeated
    #[arg(long, value_name = "GROUP")]
    source_offsets: Vec<String>,
    /// Continue this group at its offsets here, because its application has already moved; * means
    /// all others. May be repeated
    #[arg(long, value_name = "GROUP")]
    keep_offsets: Vec<String>,
    /// Fail over from a lost source: abandon records that are not yet copied, and abort open transactions
    #[arg(long, conflicts_with = "wait")]
    force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl PromoteArgs {
    /// Returns the settings that say whose offsets each group gets.
    fn choices(&self) -> Result<Settings, Failure> {
        let mut settings = Settings::new();
        for (groups, side) in [
            (&self.source_offsets, SOURCE),
            (&self.keep_offsets, DESTINATION),
        ] {
            for group in groups {
                let other = settings.insert(format!("{CHOICE_PREFIX}{group}").into(), side.into());
                if other.is_some_and(|other| *other != *side) {
                    return Err(Failure::new(format!(
                        "--source-offsets and --keep-offsets both name '{group}'"
                    )));
                }
            }
        }
        Ok(settings)
    }

    /// Refuses a misspelled name beside `*`, which would give its group the opposite choice.
    async fn check_groups(&self, client: &Client) -> Result<(), Failure> {
        let all = self.source_offsets.iter().chain(&self.keep_offsets);
        let (wildcards, mut names): (Vec<&String>, Vec<_>) = all.partition(|it| it.as_str() == "*");
        if wildcards.is_empty() || names.is_empty() {
            return Ok(());
        }
        let known = listed(client, &[]).await?;
        names.retain(|name| known.iter().all(|it| it.group != **name));
        names.first().map_or(Ok(()), |name| {
            Err(Failure::new("nothing was promoted")
                .why(format!("this cluster has no group '{name}'"))
                .fix("`thalweg group list` shows the groups"))
        })
    }
}

/// Returns the way out of a refusal. It names `--force` only if the source does not respond.
fn remedy(name: &str, obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::SourceUnreachable => "try again when the source responds; only if it is lost for good, --force abandons what is not copied".to_owned(),
        Obstacle::Paused => format!("run `thalweg link resume {name}`, and try again with --wait"),
        Obstacle::TopicStopped => "see docs/reference/links.md#when-a-topic-stops, or promote the other topics with --topic".to_owned(),
        Obstacle::TwoPositions => "choose --source-offsets for a group that was only tried here, and --keep-offsets for one whose application has already moved".to_owned(),
        Obstacle::SourceUnreadable | Obstacle::Other => "remove the causes, and try again; --wait retries until the mirror has caught up, or --timeout expires".to_owned(),
    }
}

pub(super) async fn execute(session: &mut Session, args: &PromoteArgs) -> Result<(), Failure> {
    let name = &args.link.name;
    args.check_groups(&session.client).await?;
    let prompt = format!("Promote the topics of link '{name}' even if that loses records?");
    session.out.confirm(args.yes || !args.force, &prompt)?;
    let request = AlterLinkRequest {
        topics: args.topics.iter().map(Into::into).collect(),
        force: args.force,
        allow_active_groups: args.allow_active_groups,
        ..request_with_settings(&args.link, Action::Promote, &args.choices()?)
    };

    let deadline = Instant::now() + session.timeout;
    let response = loop {
        let response = session.client.send(&request).await?;
        let is_unsafe = response.error_code == ErrorCode::PolicyViolation.code();
        let obstacle = Obstacle::from_code(response.obstacle);
        let needs_choice = obstacle == Obstacle::TwoPositions;
        if !(is_unsafe && args.wait && !needs_choice && Instant::now() < deadline) {
            let outcome = check_response(&response, "nothing was promoted");
            outcome.map_err(|failure| {
                if is_unsafe {
                    failure.fix(remedy(name, obstacle))
                } else {
                    failure
                }
            })?;
            break response;
        }
        sleep(POLL_INTERVAL * 5).await;
    };
    warn(session, &response);

    let deadline = Instant::now() + session.timeout;
    loop {
        let link = describe(&session.client, name, &args.topics).await?;
        let Some(pending) = link
            .topics
            .iter()
            .find(|topic| *topic.state == *"promoting")
        else {
            for notice in link
                .notices
                .iter()
                // The promotion has settled the groups that an earlier pass warned of.
                .filter(|notice| {
                    !response.notices.contains(notice) && !notice.starts_with("group '")
                })
            {
                session.out.notice(format!("warning: {notice}"));
            }
            let promoted = link
                .topics
                .iter()
                .filter(|topic| *topic.state == *"promoted")
                .count();
            session.out.notice(format!(
                "{promoted} topics of link '{name}' promoted; start their clients on this cluster"
            ));
            return Ok(());
        };

        if Instant::now() >= deadline {
            return Err(Failure::new(format!(
                "the promotion of topic '{}' is not complete",
                pending.name
            ))
            .partly_done("it continues as soon as every partition has a leader")
            .fix(format!("watch `thalweg link status {name}`")));
        }
        sleep(POLL_INTERVAL).await;
    }
}
