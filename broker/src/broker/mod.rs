//! Start and shutdown of the broker.

mod listeners;
mod service_manager;
mod services;
mod storage;

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::rc::Rc;

use thalweg_cli::StartOptions;
use thalweg_log::disk::RealDisk;
use thalweg_platform::{platform, raise_open_files_limit};
use thalweg_replica::Shard;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::LocalSet;

use self::services::Services;
use crate::clock::Clock;
use crate::cluster::boot::boot;
use crate::cluster::initial_topics::create_initial_topics;
use crate::cluster::initial_users;
use crate::cluster::principals::authorize_peers;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::fluvio;
use crate::http;
use crate::import::protections;
use crate::lifecycle::Phase;
use crate::limits::COLD_READERS_MAX;
use crate::scheduler::turns::take_turns;
use crate::storage::data_dir::{DataDir, refuse_foreign};
use crate::storage::privileges::drop_privileges;
use crate::task::spawn_urgent;

/// Runs a node until it receives a stop signal or its storage fails.
pub(crate) fn start(options: &StartOptions) -> ExitCode {
    let clock = Clock::start();
    crate::logging::start();
    disable_implicit_huge_pages();
    if let Err(error) = raise_open_files_limit() {
        tracing::debug!(%error, "cannot raise the limit of open files");
    }
    match run(options, clock) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_line(&mut io::stderr(), &format!("thalweg: {}", describe(&error)));
            service_manager::exit_code(&error)
        }
    }
}

/// The error with its causes. Many errors quote their cause, which is then not repeated.
fn describe(error: &anyhow::Error) -> String {
    let mut messages = Vec::from_iter(error.chain().map(ToString::to_string));
    messages.dedup_by(|cause, outer| outer.ends_with(cause.as_str()));
    messages.join(": ")
}

