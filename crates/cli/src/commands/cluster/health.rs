//! `thalweg cluster health`.

use clap::Args;
use tokio::time::{Instant, sleep};

use super::health_report::{POLL_INTERVAL, Report};
use crate::client::ClientError;
use crate::commands::interrupt::Interrupt;
use crate::failure::Failure;
use crate::output::{Format, Output, list};
use crate::session::Session;

/// The most partitions listed in one line of a table. Other formats list them all.
const LISTED_MAX: usize = 10;

/// Arguments of `thalweg cluster health`.
#[derive(Args, Debug)]
pub(super) struct HealthArgs {
    /// Print a report whenever the health changes, until Ctrl-C; JSON has one line per report
    #[arg(short, long)]
    watch: bool,
    /// Wait until the cluster is reachable and healthy, for up to --timeout
    #[arg(short = 'e', long, visible_alias = "exit-when-healthy")]
    wait: bool,
}

impl HealthArgs {
    pub(super) fn repeats(&self) -> bool {
        self.watch || self.wait
    }
}

pub(super) async fn execute(session: &mut Session, args: &HealthArgs) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    let mut last = None;
    tokio::select! {
        result = poll(session, args, &mut last) => result?,
        () = interrupt.wait() => {}
    }
    let report =
        last.ok_or_else(|| Failure::new("interrupted before the health check completed"))?;
    if !args.watch {
        show(&mut session.out, &report)?;
    }
    if report.healthy {
        return Ok(());
    }
    Err(Failure::new("the cluster is unhealthy").why(report.reasons.join("; ")))
}

async fn poll(
    session: &mut Session,
    args: &HealthArgs,
    last: &mut Option<Report>,
) -> Result<(), Failure> {
    let deadline = Instant::now() + session.timeout;
    let Session { client, out, .. } = session;

    let repeats = args.repeats();
    loop {
        let mut report = match Report::collect(client).await {
            Err(error)
                if repeats
                    && (error.is_transient() || matches!(error, ClientError::Connect { .. })) =>
            {
                Report::unreachable(&error)
            }
            result => result?,
        };
        if args.wait && report.healthy {
            report.check_listeners(client).await;
        }
        if args.watch && last.as_ref() != Some(&report) {
            if out.format() == Format::Json {
                out.json_line(&report)?;
            } else {
                show(out, &report)?;
                out.blank_line()?;
            }
            out.flush()?;
        }
        let is_healthy = last.insert(report).healthy;
        if !repeats || (args.wait && (is_healthy || Instant::now() >= deadline)) {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn show(out: &mut Output, report: &Report) -> Result<(), Failure> {
    if out.format() == Format::Json {
        return Ok(out.json(report)?);
    }

    let is_table = out.format() == Format::Table;
    let partitions = |names: &[String]| match names.split_at_checked(LISTED_MAX) {
        Some((first, rest @ [_, ..])) if is_table => {
            format!("{} and {} more", list(first), rest.len())
        }
        _ => list(names),
    };

    let mut facts = vec![(
        "healthy",
        if report.healthy { "yes" } else { "no" }.to_owned(),
    )];
    facts.extend(
        report
            .reasons
            .iter()
            .map(|reason| ("reason", reason.clone())),
    );
    facts.extend([
        ("controller", list(report.controller.as_slice())),
        ("quorum voters", list(&report.quorum_voters)),
        ("brokers up", list(&Vec::from_iter(&report.brokers_up))),
        ("nodes down", list(&Vec::from_iter(&report.nodes_down))),
        (
            "leaderless partitions",
            partitions(&report.leaderless_partitions),
        ),
        (
            "under-replicated partitions",
            partitions(&report.under_replicated_partitions),
        ),
        (
            "under-min-ISR partitions",
            partitions(&report.under_min_isr_partitions),
        ),
    ]);
    if !report.reassigning_partitions.is_empty() {
        facts.push((
            "reassigning partitions",
            partitions(&report.reassigning_partitions),
        ));
    }
    facts.extend(
        report
            .not_checked
            .iter()
            .map(|reason| ("not checked", reason.clone())),
    );
    Ok(out.key_values(&facts)?)
}
