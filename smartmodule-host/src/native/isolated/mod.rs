//! The built-in steps that reshape a value: `jq` and the transforms of connectors.
//!
//! Their parameters are programs, and a program or a record can make their libraries loop, recurse or
//! allocate without end. None of that can be interrupted in a thread, so they run in a child process,
//! which ends itself at a limit.

mod child;
mod decoding;
mod frames;
#[cfg(feature = "jq")]
mod jq;
mod process;
mod watchdog;

use std::borrow::Cow;

pub use child::serve;

use self::frames::{Answer, Limit};
use self::process::Process;
use super::program::Program;
use crate::fault::{Cause, Fault};
use crate::inspect::Kind;
use crate::item::Item;
use crate::limits::{output_bytes_max, run_output_bytes_max};
use crate::module::Parameters;
use crate::pass::Pass;
use crate::penalty::Penalty;
use crate::reason::Reason;

const STEPS: [(&str, Kind); 9] = [
    ("jq", Kind::FilterMap),
    ("jaq", Kind::Map),
    ("jolt", Kind::Map),
    ("regex-filter", Kind::Filter),
    ("array-map-json", Kind::ArrayMap),
    ("csv-json", Kind::Map),
    ("xml-json", Kind::Map),
    ("rss-json", Kind::Map),
    ("json-sql", Kind::Map),
];

/// A step that runs in a child process. Only that process compiles the parameters.
#[derive(Clone, Debug)]
pub(super) struct Isolated {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) parameters: Parameters,
    pub(super) program: Program,
    pub(super) penalty: Penalty,
}

impl PartialEq for Isolated {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.parameters == other.parameters
    }
}

impl Isolated {
    /// The step that `uses` names, with or without the group and version of Fluvio's hub.
    pub(super) fn new(uses: &str, parameters: &Parameters) -> Option<Self> {
        let name = flow_transforms::hub_name(uses)?;
        let &(name, kind) = STEPS.iter().find(|(known, _)| *known == name)?;
        let program = match (name, parameters.get("filter"), parameters.get("spec")) {
            #[cfg(feature = "jq")]
            ("jq" | "jaq", Some(filter), _) => super::jq_fields::of_jq(filter),
            ("jolt", _, Some(spec)) => Program::of_jolt(spec),
            _ => Program::default(),
        };
        Some(Self {
            name,
            kind,
            program,
            parameters: parameters.clone(),
            penalty: Penalty::default(),
        })
    }

    pub(super) fn is_jq(&self) -> bool {
        matches!(self.name, "jq" | "jaq")
    }

    /// Has a child process parse the parameters.
    pub(super) fn check(&self) -> Result<(), Cause> {
        self.start(&[]).map(Process::release)
    }

