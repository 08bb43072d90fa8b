//! The child process: it answers requests until its input ends.

use std::io::{self, BufReader, BufWriter, Stdout, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;

use flow_transforms::Transform;
use rustix::process::{Resource, Rlimit, setrlimit};

use super::frames::{Answer, Limit, Request};
use super::watchdog::Watchdog;
use crate::limits::{
    ERROR_TEXT_BYTES_MAX, ISOLATED_STACK_BYTES, PARSED_STEPS_MAX, PIPE_BUFFER_BYTES,
};
use crate::module::Parameters;

/// The first argument of a program that is started as such a process.
pub(super) const ARGUMENT: &str = "run-transform-steps";

static IS_SERVED: AtomicBool = AtomicBool::new(false);

/// Any thread can end the process, after the answers so far.
static ANSWERS: LazyLock<Mutex<BufWriter<Stdout>>> =
    LazyLock::new(|| Mutex::new(BufWriter::with_capacity(PIPE_BUFFER_BYTES, io::stdout())));

/// Runs steps for the parent process, if the program was started for that. A program that uses `jq` or
/// the transforms of connectors calls this first in `main`.
#[must_use]
pub fn serve() -> Option<ExitCode> {
    IS_SERVED.store(true, Ordering::Relaxed);
    if std::env::args_os().nth(1)? != ARGUMENT {
        return None;
    }
    let none = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    let _best_effort = setrlimit(Resource::Core, none);
    std::panic::set_hook(Box::new(|_| stop(Limit::Panic)));

    let watchdog = Watchdog::new();
    let worker = thread::Builder::new().stack_size(ISOLATED_STACK_BYTES);
    thread::scope(|scope| {
        let started = worker.spawn_scoped(scope, || {
            let _parent_is_gone = answer_requests(&watchdog);
            std::process::exit(0)
        });
        if started.is_ok() {
            watchdog.watch(stop);
        }
    });
    Some(ExitCode::FAILURE)
}

/// Whether this program can be started as a child process.
pub(super) fn is_served() -> bool {
    IS_SERVED.load(Ordering::Relaxed)
}

fn answers() -> MutexGuard<'static, BufWriter<Stdout>> {
    ANSWERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tells the parent why the current record has no result, and ends the process.
pub(super) fn stop(limit: Limit) -> ! {
    let mut answers = answers();
    let _parent_is_gone =
        (Answer::Stopped(limit).write(&mut *answers)).and_then(|()| answers.flush());
    std::process::exit(1)
}

fn answer_requests(watchdog: &Watchdog) -> io::Result<()> {
    let mut input = BufReader::with_capacity(PIPE_BUFFER_BYTES, io::stdin().lock());
    let mut parsed: Vec<(String, Parameters, Step)> = Vec::new();
    loop {
        let Request {
            name,
            parameters,
            records,
        } = Request::read(&mut input)?;
        watchdog.begin_request(records.iter().map(|(_, value)| value.len()).sum());

        let known = (parsed.iter()).position(|it| (&it.0, &it.1) == (&name, &parameters));
        let step = match known {
            Some(at) => Ok(parsed.remove(at).2),
            None => watchdog.guard(0, || Step::new(&name, &parameters)),
        };
        // A request without records checks a step that is about to be set.
        let step = match step {
            Ok(step) if records.is_empty() => {
                watchdog.guard(0, || step.flaw()).map_or(Ok(step), Err)
            }
            step => step,
        };
        match step {
            Err(text) => refusal(text).write(&mut *answers())?,
            Ok(step) => {
                Answer::Kept.write(&mut *answers())?;
                if known.is_none() {
                    // After an abort, the parent must know that the parameters were not its cause.
                    // If they were known, it asks a new process again.
                    answers().flush()?;
                }
                for (timestamp, value) in &records {
                    let answer = match watchdog.guard(value.len(), || step.apply(*timestamp, value))
                    {
                        Ok(values) if values == [&value[..]] => Answer::Kept,
                        Ok(values) => Answer::Values(values),
                        Err(text) => refusal(text),
                    };
                    answer.write(&mut *answers())?;
                }
                parsed.insert(0, (name, parameters, step));
                parsed.truncate(PARSED_STEPS_MAX);
            }
        }
        watchdog.end_request();
        answers().flush()?;
    }
}

fn refusal(mut text: String) -> Answer {
    text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    Answer::Refused(text)
}

/// A step with its parsed parameters.
enum Step {
    #[cfg(feature = "jq")]
    Jq(super::jq::Jq),
    Connector(Transform),
}

impl Step {
    fn new(name: &str, parameters: &Parameters) -> Result<Self, String> {
        #[cfg(feature = "jq")]
        if let Some(jq) = super::jq::Jq::new(name, parameters)? {
            return Ok(Self::Jq(jq));
        }
        let transform = Transform::new(name, parameters)?.map(Self::Connector);
        transform.ok_or_else(|| "the edge build does not have this step".to_owned())
    }

    /// Why the step cannot be set, although it loads.
    fn flaw(&self) -> Option<String> {
        match self {
            #[cfg(feature = "jq")]
            Self::Jq(jq) => jq.check().err(),
            Self::Connector(_) => None,
        }
    }

    #[cfg_attr(
        not(feature = "jq"),
        expect(unused_variables, reason = "only jq has a clock")
    )]
    fn apply(&self, timestamp: i64, value: &[u8]) -> Result<Vec<Vec<u8>>, String> {
        match self {
            #[cfg(feature = "jq")]
            Self::Jq(jq) => jq.apply(timestamp, value).map(Vec::from_iter),
            Self::Connector(transform) => transform.apply(value),
        }
    }
}
