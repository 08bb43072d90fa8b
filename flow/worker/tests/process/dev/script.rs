//! `scripts/demo.sh` with the real programs, and with stand-ins for cargo and `setup.sh`.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use super::{Dev, WORKER};
use crate::broker::thalweg;
use crate::harness::{FREE_QUERY_PORTS, Process, wait_until};

/// Creates a checkout. Its `setup.sh GROUP` and its `cargo build --bin PROGRAM` first run the file
/// `GROUP.hook` or `PROGRAM.hook`, if there is one. A shell writes the scripts, because one that
/// this process had open could fail to execute with `ETXTBSY`.
const CREATE_CHECKOUT: &str = r#"
mkdir -p scripts examples flow tools built target/debug
touch Cargo.toml
cp "$0"/scripts/*.sh scripts
cp -r "$0"/examples/flow-setup.sh "$0"/examples/flow-revenue examples
ln -s "$1" built/thalweg
ln -s "$2" built/thalweg-flow
cat >scripts/setup.sh <<'END'
#!/bin/sh
[ ! -e ~/$1.hook ] || . ~/$1.hook
END
cat >tools/cargo <<'END'
#!/bin/sh -e
[ "$1 $2 $3 $4" = 'build --locked --workspace --bin' ]
printf '   Compiling a v1\n    Building [=> ] 1/2: %s(bin)  \r' $5 >&2
[ ! -e ~/$5.hook ] || . ~/$5.hook
ln -sf ~/built/$5 ~/target/debug
END
chmod +x tools/cargo
"#;

/// A hook whose child, like a compiler, runs until the file `finish` exists or the test has ended.
const SLOW: &str =
    "sh -c 'echo working; while [ -e ~/tools ] && [ ! -e ~/finish ]; do sleep 0.2; done'";

const BROKER_ALONE: &str = "The broker keeps running";
const COMPLETE: &str = "Thalweg is running.";

impl Dev {
    fn with_checkout() -> Self {
        let dev = Self::new();
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", CREATE_CHECKOUT])
            .arg(fs::canonicalize("../..").unwrap())
            .arg(fs::canonicalize(thalweg().get_program()).unwrap())
            .arg(WORKER);
        Process::spawn(shell.current_dir(&dev.directory)).succeeds();
        dev
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn script(&self) -> Command {
        let home = self.directory.path();
        let path = format!(
            "{}/tools:{}",
            home.display(),
            std::env::var("PATH").unwrap()
        );
        let ports = self.ports.map(|port| port.to_string());
        // A shell cannot trap a signal that is ignored when it starts, as in a background job.
        let mut command = Command::new("env");
        command
            .args(["--default-signal=INT", "scripts/demo.sh"])
            .current_dir(home)
            .env_clear()
            .env("HOME", home)
            .env("PATH", path)
            .envs(FREE_QUERY_PORTS)
            .envs(
                ["PORT", "CONSOLE_PORT", "QUERY_PORT"]
                    .into_iter()
                    .zip(ports),
            );
        command
    }

    fn serve_until(&self, text: &str) -> Process {
        let mut demo = Process::spawn(self.script().arg("--serve"));
        until_prints(&mut demo, text);
        demo
    }

    /// Waits until further orders arrive.
    fn until_more_orders(&self) {
        let command = format!(
            "consume orders --from-beginning --decode --registry http://127.0.0.1:{}",
            self.ports[1]
        );
        let count = || self.client(&command).lines().count();
        let earlier = count();
        wait_until("further orders arrive", || count() > earlier);
    }

    fn until_nothing_runs(&self) {
        wait_until("no process is left", || self.processes().is_empty());
    }
}

fn until_prints(demo: &mut Process, text: &str) {
    wait_until(&format!("it prints '{text}'"), || {
        assert!(demo.is_running(), "{}", demo.stdout());
        demo.stdout().contains(text)
    });
}

#[test]
fn the_broker_serves_during_the_build_and_gets_the_job_without_a_restart() {
    let mut dev = Dev::with_checkout();
    dev.ports[2] = thalweg_testkit::free_ports(0..2).unwrap();
    dev.write("thalweg-flow.hook", SLOW);
    let mut demo = dev.serve_until("working");
    let printed = demo.stdout();
    assert!(printed.contains("1/2: thalweg-flow(bin)\n"), "{printed}");
    let kcat = printed
        .lines()
        .find_map(|line| line.strip_prefix("  Their keys"));
    let keys = Process::spawn(Command::new("sh").args(["-c", kcat.unwrap()])).succeeds();
    assert_eq!(keys.split_whitespace().count(), 3, "{keys}");
    dev.until_more_orders();

    // Another program takes the port for queries meanwhile.
    let _busy = TcpListener::bind(("127.0.0.1", dev.ports[2])).unwrap();
    dev.ports[2] += 1;
    dev.write("finish", "");
    until_prints(&mut demo, &format!("psql -h 127.0.0.1 -p {}", dev.ports[2]));
    dev.sold_above(0);
    assert_eq!(
        dev.log("broker.log").matches("started, ready in ").count(),
        1
    );
    demo.stops();
    dev.until_nothing_runs();
}

#[test]
fn after_the_remedy_for_a_failed_build_the_job_counts_all_orders() {
    let dev = Dev::with_checkout();
    let killed = "echo 'rustc (signal: 9, SIGKILL: kill)'; exit 101";
    dev.write(
        "thalweg-flow.hook",
        &format!(r#"[ "$CARGO_BUILD_JOBS" = 1 ] || {{ {killed}; }}"#),
    );
    let first = dev.serve_until(BROKER_ALONE);
    let message = first.stderr();
    assert!(message.contains("why: the compiler ran out of memory"));
    dev.until_more_orders();
    dev.client("produce notes --value kept");
    first.stops();

    let remedy = message.lines().find_map(|line| line.split_once("export "));
    let (variable, value) = remedy.unwrap().1.split_once('=').unwrap();
    let mut second = Process::spawn(dev.script().arg("--serve").env(variable, value));
    until_prints(&mut second, COMPLETE);
    dev.sold_above(0);
    assert_eq!(dev.client("consume notes --from-beginning"), "kept\n");
    second.stops();

    let without_orders = dev.start(&[]);
    dev.assert_total_of_all_orders();
    without_orders.stops();
}

#[test]
fn a_failed_build_names_its_cause_and_starts_no_stale_worker() {
    for (hook, cause) in [
        ("flow.hook", "why: it needs packages"),
        ("thalweg-flow.hook", "why: error[E0308]: mismatched types"),
    ] {
        let dev = Dev::with_checkout();
        let home = dev.directory.path();
        std::os::unix::fs::symlink(WORKER, home.join("target/debug/thalweg-flow")).unwrap();
        dev.write(hook, "echo 'error[E0308]: mismatched types' >&2; exit 1");
        let demo = dev.serve_until(BROKER_ALONE);
        assert!(demo.stderr().contains(cause));
        dev.until_more_orders();
        demo.stops();
        assert!(!home.join("thalweg-dev/worker.log").exists());
    }
}

#[test]
fn a_signal_during_either_build_leaves_no_process() {
    for (hook, signal, code) in [
        ("thalweg.hook", "INT", 130),
        ("thalweg.hook", "TERM", 143),
        ("thalweg-flow.hook", "INT", 0),
        ("thalweg-flow.hook", "TERM", 0),
    ] {
        let dev = Dev::with_checkout();
        dev.write(hook, SLOW);
        let mut demo = dev.serve_until("working");
        demo.signal(signal);
        assert_eq!(demo.exit_code(), Some(code), "{hook} {signal}");
        assert!(!demo.stderr().contains("error"));
        dev.until_nothing_runs();
    }
}

#[test]
fn without_a_terminal_or_the_flag_it_builds_checks_and_exits() {
    let dev = Dev::with_checkout();
    let output = Process::spawn(&mut dev.script()).succeeds();
    assert!(output.ends_with("The result is correct.\n"), "{output}");

    dev.write("thalweg-flow.hook", "exit 101");
    Process::spawn(&mut dev.script()).fails_with("cannot build the worker");
    dev.until_nothing_runs();
}
