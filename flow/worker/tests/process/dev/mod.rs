//! `thalweg dev`, which runs a broker and this worker.

mod script;

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::broker::thalweg;
use crate::harness::{FREE_QUERY_PORTS, Process, free_port, wait_until};
use crate::serving::psql;

const WORKER: &str = env!("CARGO_BIN_EXE_thalweg-flow");

/// A data directory and ports.
struct Dev {
    directory: TempDir,
    ports: [u16; 3],
}

impl Dev {
    fn new() -> Self {
        Self {
            directory: TempDir::new().unwrap(),
            ports: [free_port(), free_port(), free_port()],
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = thalweg();
        command.arg("dev").args(arguments);
        for (option, port) in ["--port", "--http-port", "--postgres-port"]
            .iter()
            .zip(self.ports)
        {
            command.arg(format!("{option}={port}"));
        }
        command
            .current_dir(&self.directory)
            .env_clear()
            .envs(FREE_QUERY_PORTS)
            .env("PATH", Path::new(WORKER).parent().unwrap())
            // These are meant for another broker.
            .env("KAFKA_PROCESS_ROLES", "controller")
            .env("THALWEG_BOOTSTRAP", "127.0.0.1:1");
        command
    }

    fn spawn(&self, arguments: &[&str]) -> Process {
        Process::spawn(self.command(arguments).args(["--worker", WORKER]))
    }

    fn start(&self, arguments: &[&str]) -> Process {
        let mut process = self.spawn(arguments);
        wait_until("it has started", || {
            assert!(process.is_running());
            process.stdout().contains("Ctrl-C")
        });
        process
    }

    fn client(&self, arguments: &str) -> String {
        let bootstrap = format!("--bootstrap=127.0.0.1:{}", self.ports[0]);
        Process::spawn(thalweg().arg(bootstrap).args(arguments.split(' '))).succeeds()
    }

    /// None while the table does not exist or is empty.
    fn number(&self, sql: &str) -> Option<i64> {
        let mut query = psql(&format!("postgresql://127.0.0.1:{}", self.ports[2]), sql);
        query.exit_code();
        query.stdout().trim().parse().ok()
    }

    /// Waits until the job's total exceeds `earlier`, and returns it.
    fn sold_above(&self, earlier: i64) -> i64 {
        let mut sold = None;
        wait_until("the total grows", || {
            sold = self.number("SELECT sum(sold) FROM totals");
            sold > Some(earlier)
        });
        sold.unwrap()
    }

    /// Without new orders, the job's total reaches that of the topic, in which each id occurs once.
    fn assert_total_of_all_orders(&self) {
        let http = self.ports[1];
        let orders = self.client(&format!(
            "consume orders --from-beginning --decode --registry http://127.0.0.1:{http}"
        ));
        let field = |name: &str| -> Vec<i64> {
            let value =
                |line| serde_json::from_str::<serde_json::Value>(line).unwrap()[name].as_i64();
            orders.lines().map(|line| value(line).unwrap()).collect()
        };
        let mut ids = field("id");
        ids.sort_unstable();
        assert!(ids.is_sorted_by(|a, b| a < b), "{ids:?}");
        let total: i64 = field("quantity").iter().sum();
        assert_eq!(self.sold_above(total - 1), total);
    }

    /// The ids of the processes that run in or below the directory, such as the broker.
    fn processes(&self) -> Vec<String> {
        let own = self.directory.path().canonicalize().unwrap();
        let all = fs::read_dir("/proc").unwrap().flatten();
        all.filter(|entry| {
            fs::read_link(entry.path().join("cwd")).is_ok_and(|cwd| cwd.starts_with(&own))
        })
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect()
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join("thalweg-dev").join(name)).unwrap()
    }
}

/// A process keeps its ports until its last thread has ended, which may be after its first one.
fn has_exited(id: &str) -> bool {
    fs::read_to_string(format!("/proc/{id}/status")).map_or(true, |status| {
        status.contains("State:\tZ") && status.contains("Threads:\t1\n")
    })
}

