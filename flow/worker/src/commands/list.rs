//! `list` and `describe`. Neither shows the script, which may hold credentials.

use std::collections::BTreeSet;

use comfy_table::{Table, presets};
use flow_runtime::job::{JobStatus, Phase};
use flow_runtime::state::compacted::CompactedMap;
use flow_state::names::JOBS_TOPIC;
use flow_state::{Result, clock};
use indicatif::HumanBytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::arguments::OutputFormat;
use super::{deploy, print};
use crate::fleet::assignor::Role;
use crate::fleet::history::{Event, History};
use crate::fleet::registry::{
    Deployment, FOREGROUND_SUFFIX, Registry, Report, STATUS_TOPIC, StandbyReport, foreground_key,
    history_key, standby_key,
};

/// Deployed, and not running on any worker.
const PENDING: &str = "pending";

/// A job as `list` and `describe` show it.
#[derive(Serialize)]
struct JobView {
    name: String,
    state: String,
    is_deployed: bool,
    /// Whether `run` runs it.
    is_foreground: bool,
    lag: Option<u64>,
    standbys: Vec<StandbyReport>,
    #[serde(flatten)]
    report: Option<Report>,
}

impl JobView {
    /// None for a job that is neither deployed nor running.
    fn new(name: &str, deployment: Option<&Deployment>, reports: &CompactedMap) -> Option<Self> {
        let read = |key: &str| reports.get::<Report>(key).unwrap_or_default();
        let foreground = read(&foreground_key(name)).filter(Report::is_active);
        let is_foreground = foreground.is_some();
        let (report, is_paused) = match foreground {
            Some(report) => (Some(report), false),
            None => {
                let deployment = deployment?;
                let is_current = |report: &Report| {
                    let has_ended = matches!(report.status.phase, Phase::Finished | Phase::Failed);
                    report.revision == deployment.revision && (has_ended || report.is_active())
                };
                (read(name).filter(is_current), deployment.is_paused)
            }
        };
        let state = match &report {
            _ if is_paused => "paused".to_owned(),
            Some(report) => report.status.phase.to_string(),
            None => PENDING.to_owned(),
        };
        let standbys = Role::ALL
            .into_iter()
            .filter_map(|role| {
                reports
                    .get::<StandbyReport>(&standby_key(name, role))
                    .ok()?
            })
            .filter(|standby| deployment.is_some_and(|it| standby.follows(it)));
        Some(Self {
            name: name.to_owned(),
            state,
            is_deployed: deployment.is_some(),
            is_foreground,
            lag: report.as_ref().and_then(|report| report.status.known_lag()),
            standbys: standbys.collect(),
            report,
        })
    }

    fn json(&self) -> Value {
        let mut json = json!(self);
        if let Some(Report { status, .. }) = &self.report {
            for (index, source) in status.sources.iter().enumerate() {
                json["sources"][index]["lag"] = status.lag_of(source).into();
            }
        }
        json
    }
}

pub(super) async fn list(registry: &Registry, output: OutputFormat) -> Result<()> {
    let (jobs, reports) = (
        registry.read(JOBS_TOPIC).await?,
        registry.read(STATUS_TOPIC).await?,
    );
    let names: BTreeSet<&str> = reports
        .keys()
        .filter_map(|key| key.strip_suffix(FOREGROUND_SUFFIX))
        .chain(jobs.keys().map(String::as_str))
        .collect();
    let mut views = Vec::new();
    for name in names {
        match jobs.get::<Deployment>(name) {
            Ok(deployment) => views.extend(JobView::new(name, deployment.as_ref(), &reports)),
            Err(error) => tracing::warn!("topic '{JOBS_TOPIC}': {error}"),
        }
    }
    match output {
        OutputFormat::Json => print(format_args!(
            "{:#}",
            Value::from_iter(views.iter().map(JobView::json))
        )),
        OutputFormat::Table => print_jobs(&views),
    }
}

pub(super) async fn describe(registry: &Registry, name: &str, output: OutputFormat) -> Result<()> {
    let deployment: Option<Deployment> = registry.read(JOBS_TOPIC).await?.get(name)?;
    let reports = registry.read(STATUS_TOPIC).await?;
    let view = JobView::new(name, deployment.as_ref(), &reports);
    let view = view.ok_or_else(|| deploy::not_deployed(name))?;
    let seen: Option<History> = reports.get(&history_key(name)).unwrap_or_default();
    let lists = [deployment.map(|it| it.changes), seen]
        .into_iter()
        .flatten();
    let mut history = Vec::from_iter(lists.flat_map(|list| list.0));
    history.sort_by_key(|event| event.at_ms);
    history.reverse();
    if output == OutputFormat::Json {
        let mut json = view.json();
        json["history"] = json!(history);
        return print(format_args!("{json:#}"));
    }
    print_jobs(std::slice::from_ref(&view))?;
    if let Some(report) = view.report {
        print_status(report.status)?;
    }
    print_standbys(view.standbys)?;
    print_history(history)
}

