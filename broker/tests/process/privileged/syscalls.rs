//! A disk that fails or is slow, simulated with `strace`: nothing acknowledged is lost.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use crate::bulk::{PARTITIONS, REQUESTS, append, assert_appended};
use crate::device::{Records, assert_kept, produce, start};
use crate::harness::{Broker, IO_URING, batch, eventually};
use crate::member::{Member, committed};
use crate::metrics::{ANY_PORT, MetricsPage};

/// Makes a system call of a process fail or wait, until dropped.
pub(super) struct SyscallFault(Child);

impl SyscallFault {
    /// Attaches `strace` with these arguments to the shard thread, which is the process's first.
    pub(super) fn on_shard_thread(broker: &Broker, arguments: &[&str]) -> Self {
        let pid = broker.pid().to_string();
        let mut strace = Command::new("strace");
        strace
            .args(["-qq", "-p", &pid])
            .args(arguments)
            .stderr(Stdio::null());
        let fault = Self(
            strace
                .spawn()
                .expect("this test needs strace; run `scripts/setup.sh test`"),
        );
        let status = || fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        assert!(
            eventually(|| !status().contains("TracerPid:\t0\n")),
            "strace cannot attach: this test needs root or the right to use ptrace"
        );
        fault
    }

    /// Returns once `strace` has attached to every thread of the broker.
    pub(super) fn inject(broker: &Broker, call: &str, injection: &str) -> Self {
        let child = Command::new("strace")
            .args(["-f", "-qq", "-o", "/dev/null", "-p"])
            .arg(broker.pid().to_string())
            .args(["-e", &format!("trace={call}")])
            .args(["-e", &format!("inject={call}:{injection}")])
            .stderr(Stdio::null())
            .spawn()
            .expect("this test needs strace; run `scripts/setup.sh test`");
        let mut fault = Self(child);

        eventually(|| is_traced(broker) || fault.0.try_wait().unwrap().is_some());
        assert!(
            is_traced(broker),
            "strace cannot attach: this test needs root or the right to use ptrace"
        );
        fault
    }
}

impl Drop for SyscallFault {
    fn drop(&mut self) {
        // On SIGTERM, `strace` detaches from the broker.
        let kill = format!("kill -TERM {}", self.0.id());
        let _signalled = Command::new("sh").args(["-c", &kill]).status();
        // `strace` can deadlock with a thread of a broker that has exited meanwhile.
        if !eventually(|| self.0.try_wait().unwrap().is_some()) {
            let _ended = self.0.kill();
            let _reaped = self.0.wait();
        }
    }
}

fn is_traced(broker: &Broker) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    threads
        .flatten()
        .filter_map(|thread| fs::read_to_string(thread.path().join("status")).ok())
        .all(|status| !status.contains("TracerPid:\t0\n"))
}

/// Asserts that the node exits with `message` in its log, and loses no acknowledged record.
fn assert_exits_with_error(mut broker: Broker, acked: &Records, message: &str) {
    let code = broker.wait_for_exit();
    let log = broker.log();
    assert_eq!(code, Some(1), "{log}");
    assert!(log.contains(message), "{log}");
    let (data, port) = (broker.data.clone(), broker.port);
    drop(broker);
    let again = Broker::start_on(&data, port, &[]).unwrap();
    assert_kept(&again, acked);
}

#[test]
fn failed_journal_write_is_not_acknowledged_and_stops_the_node() {
    crate::platforms::use_linux_calls();
    let (_dir, broker) = start(&[]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 20);
    let fault = SyscallFault::inject(&broker, "pwritev2", "error=EIO");
    produce(&mut client, &mut acked, 1);
    assert_eq!(acked.len(), 20, "a write that failed is not acknowledged");
    assert!(eventually(|| broker.log().contains("was not written")));
    drop(fault);
    assert_exits_with_error(broker, &acked, "stable storage failed");
}

#[test]
fn failed_sync_stops_the_node() {
    // `strace` cannot make a sync in a ring fail.
    let (_dir, broker) = start(&["log.retention.check.interval.ms=200", IO_URING[1]]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 20);
    let fault = SyscallFault::inject(&broker, "fdatasync", "error=EIO");
    // Checkpoints sync segments, and a short retention check interval makes them frequent.
    eventually(|| {
        produce(&mut client, &mut acked, 1);
        broker.log().contains("stable storage failed")
    });
    drop(fault);
    // The failure hit either the segment's sync or, if that came just before, the manifest's write.
    assert_exits_with_error(broker, &acked, "Input/output error");
}