#[test]
fn the_demo_continues_after_a_stop_and_a_kill_and_leaves_no_process() {
    let dev = Dev::new();
    let [kafka, http, postgres] = dev.ports;
    let first = dev.start(&["--demo"]);
    for text in [
        format!(" 127.0.0.1:{kafka}\n"),
        format!(" http://127.0.0.1:{http}/ui\n"),
        format!(" psql -h 127.0.0.1 -p {postgres}\n"),
    ] {
        assert!(first.stdout().contains(&text), "{}", first.stdout());
    }
    let sold = dev.sold_above(dev.sold_above(0));
    assert_eq!(dev.processes().len(), 3);
    let topics = dev.client("topic list");
    let names = topics.lines().map(|line| line.split('\t').next().unwrap());
    assert_eq!(names.collect::<Vec<_>>(), ["orders", "totals"]);
    assert!(dev.client("topic list --internal").contains("_schemas"));
    assert!(dev.client("topic list _flow").contains("_flow-jobs"));
    first.signal("INT");
    first.succeeds();
    assert_eq!(dev.processes(), [""; 0]);
    assert!(dev.log("worker.log").contains("job 'totals' stopped"));
    assert!(dev.log("broker.log").ends_with("stopped\n"));

    let second = dev.start(&["--demo"]);
    dev.sold_above(dev.sold_above(sold));
    let processes = dev.processes();
    second.signal("KILL");
    wait_until("no process is left", || {
        processes.iter().all(|id| has_exited(id))
    });
    assert_eq!(dev.processes(), [""; 0]);

    let third = dev.start(&[]);
    let members = dev.client("group describe thalweg-flow.workers --members -o json");
    assert!(members.matches("\"member_id\"").count() <= 1, "{members}");
    dev.assert_total_of_all_orders();
    third.stops();
    assert_eq!(dev.processes(), [""; 0]);
}

#[test]
fn the_demo_does_not_write_into_a_topic_of_the_user() {
    let dev = Dev::new();
    let plain = dev.start(&[]);
    dev.client("produce orders --value mine");
    plain.stops();
    dev.spawn(&["--demo"]).fails_with("your own 'orders'");
    assert_eq!(dev.processes(), [""; 0]);
}

#[test]
fn a_busy_port_and_a_directory_in_use_are_named() {
    for (index, option) in ["--port", "--http-port", "--postgres-port"]
        .iter()
        .enumerate()
    {
        let dev = Dev::new();
        let _busy = TcpListener::bind(("127.0.0.1", dev.ports[index])).unwrap();
        let mut process = dev.spawn(&[]);
        process.exit_code();
        assert!(process.stderr().contains(&format!("with {option} PORT")));
        process.fails_with(&format!("port {} is in use", dev.ports[index]));
        assert_eq!(dev.directory.path().read_dir().unwrap().count(), 0);
    }
    let (dev, other) = (Dev::new(), Dev::new());
    let first = dev.start(&[]);
    let data = dev.directory.path().join("thalweg-dev");
    other
        .spawn(&["--data", data.to_str().unwrap()])
        .fails_with("the broker exited");
    first.stops();
}

#[test]
fn the_worker_is_looked_for_and_its_exit_stops_the_broker() {
    // A link to the broker's file, so that no worker is beside it.
    let dev = Dev::new();
    let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (alone, program) = (folder.path().join("thalweg"), thalweg());
    let program = fs::canonicalize(program.get_program()).unwrap();
    if fs::hard_link(&program, &alone).is_err() {
        Process::spawn(Command::new("cp").args([&program, &alone])).succeeds();
    }
    let run = |path: &Path| {
        let usual = dev.command(&[]);
        let mut command = Command::new(&alone);
        command.args(usual.get_args()).current_dir(&dev.directory);
        Process::spawn(command.env("PATH", path).env("THALWEG_FLOW_MEMORY", "much"))
    };
    run(folder.path()).fails_with("neither beside thalweg nor on the PATH");
    // The worker refuses the variable.
    run(Path::new(WORKER).parent().unwrap()).fails_with("the worker exited");
    std::os::unix::fs::symlink(WORKER, folder.path().join("thalweg-flow")).unwrap();
    run(dev.directory.path()).fails_with("the worker exited");
    assert_eq!(dev.processes(), [""; 0]);
}
