//! `thalweg dev`: a broker with its console and schema registry, and a stream worker.

use std::cell::RefCell;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use thalweg_wire::messages::LeaveGroupRequest;
use thalweg_wire::messages::leave_group_request::MemberIdentity;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::child::{self, BROKER_READY, Child, POLL_INTERVAL};
use super::demo::{self, Orders};
use super::ports::{Ports, Reservation};
use crate::client::sql::Tunnel;
use crate::client::{Address, Client, ClientError, DEFAULT_PORT, Security, groups};
use crate::commands::interrupt::Interrupt;
use crate::connect::BOOTSTRAP_VARIABLE;
use crate::failure::Failure;
use crate::flow;
use crate::output::Output;
use crate::registry::{DEFAULT_HTTP_PORT, REGISTRY_VARIABLE};
use crate::session::{self, block_on};

/// The text that a worker logs once it accepts jobs.
const WORKER_READY: &str = "worker 'dev' is ready";

const WORKER_GROUP: &str = "thalweg-flow.workers";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `thalweg dev`.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "A port may be a range such as 9092-9099, of which the first free one is used."
)]
pub(crate) struct DevArgs {
    /// Also produce sample records to the topic `orders`, and run the job `totals` on them
    #[arg(long)]
    demo: bool,
    /// Directory for data and logs; a later start continues from it
    #[arg(long, value_name = "DIR", default_value = "thalweg-dev")]
    data: PathBuf,
    /// Port for Kafka clients
    #[arg(long, default_value = "9092")]
    port: Ports,
    /// Port of the console, the schema registry and the HTTP API
    #[arg(long, value_name = "PORT", default_value = "9644")]
    http_port: Ports,
    /// Port for queries with PostgreSQL clients
    #[arg(long, value_name = "PORT", default_value = "9650")]
    postgres_port: Ports,
    /// Listen on all network interfaces, as a container must. Anyone who reaches the ports has all
    /// rights
    #[arg(long, overrides_with = "all_interfaces")]
    all_interfaces: bool,
    /// The worker's program [default: thalweg-flow beside this program, else on the PATH]
    #[arg(long, value_name = "FILE")]
    worker: Option<PathBuf>,
    /// For scripts/demo.sh: once the broker serves, run `FILE thalweg-flow` to build the worker. If
    /// that fails, the broker runs alone
    #[arg(long, value_name = "FILE", requires = "worker", hide = true)]
    build_worker: Option<PathBuf>,
}

/// The validated paths and ports.
struct Layout {
    worker_program: PathBuf,
    directory: PathBuf,
    bootstrap: Address,
    http_port: u16,
    postgres_port: u16,
    is_exposed: bool,
}

/// The state of the worker when the addresses are printed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Building,
    BuildFailed,
    Complete,
}

/// Runs the broker and the worker until Ctrl-C or SIGTERM, or until one of them exits.
pub(crate) fn run(args: &DevArgs) -> ExitCode {
    session::local(|out| block_on(dev(args, out)))
}

async fn dev(args: &DevArgs, out: &mut Output) -> Result<(), Failure> {
    let mut layout = Layout::new(args)?;
    let mut interrupt = Interrupt::listen()?;

    let mut children = Vec::new();
    let outcome = tokio::select! {
        // Ctrl-C also ends the worker's build, which must not be reported as a failure.
        biased;
        () = interrupt.wait() => Ok(()),
        Err(failure) = Box::pin(serve(&mut layout, args, out, &mut children)) => Err(failure),
    };
    if outcome.is_ok() {
        out.notice("Stopping; a second Ctrl-C stops at once.");
    }

    let stop = async {
        // The worker goes first, because its jobs commit once more.
        while let Some(child) = children.pop() {
            Child::stop_all(vec![child]).await;
        }
    };
    tokio::select! {
        () = stop => {}
        () = interrupt.wait() => {}
    }
    outcome
}

async fn serve(
    layout: &mut Layout,
    args: &DevArgs,
    out: &mut Output,
    children: &mut Vec<Child>,
) -> Result<Infallible, Failure> {
    children.push(layout.start_broker()?);
    until_last_prints(children, BROKER_READY).await?;
    let bootstrap = vec![layout.bootstrap.clone()];
    let client = Arc::new(Client::new(bootstrap, REQUEST_TIMEOUT, Security::default()));
    remove_earlier_workers(&client).await?;
    let mut orders = None;
    if args.demo {
        orders = Some(Orders::open(&client, &layout.http_url()).await?);
    }
    if layout.is_exposed {
        out.notice(
            "warning: nothing asks for credentials, so publish the ports on 127.0.0.1 only, and do not \
             use the host's network: whoever reaches them can read all data and run code",
        );
    }

    let out = RefCell::new(out);
    let produce = async {
        if let Some(orders) = orders {
            let Err(failure) = orders.produce().await;
            out.borrow_mut().failure(
                &failure.partly_done("the sample data has stopped; the rest keeps running"),
            );
        }
        std::future::pending().await
    };
    tokio::select! {
        exit = Box::pin(add_worker(layout, args, client, &out, children)) => exit,
        never = produce => Ok(never),
    }
}

