//! `thalweg link plan`.

use thalweg_link::rating::{Destination, Finding, Rating, rate};
use thalweg_link::settings::Selection;
use thalweg_link::survey::{acls, catalog, survey};

use super::broker_settings;
use super::options::{SelectionArgs, SourceArgs};
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;

impl Row for Finding {
    const HEADERS: &'static [&'static str] = &["KIND", "NAME", "RATING", "NOTES"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.kind.to_owned(),
            self.name.clone(),
            self.rating.name().to_owned(),
            self.notes.join("; "),
        ]
    }
}

pub(super) async fn execute(
    session: &mut Session,
    source: &SourceArgs,
    selection: &SelectionArgs,
) -> Result<(), Failure> {
    let selection = Selection::of(&selection.settings()).map_err(Failure::new)?;
    let source = source.connect(None, session.timeout).await?;

    let local = catalog(&session.client, None).await?;
    let destination = Destination {
        topics: local.topics.into_keys().collect(),
        brokers: local.brokers,
        has_authorizer: !matches!(acls(&session.client).await, Ok(None)),
    };

    let survey = survey(&source, |name| selection.has_topic(name)).await?;
    let mut findings = rate(&survey, &selection, Some(&destination));
    let settings =
        broker_settings::compare(&source, &session.client, session.ignores_topic_config).await;
    findings.extend(settings.findings);
    session
        .out
        .rows_or(&findings, "the source has nothing to copy")?;
    if !settings.lines.is_empty() {
        session.out.notice(
            "A link does not copy broker settings. Add these lines to the properties file of every node, and restart the nodes:",
        );
        for line in settings.lines {
            session.out.notice(line);
        }
    }

    match findings
        .iter()
        .filter(|finding| finding.rating == Rating::Blocks)
        .count()
    {
        0 => Ok(()),
        blocked => Err(Failure::new(format!(
            "{blocked} of the selected topics cannot be mirrored"
        ))
        .fix("remove the causes, or leave the topics out with --exclude")),
    }
}
