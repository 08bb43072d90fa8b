//! Runs histories, each in its own schemas, on shared servers. The copy is always in PostgreSQL.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::super::mysql::{Flavor, MySql};
use super::super::postgres::Postgres;
use super::super::rig::Rig;
use super::generate::{Connector, History, Step, copy_schema};
use super::mysql::MySqlOrigin;
use super::postgres::Schemas;
use crate::harness::{Process, wait_until};

/// A copy has diverged if it still differs after this many rows have passed through the connectors,
/// with a pause after each. The source looks at the catalog between rows.
const MARKS_MAX: usize = 80;
const MARK_PAUSE: Duration = Duration::from_millis(250);

/// How a history has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Equal,
    /// The source has read a table again on the way.
    EqualAfterReading,
    SourceStopped,
    SinkStopped,
}

/// Why a history ends before its last step.
enum End {
    Stopped(Outcome),
    Fault(String),
}

/// A query of the copy, and the rows that it must give.
pub(super) struct Comparison {
    pub(super) query: String,
    pub(super) expected: Vec<String>,
}

/// The database in which a history happens.
pub(super) trait Origin {
    /// Creates the tables. Returns the name and the settings of the source's section.
    fn prepare(&self, history: &History) -> [String; 2];
    /// Runs statements that may fail, in one transaction.
    fn attempt(&self, sql: &str);
    fn start_overlap(&mut self, sql: &str);
    fn finish_overlap(&mut self);
    /// Ends the source's replication connection.
    fn disconnect(&self);
    /// One for each table, over the columns that it has.
    fn comparisons(&self) -> Vec<Comparison>;
    fn clean_up(&self);
}

pub(super) struct Stage {
    rig: Rig,
    server: Postgres,
    mysql: Option<MySql>,
    replays: AtomicUsize,
}

impl Stage {
    pub(super) fn start(flavor: Option<Flavor>) -> Self {
        let options = "-c max_replication_slots=40 -c max_wal_senders=40 -c max_connections=150";
        Self {
            rig: Rig::new(),
            server: Postgres::start_with(options, "CREATE DATABASE copy"),
            mysql: flavor.map(|flavor| MySql::start(flavor, "")),
            replays: AtomicUsize::new(0),
        }
    }

    pub(super) fn replay(&self, history: &History) -> Result<Outcome, String> {
        let name = format!("h{}", self.replays.fetch_add(1, Ordering::Relaxed));
        let mut replay = Replay {
            stage: self,
            history,
            source: match &self.mysql {
                Some(server) => Box::new(MySqlOrigin {
                    server,
                    name: name.clone(),
                    overlap: None,
                }),
                None => Box::new(self.schemas("postgres", &name)),
            },
            copy: self.schemas("copy", &name),
            name,
            processes: [None, None],
            log: String::new(),
            marks: 0,
            may_stop: false,
        };
        replay.prepare();

        let mut steps = history.steps.iter().chain([&Step::Compare]);
        let end = steps.try_for_each(|step| replay.step(step));
        replay.clean_up();
        match end {
            Ok(()) if replay.log.contains("reads the table again") => {
                Ok(Outcome::EqualAfterReading)
            }
            Ok(()) => Ok(Outcome::Equal),
            Err(End::Stopped(outcome)) => Ok(outcome),
            Err(End::Fault(fault)) => Err(format!("{fault}\n{}", replay.log)),
        }
    }

    fn schemas(&self, database: &str, name: &str) -> Schemas<'_> {
        Schemas::create(&self.rig.broker.runtime, self.server.url(database), name)
    }
}

struct Replay<'a> {
    stage: &'a Stage,
    history: &'a History,
    name: String,
    source: Box<dyn Origin + 'a>,
    copy: Schemas<'a>,
    /// By [`Connector`].
    processes: [Option<Process>; 2],
    /// What the processes that have ended have logged.
    log: String,
    marks: usize,
    /// Whether something has happened that a connector can be right to stop for.
    may_stop: bool,
}

