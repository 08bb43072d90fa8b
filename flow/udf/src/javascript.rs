//! Guests in JavaScript. `driver.js` is the other side of this interface.

use std::borrow::Cow;
use std::sync::{Arc, Mutex};

use rquickjs::context::EvalOptions;
use rquickjs::{CatchResultExt, CaughtError, Coerced, Context, Ctx, Exception, Function, Runtime};

use crate::{
    Call, Fault, Guest, Operation, Policy, Program, Record, SharedHost, Watchdog, integers, lock,
    to_json, too_large, too_slow,
};

const DRIVER: &str = include_str!("driver.js");
/// Below the 2 MiB of a thread.
const STACK_BYTES_MAX: usize = 1 << 20;

/// The record and step that a guest is at, with its time limit.
struct Progress {
    record: Option<usize>,
    step: usize,
    watchdog: Watchdog,
    has_expired: bool,
}

/// A QuickJS runtime with the functions of one program.
pub struct JavaScript {
    context: Context,
    progress: Arc<Mutex<Progress>>,
    memory_bytes: usize,
}

fn options(file: String) -> EvalOptions {
    let mut options = EvalOptions::default();
    options.filename = Some(file);
    options
}

impl JavaScript {
    /// Runs the top-level code of each step, or without a host only checks its syntax.
    pub fn start(
        program: &Program,
        policy: &Policy,
        host: Option<SharedHost>,
    ) -> Result<Self, Fault> {
        let failed = |cause| format!("cannot start JavaScript: {cause}");
        let runtime = Runtime::new().map_err(failed)?;
        runtime.set_memory_limit(policy.memory_bytes);
        runtime.set_max_stack_size(STACK_BYTES_MAX);
        let progress = Arc::new(Mutex::new(Progress {
            record: None,
            step: 0,
            watchdog: Watchdog::new(policy),
            has_expired: false,
        }));
        let watched = Arc::clone(&progress);
        runtime.set_interrupt_handler(Some(Box::new(move || {
            let progress = &mut *lock(&watched);
            progress.has_expired |= progress.watchdog.has_expired(progress.record.unwrap_or(0));
            progress.has_expired
        })));
        let guest = Self {
            context: Context::full(&runtime).map_err(failed)?,
            progress,
            memory_bytes: policy.memory_bytes,
        };
        guest.enter(|context| {
            let mut loaders = Vec::new();
            for (index, step) in program.steps.iter().enumerate() {
                lock(&guest.progress).step = index;
                // Each step has a scope of its own, and keeps its line numbers.
                let source = format!("() => {{{}\nreturn {}; }}", step.source, step.name);
                let file = options(format!("step_{index}"));
                loaders.push(context.eval_with_options::<Function<'_>, _>(source, file)?);
            }
            let Some(host) = host else { return Ok(()) };
            let setup = serde_json::json!({"program": program, "variables": policy.variables});
            let (mark, call, mark_integers) = guest.natives(context, host)?;
            let driver: Function<'_> =
                context.eval_with_options(DRIVER, options("driver".to_owned()))?;
            let run: Function<'_> =
                driver.call((setup.to_string(), loaders, mark, call, mark_integers))?;
            context.globals().set("__run", run)
        })?;
        Ok(guest)
    }

    fn natives<'js>(
        &self,
        context: &Ctx<'js>,
        host: SharedHost,
    ) -> rquickjs::Result<(Function<'js>, Function<'js>, Function<'js>)> {
        let progress = Arc::clone(&self.progress);
        let mark = move |record: i32, step: u32| {
            let mut progress = lock(&progress);
            (progress.record, progress.step) = (record.try_into().ok(), step as usize);
        };
        let progress = Arc::clone(&self.progress);
        let call =
            move |context: Ctx<'js>, number, a: f64, b: f64, first: String, second: String| {
                let throw = |cause: String| Exception::throw_message(&context, &cause);
                let operation = Operation::from_number(number).map_err(throw)?;
                let first = match operation {
                    Operation::Emit => integers::unmark(&first),
                    _ => first.as_bytes().into(),
                };
                let second = match operation {
                    Operation::Emit | Operation::Put | Operation::Sql => integers::unmark(&second),
                    _ => second.as_bytes().into(),
                };
                let call = Call {
                    operation,
                    record: lock(&progress).record.unwrap_or(0),
                    a: a as i64,
                    b: b as i64,
                    first: &first,
                    second: &second,
                };
                let mut reply = Vec::new();
                lock(&host).call(&call, &mut reply).map_err(throw)?;
                let reply = match operation {
                    Operation::Get | Operation::Sql => integers::mark(&reply),
                    _ => Cow::from(&reply),
                };
                rquickjs::Result::Ok(String::from_utf8_lossy(&reply).into_owned())
            };
        let mark_integers =
            |json: String| String::from_utf8_lossy(&integers::mark(json.as_bytes())).into_owned();
        Ok((
            Function::new(context.clone(), mark)?,
            Function::new(context.clone(), call)?,
            Function::new(context.clone(), mark_integers)?,
        ))
    }

    fn enter(&self, work: impl FnOnce(&Ctx<'_>) -> rquickjs::Result<()>) -> Result<(), Fault> {
        lock(&self.progress).watchdog.seen = None;
        self.context.with(|context| {
            let Err(error) = work(&context).catch(&context) else {
                return Ok(());
            };
            let (message, trace) = match error {
                CaughtError::Exception(error) => (error.message(), error.stack()),
                // QuickJS throws null if it has no memory for an exception.
                CaughtError::Value(value) if value.is_null() => (None, None),
                CaughtError::Value(value) => {
                    (value.get::<Coerced<String>>().ok().map(|text| text.0), None)
                }
                CaughtError::Error(error) => (Some(error.to_string()), None),
            };
            let progress = lock(&self.progress);
            let message = match message.filter(|message| message != "out of memory") {
                _ if progress.has_expired => too_slow(progress.watchdog.timeout),
                Some(message) => message,
                None => too_large(self.memory_bytes),
            };
            let fault = Fault {
                record: progress.record,
                step: Some(progress.step),
                line: None,
                message,
            };
            Err(fault.locate(&trace.unwrap_or_default()))
        })
    }
}

impl Guest for JavaScript {
    fn run(&mut self, entry: usize, records: &[Record<'_>]) -> Result<(), Fault> {
        self.enter(|context| {
            let run: Function<'_> = context.globals().get("__run")?;
            let json = to_json(records);
            match integers::mark(&json) {
                Cow::Borrowed(_) => run.call((entry, context.json_parse(json)?, false)),
                Cow::Owned(marked) => run.call((entry, context.json_parse(marked)?, true)),
            }
        })
    }
}
