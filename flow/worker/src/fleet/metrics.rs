//! Job and operator metrics in Prometheus's text format, and the probe for readiness.

#![expect(clippy::disallowed_methods, reason = "the worker has no shards")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::any;
use flow_connector_api::http_server::{self, HalfClose};
use flow_runtime::job::{JobStatus, Phase};
use flow_state::{Result, clock};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use metrics::{counter, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::registry::StandbyStatus;

const CONTENT_TYPE: &str = "text/plain; version=0.0.4";
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// A process whose snapshot is older is stuck.
const READY_AGE_MAX: Duration = Duration::from_secs(10);

/// The jobs that this process runs and those that it follows, by name.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) jobs: Vec<(String, JobStatus)>,
    pub(crate) standbys: Vec<(String, StandbyStatus)>,
    /// When it was taken, if the worker was a member of its group, or the job of `run` was running.
    pub(crate) ready_at: Option<Instant>,
}

/// Serves the latest snapshot at `/metrics` and `/readyz`, if there is an address.
pub(crate) async fn serve(address: Option<SocketAddr>) -> Result<watch::Sender<Snapshot>> {
    let (sender, snapshots) = watch::channel(Snapshot::default());
    let Some(address) = address else {
        return Ok(sender);
    };

    let failed = |cause| format!("cannot serve metrics on {address}: {cause}");
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    tracing::info!("metrics at http://{bound}/metrics");

    let latest = snapshots.clone();
    let probe = move || {
        let ready_at = latest.borrow().ready_at;
        std::future::ready(match ready_at.map(|at| clock::now() - at) {
            Some(age) if age < READY_AGE_MAX => (StatusCode::OK, "ok\n"),
            Some(_) | None => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
        })
    };
    let scrape = move || {
        let text = render(&snapshots.borrow());
        std::future::ready(([(header::CONTENT_TYPE, CONTENT_TYPE)], text))
    };
    let router = Router::new()
        .route("/metrics", any(scrape))
        .route("/readyz", any(probe))
        .fallback((StatusCode::NOT_FOUND, "metrics are at /metrics\n"));
    tokio::spawn(accept(listener, router));
    Ok(sender)
}

async fn accept(listener: TcpListener, router: Router) {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => {
                let service = TowerToHyperService::new(router.clone());
                tokio::spawn(http_server::serve(
                    socket,
                    READ_TIMEOUT,
                    HalfClose::Waits,
                    move |request| service.call(request),
                ));
            }
            Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}

/// A recorder per scrape, so that a job's series end when it moves to another worker.
fn render(snapshot: &Snapshot) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        for (name, status) in &snapshot.jobs {
            record(name, status);
        }
        for (name, status) in &snapshot.standbys {
            record_standby(name, status);
        }
    });
    recorder.handle().render()
}

fn record_standby(name: &str, status: &StandbyStatus) {
    let labels = [("job_name", name.to_owned())];
    gauge!("thalweg_flow_standby_state_bytes", &labels).set(status.state_bytes as f64);
    if let Some(lag) = status.lag {
        gauge!("thalweg_flow_standby_lag", &labels).set(lag as f64);
    }
}

fn record(name: &str, status: &JobStatus) {
    // Prometheus reserves the label `job`.
    let job = ("job_name", name.to_owned());
    let labels = [job.clone()];
    gauge!("thalweg_flow_job_running", &labels).set(u8::from(status.phase == Phase::Running));
    counter!("thalweg_flow_job_restarts_total", &labels).absolute(status.restarts);
    counter!("thalweg_flow_job_rows_in_total", &labels).absolute(status.rows_in);
    counter!("thalweg_flow_job_rows_out_total", &labels).absolute(status.rows_out);
    counter!("thalweg_flow_job_commits_total", &labels).absolute(status.commits);
    gauge!("thalweg_flow_job_last_commit_seconds", &labels).set(status.commit_seconds);
    gauge!("thalweg_flow_job_back_pressure_ratio", &labels).set(status.back_pressure);
    gauge!("thalweg_flow_job_state_bytes", &labels).set(status.state_bytes as f64);
    for source in &status.sources {
        let labels = [job.clone(), ("table", source.table.clone())];
        if let Some(lag) = status.lag_of(source) {
            gauge!("thalweg_flow_source_lag", &labels).increment(lag as f64);
        }
        counter!("thalweg_flow_source_dead_letters_total", &labels).increment(source.dead_letters);
        counter!("thalweg_flow_source_skipped_total", &labels).increment(source.skipped);
    }
    for (node, operator) in status.operators.iter().enumerate() {
        let labels = [
            job.clone(),
            ("node", node.to_string()),
            ("operator", operator.name.clone()),
        ];
        counter!("thalweg_flow_operator_rows_in_total", &labels).absolute(operator.rows_in);
        counter!("thalweg_flow_operator_rows_out_total", &labels).absolute(operator.rows_out);
        counter!("thalweg_flow_operator_late_rows_total", &labels).absolute(operator.late_rows);
        counter!("thalweg_flow_operator_timeless_rows_total", &labels)
            .absolute(operator.timeless_rows);
        gauge!("thalweg_flow_operator_cached_state_bytes", &labels)
            .set(operator.cache_bytes as f64);
        gauge!("thalweg_flow_operator_state_bytes", &labels).set(operator.state_bytes as f64);
        gauge!("thalweg_flow_operator_busy_ratio", &labels).set(operator.busy);
        gauge!("thalweg_flow_operator_back_pressure_ratio", &labels).set(operator.back_pressure);
        if let Some(watermark) = operator.watermark {
            gauge!("thalweg_flow_operator_watermark_seconds", &labels)
                .set(watermark as f64 / 1000.0);
        }
    }
}
