//! `pools`, `list` and `describe`. None shows a script, which may hold credentials.

use comfy_table::{Table, presets};
use flow_runtime::job::JobStatus;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, program, status_topic};
use flow_state::{Result, clock};
use indicatif::HumanBytes;
use serde_json::{Value, json};
use thalweg_client::Pool;

use super::arguments::OutputFormat;
use super::{deploy, print};
use crate::fleet::history::{Event, History};
use crate::fleet::registry::{Deployment, Registry, Report, StandbyReport, history_key};
use crate::fleet::view::{JobView, PENDING, STOPPED};

/// The brokers list only the topics that the user may describe.
pub(super) async fn pools(registry: &Registry, output: OutputFormat) -> Result<()> {
    let topics = registry.client.all_topics().await?;
    let pools = Pool::among(topics.iter().map(|it| &*it.name));
    let names = pools.iter().map(Pool::to_string);
    match output {
        OutputFormat::Json => print(format_args!(
            "{:#}",
            Value::from_iter(names.map(|name| json!({"name": name})))
        )),
        OutputFormat::Table => print(table(&["POOL"], names.map(|name| vec![name]))),
    }
}

pub(super) async fn list(
    registry: &Registry,
    cluster: &ClusterConfig,
    output: OutputFormat,
) -> Result<()> {
    let (jobs, reports) = (
        registry.jobs_if_allowed().await?,
        registry.read(status_topic()).await?,
    );
    let mut views = JobView::all(jobs.as_ref(), &reports);
    for view in &mut views {
        view.check_paused(jobs.as_ref(), &registry.client, cluster)
            .await;
    }
    match output {
        OutputFormat::Json => print(format_args!(
            "{:#}",
            Value::from_iter(views.iter().map(JobView::json))
        )),
        OutputFormat::Table => {
            print_jobs(&views)?;
            for view in &views {
                for warning in view.warnings() {
                    tracing::warn!("job '{}': {warning}", view.name);
                }
            }
            Ok(())
        }
    }
}

pub(super) async fn describe(
    registry: &Registry,
    cluster: &ClusterConfig,
    name: &str,
    output: OutputFormat,
) -> Result<()> {
    let jobs = registry.jobs_if_allowed().await?;
    let reports = registry.read(status_topic()).await?;
    let view = JobView::find(name, jobs.as_ref(), &reports)?;
    let mut view = view.ok_or_else(|| deploy::not_deployed(name))?;
    view.check_paused(jobs.as_ref(), &registry.client, cluster)
        .await;
    let deployment: Option<Deployment> = jobs.map_or(Ok(None), |it| it.get(name))?;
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
    for warning in view.warnings() {
        print(format_args!("\nWarning: {warning}"))?;
    }
    if let Some(report) = view.report {
        if let Some(upgrade) = &report.upgrade {
            print(format_args!("\nUpgrade: {upgrade}"))?;
        }
        if let Some(cause) = &report.caveats.incomplete {
            print(format_args!("\nIncomplete: {cause}"))?;
        }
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
    if status.dropped_before > 0 {
        let count = status.dropped_before;
        print(format_args!("Rows left out in earlier runs: {count}\n"))?;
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
        if let Some(Report {
            worker,
            status,
            upgrade,
            ..
        }) = &view.report
        {
            if let Some(upgrade) = upgrade {
                cells[1] += if upgrade.error.is_some() {
                    ", upgrade failed"
                } else {
                    ", upgrading"
                };
            }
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
    if views.iter().any(|view| view.state == STOPPED) {
        tracing::info!(
            "stopped jobs are paused or wait for a worker; only topic '{}' tells which",
            jobs_topic()
        );
    }
    if views.iter().any(|view| view.state == PENDING) {
        tracing::info!(
            "pending jobs wait for a worker; `{} worker` starts one",
            program()
        );
    }
    Ok(())
}

pub(super) fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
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