/// Adds the worker and the demo's job to the running broker, and then waits until a child exits.
async fn add_worker(
    layout: &mut Layout,
    args: &DevArgs,
    client: Arc<Client>,
    out: &RefCell<&mut Output>,
    children: &mut Vec<Child>,
) -> Result<Infallible, Failure> {
    let announce = |layout: &Layout, stage: Stage| -> Result<(), Failure> {
        let mut out = out.borrow_mut();
        out.bytes(layout.summary(stage, args.demo).as_bytes())?;
        out.flush()?;
        Ok(())
    };
    if let Some(builder) = &args.build_worker {
        announce(layout, Stage::Building)?;
        if !build_worker(builder, children).await?.success() {
            announce(layout, Stage::BuildFailed)?;
            return Err(first_exit(children).await);
        }
        // Another program may have taken the port during the build.
        layout.postgres_port =
            Reservation::default().take(&args.postgres_port, "--postgres-port")?;
    }

    let mut background = JoinSet::new();
    background.spawn_local(prepare_console_queries(client));
    children.push(layout.start_worker()?);
    until_last_prints(children, WORKER_READY).await?;
    if args.demo {
        demo::deploy(&layout.worker_program, &layout.bootstrap, &layout.directory).await?;
    }
    announce(layout, Stage::Complete)?;
    Err(first_exit(children).await)
}

/// Runs the builder, which reports its own errors. It is one of `children` meanwhile, so that it is
/// stopped with them.
async fn build_worker(builder: &Path, children: &mut Vec<Child>) -> Result<ExitStatus, Failure> {
    children.push(Child::start_in_foreground(
        "the build",
        builder,
        "thalweg-flow",
    )?);
    let (build, servers) = children.split_last_mut().expect("the build was just added");
    let status = tokio::select! {
        exit = first_exit(servers) => return Err(exit),
        status = build.wait() => status,
    };
    children.pop();
    Ok(status)
}

