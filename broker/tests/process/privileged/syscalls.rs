//! A disk that fails or is slow, simulated with `strace`: nothing acknowledged is lost.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::device::{Records, assert_kept, produce, start};
use crate::harness::{Broker, becomes};

/// Makes a system call of a process fail or wait, until dropped.
struct SyscallFault(Child);

impl SyscallFault {
    /// Returns once `strace` has attached to every thread of the broker.
    fn inject(broker: &Broker, call: &str, how: &str) -> Self {
        let child = Command::new("strace")
            .args(["-f", "-qq", "-o", "/dev/null", "-p"])
            .arg(broker.pid().to_string())
            .args(["-e", &format!("trace={call}")])
            .args(["-e", &format!("inject={call}:{how}")])
            .stderr(Stdio::null())
            .spawn()
            .expect("this test needs strace; run `scripts/setup.sh test`");
        let mut fault = Self(child);

        becomes(|| is_traced(broker) || fault.0.try_wait().unwrap().is_some());
        assert!(
            is_traced(broker),
            "strace cannot attach: this test needs root or the right to use ptrace"
        );
        fault
    }
}

impl Drop for SyscallFault {
    fn drop(&mut self) {
        // Asked to end, it lets go of the process.
        let kill = format!("kill -TERM {}", self.0.id());
        let _asked = Command::new("sh").args(["-c", &kill]).status();
        // It may wait for a thread of a process that ended meanwhile, which waits for it.
        if !becomes(|| self.0.try_wait().unwrap().is_some()) {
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

/// The node has ended with a failure that it named, and nothing acknowledged is lost.
fn assert_ended_loudly(mut broker: Broker, acked: &Records, named: &str) {
    let code = broker.ended();
    let said = broker.said();
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains(named), "{said}");
    let (data, port) = (broker.data.clone(), broker.port);
    drop(broker);
    let again = Broker::start_on(&data, port, &[]).unwrap();
    assert_kept(&again, acked);
}

#[test]
fn a_failed_journal_write_is_never_acknowledged_and_ends_the_node() {
    let (_dir, broker) = start(&[]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 20);
    let fault = SyscallFault::inject(&broker, "pwritev2", "error=EIO");
    produce(&mut client, &mut acked, 1);
    assert_eq!(acked.len(), 20, "a write that failed is not acknowledged");
    assert!(becomes(|| broker.said().contains("was not written")));
    drop(fault);
    assert_ended_loudly(broker, &acked, "stable storage failed");
}

#[test]
fn a_failed_sync_ends_the_node() {
    let (_dir, broker) = start(&["log.retention.check.interval.ms=200"]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 20);
    let fault = SyscallFault::inject(&broker, "fdatasync", "error=EIO");
    // Checkpoints sync segments, the sooner the more often retention looks.
    becomes(|| {
        produce(&mut client, &mut acked, 1);
        broker.said().contains("stable storage failed")
    });
    drop(fault);
    // The segment was not synced, or the manifest not written where the segment's sync came just before.
    assert_ended_loudly(broker, &acked, "Input/output error");
}

#[test]
fn slow_writes_only_take_their_time() {
    let (_dir, broker) = start(&[]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    let fault = SyscallFault::inject(&broker, "pwritev2", "delay_enter=50000");
    let begun = Instant::now();
    produce(&mut client, &mut acked, 5);
    assert_eq!(acked.len(), 5, "{}", broker.said());
    assert!(begun.elapsed() >= Duration::from_millis(250));
    // Who does not write does not wait.
    let begun = Instant::now();
    assert_kept(&broker, &acked);
    assert!(begun.elapsed() < Duration::from_secs(1));
    drop(fault);
    produce(&mut client, &mut acked, 5);
    assert_eq!(acked.len(), 10);
}

/// A command that is committed must be believed even where nobody waits for it any more: the next one would repeat it.
#[test]
fn a_client_that_goes_while_its_topic_is_made_leaves_a_log_that_can_be_replayed() {
    let (_dir, broker) = start(&[]);
    let fault = SyscallFault::inject(&broker, "pwritev2", "delay_enter=300000");
    let mut hasty = broker.connect();
    hasty.begin_create("twice").unwrap();
    sleep(Duration::from_millis(100));
    drop(hasty);
    sleep(Duration::from_millis(100));
    broker.connect().create("twice").unwrap();
    drop(fault);
    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    assert!(broker.connect().read_all("twice", 0).unwrap().is_empty());
}