fn print_standbys(standbys: Vec<StandbyReport>) -> Result<()> {
    if standbys.is_empty() {
        return Ok(());
    }
    let rows = standbys.into_iter().map(|standby| {
        vec![
            standby.worker,
            standby.role.name().to_owned(),
            lag_text(standby.status.lag),
            HumanBytes(standby.status.state_bytes).to_string(),
            standby.status.error.unwrap_or_default(),
        ]
    });
    print("\n".to_owned() + &table(&["COPY ON", "ROLE", "LAG", "STATE SIZE", "ERROR"], rows))
}

fn print_history(events: Vec<Event>) -> Result<()> {
    if events.is_empty() {
        return Ok(());
    }
    let rows = events.into_iter().map(|event| {
        let times = event.repeats.map(|it| format!(" {} times", it.count + 1));
        let error = event.error.unwrap_or_default();
        vec![
            clock::format_ms(event.at_ms),
            event.event + &times.unwrap_or_default(),
            event.by.unwrap_or_default(),
            error.lines().next().unwrap_or_default().to_owned(),
        ]
    });
    print("\n".to_owned() + &table(&["TIME", "EVENT", "BY", "ERROR"], rows))
}

fn lag_text(lag: Option<u64>) -> String {
    lag.map_or("unknown".to_owned(), |lag| lag.to_string())
}

fn print_status(status: JobStatus) -> Result<()> {
    if let Some(error) = &status.error {
        print(format_args!("\nError: {error}"))?;
    }
    print(format_args!(
        "\n{} commits, the last in {:.1} ms; back-pressure {:.0}%; {} restarts\n",
        status.commits,
        status.commit_seconds * 1e3,
        status.back_pressure * 1e2,
        status.restarts
    ))?;
    if status.is_replaying {
        print("Replaying the input of a Flink job, with its sinks muted\n")?;
    }
    for (count, what) in status.dropped() {
        print(format_args!("Rows {what}: {count}\n"))?;
    }
    let sources = status.sources.iter().map(|source| {
        vec![
            source.table.clone(),
            lag_text(status.lag_of(source)),
            source.dead_letters.to_string(),
            source.slowest_partition.clone().unwrap_or_default(),
        ]
    });
    print(
        table(
            &["SOURCE", "LAG", "DEAD LETTERS", "WATERMARK WAITS FOR"],
            sources,
        ) + "\n",
    )?;
    if !status.tables.is_empty() {
        let tables = status.tables.into_iter().map(|it| {
            let time = it.committed_at_ms.map(clock::format_ms).unwrap_or_default();
            vec![
                it.name,
                lag_text(it.lag),
                time,
                it.snapshot_id.unwrap_or_default(),
                it.error.unwrap_or_default(),
            ]
        });
        print(
            table(
                &["TABLE", "LAG", "LAST COMMIT", "SNAPSHOT", "ERROR"],
                tables,
            ) + "\n",
        )?;
    }
    let operators = status.operators.into_iter().map(|operator| {
        let watermark = operator.watermark.map(clock::format_ms).unwrap_or_default();
        vec![
            operator.name,
            operator.rows_in.to_string(),
            operator.rows_out.to_string(),
            operator.late_rows.to_string(),
            format!("{:.0}%", operator.busy * 1e2),
            format!("{:.0}%", operator.back_pressure * 1e2),
            HumanBytes(operator.state_bytes).to_string(),
            HumanBytes(operator.cache_bytes).to_string(),
            watermark,
        ]
    });
    print(table(
        &[
            "OPERATOR",
            "ROWS IN",
            "ROWS OUT",
            "LATE",
            "BUSY",
            "BACK-PRESSURE",
            "STATE SIZE",
            "CACHED STATE",
            "WATERMARK",
        ],
        operators,
    ))
}

fn print_jobs(views: &[JobView]) -> Result<()> {
    let row = |view: &JobView| {
        let mut cells = vec![view.name.clone(), view.state.clone()];
        if let Some(Report { worker, status, .. }) = &view.report {
            cells.extend([
                if view.is_foreground {
                    format!("{worker} (run)")
                } else {
                    worker.clone()
                },
                format!("{:.0}", status.rows_per_second),
                lag_text(view.lag),
                HumanBytes(status.state_bytes).to_string(),
            ]);
        }
        cells
    };
    print(table(
        &["JOB", "STATE", "WORKER", "ROWS/S", "LAG", "STATE SIZE"],
        views.iter().map(row),
    ))?;
    if views.iter().any(|view| view.state == PENDING) {
        tracing::info!("pending jobs wait for a worker; `thalweg-flow worker` starts one");
    }
    Ok(())
}

fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_header(header)
        .add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}
