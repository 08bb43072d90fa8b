//! Runs a job and its edits, with `run` or with `deploy`.

use std::time::{Duration, Instant};

use crate::broker::Broker;
use crate::harness::{Process, TIME_LIMIT, Workspace, wait_until, watch_until};

const REFUSED: &str = "cannot be changed";
const REPLAYS: &str = "replays its input";
const STAGES: &str = "stores its new state";
const PAUSES: &str = "pauses its output";
const SWITCHED: &str = "has switched to its new version";

/// What a kill has interrupted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Phase {
    Replay,
    /// The staging of the state, or the pause.
    Switch,
    /// The replay had ended, or the edit needed none.
    Nothing,
}

pub(super) struct Driver<'a> {
    broker: &'a Broker,
    workspace: Workspace,
    is_deployed: bool,
    /// The worker, or the `run` of the latest version.
    process: Option<Process>,
    /// The length of its log before the latest edit.
    logged: usize,
    /// The `run` of the previous version, which goes on until it is fenced.
    previous: Option<Process>,
    /// The number of the latest version, which has a state directory of its own under `run`.
    version: usize,
    /// Whether the worker is sure to log a start of the job, and a replay.
    restarts: bool,
    replays: bool,
}

impl<'a> Driver<'a> {
    pub(super) fn new(broker: &'a Broker, is_deployed: bool) -> Self {
        let mut driver = Self {
            broker,
            workspace: Workspace::new(""),
            is_deployed,
            process: None,
            logged: 0,
            previous: None,
            version: 0,
            restarts: true,
            replays: false,
        };
        driver.process = is_deployed.then(|| driver.spawn());
        driver
    }

    fn flow(&self, arguments: &str) -> Process {
        self.workspace
            .flow(&format!("{arguments} -b {}", self.broker.address))
    }

    fn spawn(&self) -> Process {
        match self.is_deployed {
            true => self.flow("worker --session-timeout 3s --console off"),
            false => self.flow(&format!(
                "run job.sql --allow-drop --state-dir state{}",
                self.version
            )),
        }
    }

    fn log(&self) -> String {
        self.process
            .as_ref()
            .unwrap()
            .stderr()
            .split_off(self.logged)
    }

    /// Starts a version. Returns the message if it is refused.
    pub(super) fn submit(&mut self, script: &str) -> Result<(), String> {
        self.workspace.write("job.sql", script);
        let mut command = if self.is_deployed {
            self.logged += self.log().len();
            let mut command = self.flow("deploy job.sql --allow-drop");
            if command.exit_code() == Some(0) {
                let plan = command.stdout();
                self.restarts = !plan.contains("unchanged");
                self.replays = plan.lines().any(|it| it.starts_with("read "));
                return Ok(());
            }
            command
        } else {
            self.version += 1;
            let mut run = self.spawn();
            wait_until("the version starts or is refused", || {
                !run.is_running()
                    || [REPLAYS, "resumes from", "commits to"]
                        .iter()
                        .any(|it| run.stderr().contains(it))
            });
            if run.is_running() {
                self.previous = self.process.replace(run);
                return Ok(());
            }
            run
        };
        assert_eq!(command.exit_code(), Some(1));
        assert!(command.stderr().contains(REFUSED));
        Err(command.stderr())
    }

    /// Whether the latest version has taken over. Returns the message if its replay is refused.
    pub(super) fn has_switched(&mut self) -> Result<bool, String> {
        let is_running = self.process.as_mut().unwrap().is_running();
        let log = self.log();
        if let Some((_, refusal)) = log.split_once(REFUSED) {
            return Err(refusal.to_owned());
        }
        assert!(is_running);
        let has_started = |log: &str| log.contains("resumes from") || log.contains("commits to");
        if !self.is_deployed {
            return Ok(has_started(&log));
        }
        // A command costs more than a look at the log.
        let is_replaying =
            log.contains(REPLAYS) && !log.contains(SWITCHED) && !log.contains("failed");
        if is_replaying || (self.restarts && !has_started(&log)) {
            return Ok(false);
        } else if let Some((_, later)) = log.split_once(SWITCHED) {
            return Ok(has_started(later));
        } else if self.replays && !log.contains("failed") {
            return Ok(false);
        }
        let job: serde_json::Value =
            serde_json::from_str(&self.flow("describe job -o json").succeeds()).unwrap();
        assert!(
            job["state"] != "failed"
                && (job["upgrade"]["error"].is_null() || self.log().contains(REFUSED)),
            "{job}"
        );
        Ok(job["state"] == "running" && job["upgrade"].is_null())
    }

    /// Goes on with the previous version after a refused replay.
    pub(super) fn give_up(&mut self) {
        if !self.is_deployed {
            self.process = self.previous.take();
        }
    }

    /// Kills the process this long after the start of a phase, and starts it again.
    pub(super) fn kill(&mut self, phase: Phase, delay: Duration, loses_disk: bool) -> Phase {
        let start = if matches!(phase, Phase::Replay) {
            REPLAYS
        } else {
            PAUSES
        };
        watch_until("the replay starts", || {
            self.log().contains(REPLAYS) || self.has_switched() != Ok(false)
        });
        // A phase can be shorter than the interval of `watch_until`.
        let started = Instant::now();
        while let log = self.log()
            && log.contains(REPLAYS)
            && ![start, REFUSED].iter().any(|it| log.contains(it))
        {
            assert!(started.elapsed() < TIME_LIMIT, "the replay does not end");
            std::thread::sleep(Duration::from_millis(5));
        }
        std::thread::sleep(delay);
        self.process.as_ref().unwrap().signal("KILL");
        let log = self.log();
        (self.process, self.logged) = (None, 0);
        (self.restarts, self.replays) = (true, false);
        if loses_disk {
            self.workspace.wipe_state();
            self.version += 1;
        }
        self.process = Some(self.spawn());
        match log.split_once(REPLAYS) {
            Some((_, later)) if later.contains(SWITCHED) || later.contains(REFUSED) => {
                Phase::Nothing
            }
            Some((_, later)) if later.contains(STAGES) || later.contains(PAUSES) => Phase::Switch,
            Some(_) => Phase::Replay,
            None => Phase::Nothing,
        }
    }
}
