//! The context of a suite's run: the flags, the systems, a directory and the result store.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};

use super::deployment::{Contender, Deployment, Topology};
use super::generator::Generators;
use super::machine::Machine;
use super::options::{Options, Subject};
use super::outcome::{Baseline, Outcome};
use super::programs::{self, Program};
use super::report;
use super::results::{Store, StoredResult};
use super::suites::{Suite, worker};
use crate::kafka;

const PORTS_PER_SYSTEM: usize = 10;

/// Kafka, and Thalweg without and with write caching.
pub(super) const BOTH_MODES: [Subject; 3] =
    [Subject::Kafka, Subject::Thalweg, Subject::ThalwegCached];

/// The name of Thalweg with write caching.
pub(super) const CACHED_LABEL: &str = "Thalweg, cached";

/// One run of a suite.
#[derive(Debug)]
pub(super) struct Session<'a> {
    pub(super) options: &'a Options,
    /// An empty directory on the disk that is measured.
    pub(super) home: &'a Path,
    broker: &'a Path,
    suite: &'a Suite,
    machine: &'a Machine,
    store: &'a Store,
    generators: OnceCell<Generators>,
    /// The programs that the suite has used so far.
    programs: RefCell<BTreeMap<String, Program>>,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        suite: &'a Suite,
        options: &'a Options,
        broker: &'a Path,
        machine: &'a Machine,
        store: &'a Store,
        home: &'a Path,
    ) -> Self {
        Self {
            options,
            home,
            broker,
            suite,
            machine,
            store,
            generators: OnceCell::new(),
            programs: RefCell::default(),
        }
    }

    /// The load generators, which are built on first use.
    pub(super) fn generators(&self) -> Result<&Generators> {
        if let Some(generators) = self.generators.get() {
            return Ok(generators);
        }
        let built = Generators::build()?;
        Ok(self.generators.get_or_init(|| built))
    }

    /// Records with each later result that it depends on this program.
    pub(super) fn record_program(&self, name: &str, program: Program) {
        self.programs.borrow_mut().insert(name.to_owned(), program);
    }

    /// The broker that is measured.
    pub(super) fn broker(&self) -> Result<&Path> {
        self.record_program("`thalweg`", Program::read(self.broker)?);
        Ok(self.broker)
    }

    /// The systems of `--systems`, or else the suite's.
    pub(super) fn contenders(&self, defaults: &[Subject]) -> Result<Vec<Contender>> {
        let mut subjects = match &self.options.systems[..] {
            [] => defaults.to_vec(),
            named => named.to_vec(),
        };
        if self.options.thalweg_only {
            subjects.retain(|subject| !matches!(subject, Subject::Kafka | Subject::KafkaSync));
        }
        ensure!(!subjects.is_empty(), "--thalweg-only leaves no system");
        let contenders = subjects.into_iter().map(|subject| self.contender(subject));
        contenders.collect()
    }

    /// A system with its settings. Those of the command line apply to each build of Thalweg.
    pub(super) fn contender(&self, subject: Subject) -> Result<Contender> {
        let (label, binary) = match subject {
            Subject::Kafka => ("Kafka", None),
            Subject::KafkaSync => ("Kafka, synced", None),
            Subject::Thalweg => ("Thalweg", Some(self.broker()?.to_owned())),
            Subject::ThalwegCached => (CACHED_LABEL, Some(self.broker()?.to_owned())),
            Subject::Before => {
                let named = self.options.before.as_deref();
                let binary = programs::existing(named.context("`before` needs --before BINARY")?)?;
                self.record_program("older `thalweg`", Program::read(&binary)?);
                ("older Thalweg", Some(binary))
            }
        };

        let mut settings = Vec::new();
        if binary.is_some() {
            settings.clone_from(&self.options.overrides);
        } else {
            self.record_program("Apache Kafka", Program::peer(kafka::version()?));
            self.record_program("Java", Program::java()?);
        }
        if subject == Subject::KafkaSync {
            settings.push(("log.flush.interval.messages".to_owned(), "1".to_owned()));
        }
        if subject == Subject::ThalwegCached {
            settings.push(("log.write.caching".to_owned(), "true".to_owned()));
        }

        Ok(Contender {
            label: label.to_owned(),
            binary,
            settings,
        })
    }

    /// Starts all systems without data.
    pub(super) fn start_all(
        &self,
        contenders: &[Contender],
        topology: Topology,
    ) -> Result<Vec<Deployment>> {
        let start = |(index, contender)| {
            let mut deployment = self.prepare(index, contender, topology)?;
            deployment.start()?;
            self.report_pids(&deployment)?;
            Ok(deployment)
        };
        contenders.iter().enumerate().map(start).collect()
    }

    /// Gives a system an empty directory and the ports that belong to its index.
    pub(super) fn prepare(
        &self,
        index: usize,
        contender: &Contender,
        topology: Topology,
    ) -> Result<Deployment> {
        let home = self.home.join(index.to_string());
        if home.exists() {
            fs::remove_dir_all(&home)?;
        }
        let first = usize::from(self.options.port) + PORTS_PER_SYSTEM * index;
        ensure!(
            u16::try_from(first + PORTS_PER_SYSTEM).is_ok(),
            "--port is too high"
        );
        contender.prepare(topology, home, u16::try_from(first)?)
    }

    fn report_pids(&self, deployment: &Deployment) -> Result<()> {
        let pids = deployment.pids().into_iter();
        let pids = Vec::from_iter(pids.map(|pid| pid.raw().to_string())).join(",");
        eprintln!("{}: pid {pids}", deployment.label);
        match &self.options.pid_file {
            Some(file) if !deployment.is_kafka => Ok(fs::write(file, pids)?),
            Some(_) | None => Ok(()),
        }
    }

    /// Prints all figures of a scenario and stores them, so that an interrupted run keeps them.
    pub(super) fn record(&self, mut outcome: Outcome) -> Result<()> {
        // The worker's suite starts its own broker, and generates its own load.
        if self.suite.name != worker::SUITE.name {
            for (key, value) in &self.options.overrides {
                outcome
                    .conditions
                    .push(format!("`--override {key}={value}`"));
            }
            for flag in &self.options.load {
                outcome.conditions.push(format!("`--load={flag}`"));
            }
        }

        if outcome.systems().last() == Some(&CACHED_LABEL) {
            // Both modes are compared with the peer.
            outcome.baseline = Baseline::First;
        }

        println!("{}", report::render_full(self.suite, &outcome));
        self.store.save(&StoredResult {
            suite: self.suite.name.to_owned(),
            finished_at: UNIX_EPOCH.elapsed()?.as_secs(),
            machine: self.machine.clone(),
            programs: self.programs.borrow().clone(),
            outcome,
        })
    }
}
