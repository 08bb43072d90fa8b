//! Flink in one JVM that stays warm across queries.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Result;
use crate::broker::Broker;
use crate::job::{Input, Job, package};
use crate::nexmark::Suite;
use crate::process::{Process, Usage, cpu_seconds};

/// The serial collector spends no CPU time on coordination, grows the heap only on demand and
/// shrinks it between queries. Compiler threads must not exit, or their time could not be
/// subtracted. The limit is far above any query's state, so that Flink never collects for lack of
/// memory.
pub(crate) const JVM_OPTIONS: [&str; 5] = [
    "-Xms512m",
    "-Xmx16g",
    "-XX:+UseSerialGC",
    "-XX:-ShrinkHeapInSteps",
    "-XX:-UseDynamicNumberOfCompilerThreads",
];
const WARM_UP_TOPIC: &str = "warm-up";
/// A smaller run is warmed up on a fifth of its events.
const WARM_UP_EVENTS_MAX: u64 = 400_000;
/// How often the first query of each backend is run in addition, for the code that all queries share.
const FIRST_WARM_UPS: usize = 4;
const START_UP_TOPIC: &str = "start-up";
const START_UP_EVENTS: u64 = 1_000;

/// Where Flink keeps a job's state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backend {
    Heap,
    RocksDb,
}

impl Backend {
    /// Its name in the report.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Heap => "Flink",
            Self::RocksDb => "Flink on RocksDB",
        }
    }

    /// What precedes a script. A JVM without a cluster would give RocksDB only 128 MB.
    pub(crate) fn settings(self) -> &'static str {
        match self {
            Self::Heap => "",
            Self::RocksDb => {
                "SET 'state.backend.type' = 'rocksdb';\n\
                 SET 'execution.checkpointing.incremental' = 'true';\n\
                 SET 'taskmanager.memory.managed.size' = '2 gb';\n"
            }
        }
    }
}

pub(crate) struct Flink<'a> {
    broker: &'a Broker,
    jvm: Process,
    warm_backends: Vec<Backend>,
}

fn classpath(sources: &Path, scratch: &Path) -> Result<String> {
    if let Ok(classpath) = std::env::var("FLINK_CLASSPATH") {
        return Ok(classpath);
    }
    let file = scratch.join("classpath");
    let mut maven = Command::new("mvn");
    maven
        .args(["-B", "-q", "-Procksdb", "dependency:build-classpath"])
        .arg(format!("-Dmdep.outputFile={}", file.display()));
    Process::spawn(maven.current_dir(sources).stdout(std::io::stderr()))?.finish()?;
    Ok(fs::read_to_string(file)?)
}

impl<'a> Flink<'a> {
    pub(crate) fn start(broker: &'a Broker, suite: Suite, events: u64) -> Result<Self> {
        broker
            .writer(WARM_UP_TOPIC)?
            .write(suite.events(WARM_UP_EVENTS_MAX.min(events / 5)))?;
        broker
            .writer(START_UP_TOPIC)?
            .write(suite.events(START_UP_EVENTS))?;
        let sources = package().with_file_name("flink");
        let scratch = broker.directory.path();
        let classes = scratch.join("classes");
        let classpath = format!("{}:{}", classpath(&sources, scratch)?, classes.display());
        // Flink's tasks cannot load a class of the file that Java runs from its source.
        let mut javac = Command::new("javac");
        javac
            .args(["-proc:none", "-cp", &classpath, "-d"])
            .arg(classes);
        Process::spawn(javac.arg(sources.join("Occurrences.java")))?.finish()?;

        let jvm = Process::spawn(
            Command::new("java")
                .args(JVM_OPTIONS)
                .arg(format!("-Djava.io.tmpdir={}", scratch.display()))
                .args(["-cp", &classpath])
                .arg(sources.join("ScriptRunner.java"))
                .current_dir(scratch)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped()),
        )?;
        Ok(Self {
            broker,
            jvm,
            warm_backends: Vec::new(),
        })
    }

    /// Runs a job after warming up on its template. The CPU time is without start-up and JIT
    /// compilation. The broker's CPU seconds come with it.
    pub(crate) fn measure(
        &mut self,
        backend: Backend,
        template: &str,
        job: &Job<'_>,
    ) -> Result<(Usage, f64)> {
        let is_warm = self.warm_backends.contains(&backend);
        self.warm_backends.push(backend);
        for _ in 0..=if is_warm { 0 } else { FIRST_WARM_UPS } {
            self.rehearse(template, WARM_UP_TOPIC)?;
        }
        let libraries = fs::read_to_string(self.jvm.directory().join("maps"))?;
        if backend == Backend::RocksDb && !libraries.contains("rocksdbjni") {
            return self.jvm.fail("Flink has not loaded RocksDB");
        }
        self.request("")?;
        let start_up = self.rehearse(template, START_UP_TOPIC)?;
        // Resets the peak resident set size.
        fs::write(self.jvm.directory().join("clear_refs"), "5")?;
        let broker = self.broker;
        let (seconds, of_broker) = broker.cpu_during(|| self.run(job))?;
        let usage = Usage {
            cpu_seconds: seconds - start_up,
            peak_mib: self.jvm.peak_mib().ok_or("Flink has exited")?,
        };
        Ok((usage, of_broker))
    }

    fn rehearse(&mut self, template: &str, topic: &str) -> Result<f64> {
        let job = Job::new(self.broker, template, Input::Bounded(topic))?;
        let seconds = self.run(&job)?;
        job.discard()?;
        Ok(seconds)
    }

    fn run(&mut self, job: &Job<'_>) -> Result<f64> {
        let before = self.seconds_without_compiler()?;
        self.request(&job.script.to_string_lossy())?;
        Ok(self.seconds_without_compiler()? - before)
    }

    fn request(&mut self, line: &str) -> Result {
        let child = &mut self.jvm.child;
        writeln!(child.stdin().as_mut().expect("it is piped"), "{line}")?;
        let responses = BufReader::new(child.stdout().as_mut().expect("it is piped")).lines();
        if responses
            .map_while(std::io::Result::ok)
            .any(|line| line == "done")
        {
            Ok(())
        } else {
            self.jvm.fail("Flink failed")
        }
    }

    fn seconds_without_compiler(&self) -> Result<f64> {
        let mut seconds = cpu_seconds(&self.jvm.directory())?;
        for thread in fs::read_dir(self.jvm.directory().join("task"))? {
            let thread = thread?.path();
            if fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.contains(" Compiler"))
            {
                seconds -= cpu_seconds(&thread)?;
            }
        }
        Ok(seconds)
    }
}
