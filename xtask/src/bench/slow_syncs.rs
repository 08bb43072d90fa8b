//! Delays the synced writes of Thalweg's journal, as a network volume does. Several of them can wait
//! at the same time.
//!
//! `strace` is attached only to the journal's threads, because it would slow every system call of the
//! others. A node starts some of these threads late, so they are searched for again and again.

use std::collections::BTreeMap;
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::Pid;

use super::thread_cpu::Threads;

const SEARCH_INTERVAL: Duration = Duration::from_millis(200);

/// The `strace` of one thread, which is ended when this is dropped.
#[derive(Debug)]
struct Tracer(Child);

impl Tracer {
    fn attach(thread: i32, delay: Duration) -> Result<Self> {
        let mut strace = Command::new("strace");
        strace
            .args(["-qq", "--output=/dev/null", "--trace=pwritev2"])
            .arg(format!(
                "--inject=pwritev2:delay_enter={}",
                delay.as_micros()
            ))
            .arg(format!("--attach={thread}"));
        Ok(Self(strace.spawn().context("cannot run strace")?))
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot end strace: {error}");
        }
    }
}

/// Runs `work` while each journal write of these nodes takes `delay` longer.
pub(super) fn with_slow_syncs<T>(
    nodes: &[Pid],
    delay: Duration,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (running, ended) = channel();
    std::thread::scope(|scope| {
        let tracing = scope.spawn(move || trace_until(&ended, nodes, delay));
        let result = work();
        drop(running);
        tracing.join().ok().context("the tracer failed")??;
        result
    })
}

fn trace_until(ended: &Receiver<()>, nodes: &[Pid], delay: Duration) -> Result<()> {
    let mut tracers = BTreeMap::new();
    loop {
        let mut new = Threads::read(nodes)?.ids_of("journal");
        new.retain(|thread| !tracers.contains_key(thread));
        for thread in new {
            tracers.insert(thread, Tracer::attach(thread, delay)?);
        }
        ensure!(!tracers.is_empty(), "the nodes have no journal threads");

        let is_last = ended.recv_timeout(SEARCH_INTERVAL) != Err(RecvTimeoutError::Timeout);
        for Tracer(strace) in tracers.values_mut() {
            let has_ended = strace.try_wait()?.is_some();
            ensure!(
                !has_ended,
                "strace cannot attach to a node, which may need root"
            );
        }
        if is_last {
            return Ok(());
        }
    }
}