/// If transparent huge pages are always on, a 64 KiB buffer is resident as 2 MiB, but memory use
/// must stay proportional to what clients send (docs/internals/pitfalls.md). The `madvise` policy
/// is left alone, because the buffers for direct writes opt in to huge pages.
fn disable_implicit_huge_pages() {
    if let Err(error) = platform().disable_implicit_huge_pages() {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
}

/// The environment variables. Those that are not UTF-8 cannot be settings and are skipped.
fn env_vars() -> impl Iterator<Item = (String, String)> {
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(text)
}

fn run(options: &StartOptions, clock: Clock) -> anyhow::Result<()> {
    let mut config = BrokerConfig::load(options, env_vars())?;
    if let Some(options) = protections::check(&config, options)? {
        config = BrokerConfig::load(&options, env_vars())?;
    }
    crate::tiered::check_settings_supported(config.static_configs())?;

    for folder in config
        .unused_data_dirs()
        .iter()
        .chain(config.extra_data_dirs())
    {
        refuse_foreign(folder)?;
    }
    refuse_foreign(config.data())?;
    config.unsupported_classes().check()?;

    if let Err(error) = drop_privileges(config.data()) {
        tracing::warn!("cannot drop privileges, continuing as root: {error}");
    }
    for notice in &config.report().notices {
        tracing::warn!("{notice}");
    }

    let memory = config.memory();
    crate::allocator::adapt_to(memory);
    crate::allocator::purge_in_background();
    if memory.largest_request() < config.socket_request_max_bytes() {
        tracing::info!(
            "with {} MiB of memory, requests are limited to {} bytes; see thalweg.memory.bytes",
            memory.bytes() >> 20,
            memory.largest_request()
        );
    }

    crate::recover::resume(config.data())?;
    let (data, _extra_dirs, mut shard) = storage::open(&config, &clock)?;
    for damaged in shard.damaged() {
        tracing::error!("{}; this replica is offline", damaged.cause);
    }
    thalweg_cluster::snapshot::check_start(&mut shard)?;
    crate::tiered::check_data_supported(&mut shard, config.node_id())?;
    shard.limit_tail(config.memory().tail_cache());
    shard.allow_write_behind(config.memory().write_behind());
    if !config.extra_data_dirs().is_empty() {
        shard.create_directories_at_once();
    }

    let runtime = crate::runtime::build("blocking", COLD_READERS_MAX)?;
    LocalSet::new().block_on(&runtime, serve(config, data, shard, clock))
}

async fn serve(
    config: BrokerConfig,
    data: DataDir,
    shard: Shard<RealDisk>,
    clock: Clock,
) -> anyhow::Result<()> {
    spawn_urgent(take_turns());
    let mut stop = StopSignals::install()?;
    service_manager::ignore_hangups()?;
    let env = Environment {
        clock,
        config: Rc::new(config),
        metrics: Rc::default(),
        lifecycle: Rc::default(),
        saturation: Rc::default(),
    };
    let services = Services::new(env, &data, shard)?;
    let Environment {
        config, lifecycle, ..
    } = &services.env;

    initial_users::offer_to_peers(&services.cluster, &data.path)?;
    authorize_peers(&services.cluster, &data.path)?;
    if let Some(listener) = config.peer_listener() {
        listeners::listen_for_peers(&services, listener)?;
    }

    // Probes are also served during start and shutdown.
    let mut http = http::start(services.exporter())?;
    let mut accepting = None;
    let explain_wait = async {
        services.cluster.begin_waiting().await;
        match listeners::listen_for_clients(&services) {
            Ok(tasks) => accepting = Some(tasks),
            Err(error) => return error,
        }
        service_manager::report_ready("waiting for other nodes");
        services.cluster.keep_waiting().await
    };
    tokio::select! {
        booted = boot(&services.cluster, &data) => booted?,
        error = explain_wait => return Err(error),
        reason = lifecycle.failed() => anyhow::bail!("{reason}"),
        () = stop.wait() => return Ok(()),
    }

    services.cluster.await_witnesses().await;
    create_initial_topics(&services.cluster).await?;
    let data = Rc::new(data);
    services.start(&data);
    let mut accepting = match accepting {
        Some(tasks) => tasks,
        None => listeners::listen_for_clients(&services)?,
    };

    let mut profile = None;
    if let Some(fluvio_config) = config.fluvio() {
        let fluvio_listeners = fluvio::open(&services.fluvio(), fluvio_config)?;
        accepting.extend(fluvio_listeners.tasks);
        profile = Some(fluvio_listeners.admin);
    }

    lifecycle.set_phase(Phase::Serving);
    services.cluster.announce_serving().await;
    http.serve().await;
    announce(&services, &data, &http, profile);
    service_manager::report_ready("serving");
    // This future is polled whenever any task wakes. Polling the signals that often would take 4 %
    // of a small request's instructions, so a task waits for them.
    let watched = Rc::clone(lifecycle);
    let end = spawn_urgent(async move {
        tokio::select! {
            () = stop.wait() => None,
            reason = watched.failed() => Some(reason),
        }
    });
    let failure = end.await?;

    lifecycle.set_phase(Phase::Stopping);
    for task in accepting {
        task.abort();
    }
    let failure = match failure {
        Some(reason) => Some(reason),
        None => {
            tracing::info!("stopping: transferring leadership and writing a checkpoint");
            // If the disk fails, the shutdown never completes.
            tokio::select! {
                () = services.shut_down() => None,
                reason = lifecycle.failed() => Some(reason),
            }
        }
    };

    if let Some(reason) = failure {
        anyhow::bail!("{reason}");
    }
    tracing::info!("stopped");
    Ok(())
}

/// Prints the node's addresses for the operator, and readiness lines for scripts. Health checks,
/// test containers and clients' own test suites wait for one of Kafka's log lines.
fn announce(services: &Services, data: &DataDir, http: &http::Http, fluvio: Option<SocketAddr>) {
    let image = services.cluster.image();
    let id = services.cluster.node_id();
    tracing::info!(
        "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING."
    );
    tracing::info!("[KafkaRaftServer nodeId={id}] Kafka Server started");
    for line in services.env.config.readiness_lines() {
        tracing::info!("{line}");
    }

    let mut text = format!(
        "thalweg {}, node {}, cluster {}\n  data  {}\n",
        env!("CARGO_PKG_VERSION"),
        services.cluster.node_id(),
        image.cluster_id().unwrap_or("-"),
        data.path.display(),
    );
    for listener in services.env.config.listeners() {
        text.push_str(&format!(
            "  kafka {}:{} ({})\n",
            listener.advertised_host, listener.advertised_port, listener.bound.name
        ));
    }
    if let Some((host, port)) = services.env.config.peer_address()
        && services.env.config.listeners().is_empty()
    {
        text.push_str(&format!("  controller {host}:{port}\n"));
    }
    for url in &http.urls {
        text.push_str(&format!("  console {url}/ui\n"));
    }
    if let Some(advice) = http.console_advice {
        text.push_str(&format!("          without a user: {advice}\n"));
    }
    if let Some(address) = http.metrics {
        text.push_str(&format!("  metrics http://{address}/metrics\n"));
    }
    if let Some(address) = fluvio {
        text.push_str(&match services.env.config.fluvio_certificates() {
            Some(_) => format!("  fluvio {address} (SSL)\n"),
            None => format!("  fluvio {address}: fluvio profile add thalweg {address}\n"),
        });
    }

    text.push_str(&format!("  {} topics\n", image.topics().len()));
    let ready = services.env.clock.tick().0 / 1000;
    text.push_str(&format!(
        "[KafkaServer id={}] started, ready in {ready} ms",
        services.cluster.node_id()
    ));
    print_line(&mut io::stdout(), &text);
}

fn print_line(out: &mut impl Write, text: &str) {
    // A closed pipe must not keep the node from running or exiting.
    let _ignored = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// The signals that request a clean shutdown. The handlers are installed before the node reports
/// readiness, because a script may send a signal right after that.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    fn install() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