    /// Sends a request, and waits until the process has accepted the parameters.
    fn start(&self, items: &[&Item<'_>]) -> Result<Process, Cause> {
        let mut process = Process::take()?;
        loop {
            let sent = process.send(self.name, &self.parameters, items);
            let limit = match sent.and_then(|()| process.receive()) {
                Some(Answer::Kept) => return Ok(process),
                Some(Answer::Refused(text)) => {
                    process.release();
                    return Err(Cause::Init(text));
                }
                Some(Answer::Stopped(limit)) => Some(limit),
                Some(Answer::Values(_)) | None => None,
            };
            if process.is_new() {
                let cause = limit.map_or_else(|| process.cause_of_death(), Cause::from);
                if matches!(cause, Cause::NoInstance(_)) {
                    return Err(cause);
                }
                return Err(Cause::Init(format!("reading them {cause}")));
            }
            process = Process::spawn()?;
        }
    }

    fn run<'a>(&self, items: &[Item<'a>], pass: &mut Pass<'_, 'a>) -> Result<(), Fault> {
        let mut run = Run {
            rest: items,
            values_max: usize::MAX,
            output_bytes: 0,
            output_bytes_max: run_output_bytes_max(items.iter().map(Item::bytes).sum()),
        };
        while !run.rest.is_empty() {
            self.request(&mut run, pass)?;
        }
        Ok(())
    }

    /// Has one process transform records, until they are done or it ends.
    fn request<'a>(&self, run: &mut Run<'_, 'a>, pass: &mut Pass<'_, 'a>) -> Result<(), Fault> {
        let values = run.rest.iter().filter(|item| item.value.is_some());
        let sent = Vec::from_iter(values.take(run.values_max));
        if sent.is_empty() {
            pass.emitted
                .extend_from_slice(std::mem::take(&mut run.rest));
            return Ok(());
        }
        let mut process = self.start(&sent).map_err(|cause| pass.fault(None, cause))?;

        for position in 0..sent.len() {
            let item = run.pass_tombstones(pass);
            let cause = match process.receive() {
                Some(Answer::Kept) => {
                    pass.emitted.push(item.clone());
                    None
                }
                Some(Answer::Values(values)) => run.emit(item, values, pass)?,
                Some(Answer::Refused(text)) => {
                    if !pass.refuse(item, Reason::of_program(text)) {
                        run.rest = &[];
                        if (position + 1..sent.len()).all(|_| process.skip()) {
                            process.release();
                        }
                        return Ok(());
                    }
                    None
                }
                Some(Answer::Stopped(Limit::RunTime)) => {
                    self.penalty.record(&Err::<(), _>(Cause::TooLong));
                    return Err(pass.fault(None, Cause::TooLong));
                }
                // What earlier records left in the process is not this record's fault.
                Some(Answer::Stopped(Limit::Memory)) if position > 0 || !process.is_new() => {
                    Process::end_idle();
                    return Ok(());
                }
                // Another run might stay within a measured limit, so the record must not be skipped.
                Some(Answer::Stopped(limit @ (Limit::Time | Limit::Memory)))
                    if pass.is_repeatable =>
                {
                    self.penalty.record(&Err::<(), _>(limit.into()));
                    return Err(pass.fault(Some(item.index), limit.into()));
                }
                Some(Answer::Stopped(limit)) => Some(limit.into()),
                // An abort loses the answers that the process had buffered.
                None if sent.len() > 1 => {
                    run.values_max = sent.len() / 2;
                    return Ok(());
                }
                None => {
                    let cause = process.cause_of_death();
                    if matches!(cause, Cause::NoInstance(_)) {
                        return Err(pass.fault(None, cause));
                    }
                    Some(cause)
                }
            };
            run.rest = &run.rest[1..];
            if let Some(cause) = cause {
                self.penalty.record(&Err::<(), _>(cause.clone()));
                return pass.fail(item, cause);
            }
        }
        self.penalty.record(&Ok(()));
        run.values_max = run.values_max.saturating_mul(2);
        process.release();
        Ok(())
    }
}

/// The progress of a step through one batch.
struct Run<'i, 'a> {
    rest: &'i [Item<'a>],
    /// The most records of a request. It is small while the cause of an abort is searched.
    values_max: usize,
    output_bytes: usize,
    output_bytes_max: usize,
}

impl<'i, 'a> Run<'i, 'a> {
    /// Returns the next record that has a value.
    fn pass_tombstones(&mut self, pass: &mut Pass<'_, 'a>) -> &'i Item<'a> {
        while self.rest[0].value.is_none() {
            pass.emitted.push(self.rest[0].clone());
            self.rest = &self.rest[1..];
        }
        &self.rest[0]
    }

    /// Emits the values that a record became, or returns why they are too large.
    fn emit(
        &mut self,
        item: &Item<'a>,
        values: Vec<Vec<u8>>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<Option<Cause>, Fault> {
        // Each further value repeats the key.
        let key_bytes = item.key.as_ref().map_or(0, |key| key.len());
        let bytes = values.iter().map(|value| key_bytes + value.len());
        let (bytes, max) = (
            bytes.fold(0, usize::saturating_add),
            output_bytes_max(item.bytes()),
        );
        if bytes > max {
            return Ok(Some(Cause::Output { bytes, max }));
        }
        self.output_bytes += bytes;
        if self.output_bytes > self.output_bytes_max {
            let (bytes, max) = (self.output_bytes, self.output_bytes_max);
            return Err(pass.fault(None, Cause::Output { bytes, max }));
        }
        let headers = item.headers.filter(|_| values.len() == 1);
        pass.emitted.extend(values.into_iter().map(|value| Item {
            key: item.key.clone(),
            value: Some(Cow::Owned(value)),
            headers,
            ..*item
        }));
        Ok(None)
    }
}

impl From<Limit> for Cause {
    fn from(limit: Limit) -> Self {
        match limit {
            Limit::Time | Limit::RunTime | Limit::Terms => Self::TooLong,
            Limit::Memory => Self::Memory,
            Limit::Panic => Self::Panic,
        }
    }
}