impl Replay<'_> {
    fn job(&self, connector: Connector) -> String {
        format!("{}_{connector:?}", self.name).to_lowercase()
    }

    fn prepare(&self) {
        let [section, mut settings] = self.source.prepare(self.history);
        self.copy.run(&copy_schema()).unwrap();

        let (Stage { rig, server, .. }, name) = (self.stage, &self.name);
        if self.history.stops {
            settings += ", on-unsent-change: stop";
        }
        let source = format!("{section}: {{{settings}}}");
        let sink = format!(
            "sql: {{url: '{}?options=-csearch_path%3D{name}'}}",
            server.url("copy")
        );
        rig.broker.create(name, 1);
        rig.file(
            &self.job(Connector::Source),
            [&format!("{section}-source"), name],
            "",
            &source,
        );
        rig.file(&self.job(Connector::Sink), ["sql-sink", name], "", &sink);
    }

    fn clean_up(&mut self) {
        self.source.finish_overlap();
        for process in self.processes.iter_mut().filter_map(Option::take) {
            self.log += &process.stderr();
        }

        self.source.clean_up();
        self.copy.clean_up();
    }

    fn step(&mut self, step: &Step) -> Result<(), End> {
        match step {
            Step::Write(sql) => self.attempt(sql),
            Step::Overlap(sql) => self.start_overlap(sql),
            Step::Alter(sql) | Step::Break(sql) => {
                self.may_stop |= self.history.stops || matches!(step, Step::Break(_));
                self.attempt(sql);
            }
            Step::Copy(sql) => drop(self.copy.run(sql)),
            Step::Stop(connector) => self.end(*connector, "TERM")?,
            Step::Kill(connector) => self.end(*connector, "KILL")?,
            Step::Disconnect => self.source.disconnect(),
            Step::Start => self.start(),
            Step::Compare => self.compare()?,
            Step::PauseMs(ms) => std::thread::sleep(Duration::from_millis(*ms)),
        }
        Ok(())
    }

    fn attempt(&mut self, sql: &str) {
        // A TRUNCATE that is followed by more writes looks like one of single partitions.
        self.may_stop |= self.history.stops && sql.contains("TRUNCATE");
        self.source.attempt(sql);
    }

    fn start_overlap(&mut self, sql: &str) {
        self.source.finish_overlap();
        self.may_stop |= self.history.stops && sql.contains("TRUNCATE");
        self.source.start_overlap(sql);
    }

    fn start(&mut self) {
        for connector in [Connector::Source, Connector::Sink] {
            if self.processes[connector as usize].is_none() {
                let process = self.stage.rig.spawn(&self.job(connector));
                self.processes[connector as usize] = Some(process);
            }
        }
    }

    /// Ends a connector, and judges it if it has failed.
    fn end(&mut self, connector: Connector, signal: &str) -> Result<(), End> {
        let Some(mut process) = self.processes[connector as usize].take() else {
            return Ok(());
        };
        if process.is_running() {
            process.signal(signal);
        }
        let (code, log) = (process.exit_code(), process.stderr());
        self.log += &log;
        if matches!(code, None | Some(0)) {
            return Ok(());
        }

        let error = log.lines().last().unwrap_or_default().replace('"', "");
        let names_table = error.contains(&format!("table {}.", self.name));
        Err(match connector {
            _ if !names_table => End::Fault(format!("the {connector:?} names no table")),
            _ if !self.may_stop => End::Fault(format!("the {connector:?} stopped without need")),
            Connector::Source => End::Stopped(Outcome::SourceStopped),
            Connector::Sink => End::Stopped(Outcome::SinkStopped),
        })
    }

    fn compare(&mut self) -> Result<(), End> {
        self.source.finish_overlap();
        self.start();

        // The first comparison could be with rows that are about to change.
        let (mut difference, mut was_equal) = (None, false);
        for _ in 0..MARKS_MAX {
            self.pass_mark()?;
            difference = self.difference();
            if difference.is_none() && was_equal {
                return Ok(());
            }
            was_equal = difference.is_none();
            std::thread::sleep(MARK_PAUSE);
        }
        difference.map_or(Ok(()), |difference| Err(End::Fault(difference)))
    }

    /// Waits until a new row has been copied.
    fn pass_mark(&mut self) -> Result<(), End> {
        self.marks += 1;
        let insert = format!("INSERT INTO marks VALUES ({})", self.marks);
        self.source.attempt(&insert);

        let query = format!("SELECT id FROM marks WHERE id = {}", self.marks);
        let mut ended = None;
        wait_until("a row is copied", || {
            ended = [Connector::Source, Connector::Sink].into_iter().find(|it| {
                let process = self.processes[*it as usize].as_mut();
                !process.unwrap().is_running()
            });
            ended.is_some() || !self.copy.run(&query).unwrap().is_empty()
        });
        match ended {
            Some(connector) => {
                self.end(connector, "KILL")?;
                Err(End::Fault(format!(
                    "the {connector:?} ended without an error"
                )))
            }
            None => Ok(()),
        }
    }

    /// How a table differs from its copy, in the columns that it has.
    fn difference(&self) -> Option<String> {
        for Comparison { query, expected } in self.source.comparisons() {
            let actual = match self.copy.run(&query) {
                Ok(rows) => rows,
                Err(error) => return Some(format!("`{query}` in the copy: {error:?}")),
            };
            if actual != expected {
                let lacking: Vec<_> = expected.iter().filter(|it| !actual.contains(it)).collect();
                let surplus: Vec<_> = actual.iter().filter(|it| !expected.contains(it)).collect();
                return Some(format!(
                    "`{query}` in the copy lacks {lacking:?} and has {surplus:?}"
                ));
            }
        }
        None
    }
}
