//! The request `AGGREGATE`, which takes accumulators through their steps.
//!
//! For each visit, it has a flag that the entries are whole, the entries, the steps, and a flag
//! that the accumulator is kept. The reply lists items, each behind its tag:
//!
//! | item | fields |
//! |---|---|
//! | `RESULT` | a value |
//! | `WRITE` | the visit, a name, and behind a set flag its value |
//! | `READ` | the visit, a name, and a flag that it is a prefix |
//! | `PAUSE` | none |
//!
//! After `READ` and `PAUSE` the driver waits for a list of entries, and then continues its reply.

use flow_model::aggregation::{Entries, Entry, Step, Visit};
use flow_model::{DataType, Value};
use serde::{Deserialize, Serialize};

use super::wire::{Reader, Writer};
use super::{AGGREGATE, Process, VALUE_BYTES};

const ACCUMULATE: u8 = 0;
const RETRACT: u8 = 1;
const EVALUATE: u8 = 2;

const RESULT: u8 = 0;
const WRITE: u8 = 1;
const READ: u8 = 2;
const PAUSE: u8 = 3;

/// What an aggregate function says about its accumulators. Deployed jobs store it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aggregation {
    /// Whether it has a method `retract` for its arguments.
    pub retracts: bool,
    /// A digest of the accumulator's type.
    pub layout: String,
}

/// A part of the reply.
enum Item<'a> {
    Result(Value),
    Write(usize, &'a [u8], Option<&'a [u8]>),
    Read(usize, &'a [u8], bool),
    Pause,
}

fn list(entries: &[Entry], message: &mut Writer) {
    for (name, value) in entries {
        message.flag(true);
        message.bytes(name);
        message.bytes(value);
    }
    message.flag(false);
}

fn request(function: usize, visits: &[Visit], parameters: &[DataType]) -> Writer {
    let mut request = Writer::default();
    request.count(function);
    request.count(visits.len());
    for visit in visits {
        request.flag(visit.is_whole);
        list(&visit.entries, &mut request);
        request.count(visit.steps.len());
        for step in &visit.steps {
            let (tag, arguments) = match step {
                Step::Accumulate(arguments) => (ACCUMULATE, arguments.as_list()),
                Step::Retract(arguments) => (RETRACT, arguments.as_list()),
                Step::Evaluate => (EVALUATE, &[][..]),
            };
            request.0.push(tag);
            for (value, data_type) in arguments.iter().zip(parameters) {
                request.value(value, data_type);
            }
        }
        request.flag(visit.is_kept);
    }
    request
}

fn item<'a>(tag: u8, reply: &mut Reader<'a>, result: &DataType, visits: usize) -> Option<Item<'a>> {
    let place = |reply: &mut Reader<'a>| {
        let visit = usize::try_from(reply.number()?).ok()?;
        (visit < visits).then_some((visit, reply.bytes()?, reply.flag()?))
    };
    Some(match tag {
        RESULT => Item::Result(reply.value(result)?),
        WRITE => match place(reply)? {
            (visit, name, true) => Item::Write(visit, name, Some(reply.bytes()?)),
            (visit, name, false) => Item::Write(visit, name, None),
        },
        READ => place(reply).map(|(visit, name, flag)| Item::Read(visit, name, flag))?,
        PAUSE => Item::Pause,
        _ => return None,
    })
}

impl Process {
    /// Does for an opened function what [`flow_model::aggregation::AggregateFunction::run`] says.
    pub fn aggregate(
        &mut self,
        function: usize,
        visits: &[Visit],
        entries: &mut dyn Entries,
    ) -> Result<Vec<Value>, (usize, String)> {
        let results = self.converse(function, visits, entries);
        results.map_err(|cause| (self.child.row(), cause))
    }

    fn converse(
        &mut self,
        function: usize,
        visits: &[Visit],
        entries: &mut dyn Entries,
    ) -> Result<Vec<Value>, String> {
        let types = &self.opened[function];
        let invalid = || format!("its result is no valid {}, or too large", types.result);
        let (mut next, mut results) = (Some(request(function, visits, &types.parameters)), vec![]);
        while let Some(message) = next.take() {
            let reply = self.child.exchange(AGGREGATE, &message.0, self.timeout)?;
            let mut reply = Reader::new(&reply, self.memory_bytes / VALUE_BYTES);
            while let Some(tag) = reply.tag() {
                match item(tag, &mut reply, &types.result, visits.len()).ok_or_else(invalid)? {
                    Item::Result(value) => results.push(value),
                    Item::Write(visit, name, value) => entries.write(visit, name, value)?,
                    Item::Read(visit, name, is_prefix) => {
                        list(
                            &entries.read(visit, name, is_prefix)?,
                            next.insert(Writer::default()),
                        );
                    }
                    Item::Pause => list(&[], next.insert(Writer::default())),
                }
            }
        }

        let steps = visits.iter().flat_map(|visit| &visit.steps);
        let wanted = steps.filter(|step| matches!(step, Step::Evaluate)).count();
        (results.len() == wanted)
            .then_some(results)
            .ok_or_else(invalid)
    }
}