#[test]
fn bulk_writes_continue_when_io_uring_is_refused() {
    let (_dir, broker) = start(&[&format!("num.partitions={PARTITIONS}")]);
    let mut client = broker.connect();
    append(&mut client, 0, 200_000);
    let fault = SyscallFault::inject(&broker, "io_uring_setup,io_uring_enter", "error=EPERM");
    (1..=REQUESTS).for_each(|offset| append(&mut client, offset, 200_000));
    drop(fault);
    assert_appended(&Broker::start(&broker.kill().0), 200_000);
}

#[test]
fn a_cached_burst_beyond_the_cache_file_survives_kill_nine_without_any_sync() {
    // The burst has 58 MB.
    const RECORD_BYTES: usize = 300_000;
    let partitions = format!("num.partitions={PARTITIONS}");
    let caching = ["log.write.caching=true", "log.flush.interval.ms=600000"];
    let (_dir, broker) = start(&[ANY_PORT, &partitions, caching[0], caching[1], IO_URING[1]]);
    let mut client = broker.connect();
    append(&mut client, 0, 100);
    // A replica caches once the history file has its name.
    let cached = || MetricsPage::scrape(&broker).count("thalweg_write_cache_batches_total");
    broker.connect().create_topic("u").unwrap();
    let one = || batch(&[vec![1]], None);
    assert!(eventually(
        || client.produce("u", 0, one()).is_ok() && cached() > 0
    ));

    let fault = SyscallFault::inject(&broker, "pwritev2,fdatasync", "delay_enter=60000000");
    (1..=REQUESTS).for_each(|offset| append(&mut client, offset, RECORD_BYTES));
    broker.signal("KILL");
    drop(fault);
    assert_appended(&Broker::start(&broker.kill().0), RECORD_BYTES);
}

#[test]
fn slow_writes_delay_only_producers() {
    crate::platforms::use_linux_calls();
    let (_dir, broker) = start(&[]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    let fault = SyscallFault::inject(&broker, "pwritev2", "delay_enter=50000");
    let started = Instant::now();
    produce(&mut client, &mut acked, 5);
    assert_eq!(acked.len(), 5, "{}", broker.log());
    assert!(started.elapsed() >= Duration::from_millis(250));
    drop(fault);

    // A consumer finishes while a write is held back.
    let fault = SyscallFault::inject(&broker, "pwritev2", "delay_enter=60000000");
    let earlier = acked.clone();
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(&mut client, &mut acked, 5));
        sleep(Duration::from_millis(200));
        assert_kept(&broker, &earlier);
        assert!(!producer.is_finished());
        drop(fault);
    });
    assert_eq!(acked.len(), 10);
}

/// A committed metadata command must be applied even if its client has disconnected. Otherwise the
/// next request would log it again.
#[test]
fn disconnect_during_topic_creation_leaves_a_replayable_metadata_log() {
    let (_dir, broker) = start(&[]);
    let fault = SyscallFault::inject(&broker, "pwritev2", "delay_enter=300000");
    let mut client = broker.connect();
    client.send_create_topic("twice").unwrap();
    sleep(Duration::from_millis(100));
    drop(client);
    sleep(Duration::from_millis(100));
    broker.connect().create_topic("twice").unwrap();
    drop(fault);
    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    assert!(broker.connect().read_all("twice", 0).unwrap().is_empty());
}

#[test]
fn a_coordinator_loads_its_offsets_once_they_can_be_read_again() {
    let (dir, mut broker) = start(&[]);
    produce(&mut broker.connect(), &mut Records::new(), 3);
    let has_committed = |member: &Member| member.seen.acknowledged.get(&0) == Some(&3);
    Member::new("g", "t", 1).consume(broker.port, has_committed);
    assert!(broker.terminate().success());

    // The first request for a group loads its coordinator.
    let broker = Broker::start(dir.path());
    let fault = SyscallFault::inject(&broker, "pread64,preadv2", "error=ENOMEM");
    let mut client = broker.connect();
    let offsets = thread::spawn(move || committed(&mut client, "g", "t", 1));
    let has_failed = eventually(|| broker.log().contains("cannot load its partition"));
    assert!(has_failed, "{}", broker.log());

    drop(fault);
    assert!(eventually(|| offsets.is_finished()), "{}", broker.log());
    assert_eq!(offsets.join().unwrap().unwrap(), [(0, Some(3))].into());
}