async fn until_last_prints(children: &mut [Child], text: &str) -> Result<(), Failure> {
    while !children
        .last()
        .is_some_and(|child| child.output().contains(text))
    {
        if let Some(exit) = children.iter_mut().find_map(Child::exit) {
            return Err(exit);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn first_exit(children: &mut [Child]) -> Failure {
    loop {
        if let Some(exit) = children.iter_mut().find_map(Child::exit) {
            return exit;
        }
        sleep(POLL_INTERVAL * 10).await;
    }
}

/// Connects once to create the topic for console queries, which a worker checks for only once a
/// second. If this fails, the first query does the same and reports the cause.
async fn prepare_console_queries(client: Arc<Client>) {
    if let Ok(tunnel) = Tunnel::connect(client, &crate::client::Pool::default()).await {
        tunnel.close().await;
    }
}

/// A worker that was killed is still in its group, and no job would start before its session
/// expires. A live worker that is removed here joins again.
async fn remove_earlier_workers(client: &Client) -> Result<(), ClientError> {
    let group = groups::state::describe(client, WORKER_GROUP).await?;
    for member in &group.members {
        let request = LeaveGroupRequest {
            group_id: WORKER_GROUP.into(),
            member_id: member.member_id.as_str().into(),
            members: vec![MemberIdentity {
                member_id: member.member_id.as_str().into(),
                ..MemberIdentity::default()
            }],
        };
        // Ignore the error code: at worst, the session expires normally.
        let coordinator = client.broker(group.coordinator).await?;
        coordinator.send(&request).await?;
    }
    Ok(())
}

fn worker_program(args: &DevArgs) -> Result<PathBuf, Failure> {
    match &args.worker {
        None => flow::find(),
        // A bare file name would be looked up on the PATH.
        Some(path) if path.is_file() || args.build_worker.is_some() => {
            Ok(Path::new(".").join(path))
        }
        Some(path) => Err(Failure::new(format!("{} is not a file", path.display()))
            .fix("give --worker the path of thalweg-flow")),
    }
}

impl Layout {
    fn new(args: &DevArgs) -> Result<Self, Failure> {
        let worker_program = worker_program(args)?;
        let mut reservation = Reservation::default();
        let bootstrap = Address {
            host: "127.0.0.1".to_owned(),
            port: reservation.take(&args.port, "--port")?,
        };
        Ok(Self {
            worker_program,
            bootstrap,
            http_port: reservation.take(&args.http_port, "--http-port")?,
            postgres_port: reservation.take(&args.postgres_port, "--postgres-port")?,
            is_exposed: args.all_interfaces,
            directory: child::create_directory(&args.data)?,
        })
    }

    fn http_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.http_port)
    }

    fn bound_host(&self) -> &'static str {
        if self.is_exposed {
            "0.0.0.0"
        } else {
            "127.0.0.1"
        }
    }

    fn start_broker(&self) -> Result<Child, Failure> {
        let (host, port) = (self.bound_host(), self.bootstrap.port);
        let mut settings = vec![
            format!("listeners=PLAINTEXT://{host}:{port}"),
            format!("thalweg.metrics.listener={host}:{}", self.http_port),
            // By default, the first member of every group waits three seconds for others.
            "group.initial.rebalance.delay.ms=0".to_owned(),
            "group.streams.initial.rebalance.delay.ms=0".to_owned(),
            // Retention and compaction free only closed segments.
            "log.segment.bytes=67108864".to_owned(),
        ];
        if self.is_exposed {
            settings.push(format!("advertised.listeners=PLAINTEXT://auto:{port}"));
            settings.push("thalweg.http.anonymous=if-open".to_owned());
        }

        let data = self.directory.join("broker");
        let mut arguments: Vec<&dyn AsRef<OsStr>> = vec![&"start", &"--data", &data];
        for setting in &settings {
            arguments.push(&"--override");
            arguments.push(setting);
        }
        let log = self.directory.join("broker.log");
        Child::start(
            "the broker",
            &child::own_program()?,
            &arguments,
            Stdio::null(),
            log,
        )
    }

    fn start_worker(&self) -> Result<Child, Failure> {
        let bootstrap = format!("--bootstrap={}", self.bootstrap);
        let postgres = format!("--postgres={}:{}", self.bound_host(), self.postgres_port);
        let state = self.directory.join("worker");
        let mut arguments: Vec<&dyn AsRef<OsStr>> = vec![
            &"worker",
            &"--id=dev",
            &bootstrap,
            &postgres,
            &"--console=on",
            &"--allow-directory=.",
            &"--state-dir",
            &state,
        ];
        if self.is_exposed {
            arguments.push(&"--query-unprotected");
        }
        let log = self.directory.join("worker.log");
        Child::start(
            "the worker",
            &self.worker_program,
            &arguments,
            Stdio::null(),
            log,
        )
    }

    fn summary(&self, stage: Stage, is_demo: bool) -> String {
        let (url, bootstrap) = (self.http_url(), &self.bootstrap);
        let psql = format!("psql -h 127.0.0.1 -p {}", self.postgres_port);
        let mut rows = vec![
            ("Console", format!("{url}/ui")),
            ("Bootstrap", bootstrap.to_string()),
            ("Schema registry", url.clone()),
        ];
        if stage == Stage::Complete {
            rows.push(("Queries", psql.clone()));
        }
        rows.push(("Data and logs", self.directory.display().to_string()));
        if bootstrap.port != DEFAULT_PORT || self.http_port != DEFAULT_HTTP_PORT {
            let export =
                format!("export {BOOTSTRAP_VARIABLE}={bootstrap} {REGISTRY_VARIABLE}={url}");
            rows.push(("Other terminals", export));
        }
        if is_demo && stage == Stage::Complete {
            let job = demo::JOB;
            rows.push(("Live result", format!("{url}/ui/#/jobs/{job}/tables")));
            rows.push(("Its updates", format!("{url}/ui/#/topics/{job}?live=true")));
            rows.push(("Its result", format!("{psql} -c 'SELECT * FROM {job}'")));
        } else if is_demo {
            let kcat = format!(r"kcat -C -b {bootstrap} -t orders -c 3 -f '%k\n'");
            rows.push((
                "Sample records",
                format!("{url}/ui/#/topics/orders?live=true"),
            ));
            rows.push(("Their keys", kcat));
        }

        let headline = match stage {
            Stage::Building => "The broker is running. SQL follows when the worker is built.",
            Stage::BuildFailed => "The broker keeps running, without the worker and its SQL.",
            Stage::Complete => "Thalweg is running.",
        };
        let mut text = format!("{headline}\n\n");
        for (label, value) in rows {
            writeln!(text, "  {label:<17}{value}").expect("writing to a String cannot fail");
        }
        text + "\nCtrl-C stops everything and keeps the data.\n"
    }
}
