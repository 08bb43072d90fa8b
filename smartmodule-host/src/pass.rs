//! One step at work on the records of a batch.

use std::borrow::Cow;

use crate::abi;
use crate::chain::LookBack;
use crate::fault::{Cause, Fault};
use crate::guest::Guest;
use crate::inspect::Kind;
use crate::item::Item;
use crate::limits::{CALL_BYTES, FAULTS_PER_RUN_MAX};
use crate::memory::Memory;
use crate::module::{Module, Parameters};
use crate::session::{OnRefusal, Refused};

/// What a session has of one step.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) guest: Option<Guest>,
    pub(crate) memory: Memory,
}

/// One step's way through the records of a batch.
pub(crate) struct Pass<'p, 'a> {
    pub(crate) step: &'p str,
    pub(crate) on_refusal: OnRefusal,
    pub(crate) made: Vec<Item<'a>>,
    pub(crate) refused: &'p mut Vec<(Refused, Item<'a>)>,
}

impl<'a> Pass<'_, 'a> {
    /// Notes a record that is refused; whether the others go on.
    pub(crate) fn refuse(&mut self, item: &Item<'a>, text: String) -> bool {
        self.note(item, text, false);
        self.on_refusal == OnRefusal::LeaveOut
    }

    fn note(&mut self, item: &Item<'a>, text: String, is_fault: bool) {
        let refused = Refused {
            index: item.index,
            offset: item.offset,
            step: self.step.to_owned(),
            text,
            is_fault,
        };
        self.refused.push((refused, item.clone()));
    }

    /// A module failed at this one record.
    fn fail(&mut self, item: &Item<'a>, cause: Cause) -> Result<(), Fault> {
        let faults = self.refused.iter().filter(|(refused, _)| refused.is_fault);
        if self.on_refusal == OnRefusal::Stop || faults.count() + 1 >= FAULTS_PER_RUN_MAX {
            return Err(self.fault(Some(item.index), cause));
        }
        self.note(item, cause.to_string(), true);
        Ok(())
    }

    fn fault(&self, index: Option<u32>, cause: Cause) -> Fault {
        Fault {
            module: self.step.to_owned(),
            index,
            cause,
        }
    }
}

/// What an instance is made of.
#[derive(Clone, Copy)]
pub(crate) struct Start<'c>(
    pub(crate) &'c Module,
    pub(crate) &'c Parameters,
    pub(crate) Option<LookBack>,
);

impl State {
    fn guest(
        &mut self,
        Start(module, parameters, look_back): Start<'_>,
    ) -> Result<&mut Guest, Cause> {
        let keeps_past = module.facts().has_look_back;
        if !keeps_past && self.guest.as_ref().is_some_and(Guest::is_worn) {
            self.guest = None;
        }
        match &mut self.guest {
            Some(guest) => Ok(guest),
            none => Ok(none.insert(Guest::start(module, parameters, look_back)?)),
        }
    }

    pub(crate) fn look_back(
        &mut self,
        start: Start<'_>,
        items: &[Item<'_>],
        input: &mut Vec<u8>,
    ) -> Result<(), Cause> {
        let guest = self.guest(start)?;
        if !start.0.facts().has_look_back {
            return Ok(());
        }
        let mut rest = items;
        while !rest.is_empty() {
            let (chunk, after) = rest.split_at(chunk_len(rest, usize::MAX, false));
            abi::records_input(input, chunk, &deltas(chunk), None);
            guest.look_back(input)?;
            rest = after;
        }
        Ok(())
    }

    /// Cuts the records into calls. One that fails is cut again, until the record is found at which it does.
    pub(crate) fn run<'a>(
        &mut self,
        start: Start<'_>,
        items: &[Item<'a>],
        input: &mut Vec<u8>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        let module = start.0;
        let mut at = 0;
        let mut records_max = usize::MAX;
        while at < items.len() {
            if items[at].value.is_none() {
                // A module would take a tombstone for an empty value.
                pass.made.push(items[at].clone());
                at += 1;
                continue;
            }
            let chunk = &items[at..at + chunk_len(&items[at..], records_max, true)];
            match self.call(start, chunk, input, pass) {
                Ok(None) => {
                    at += chunk.len();
                    records_max = records_max.saturating_mul(2);
                }
                Ok(Some((position, text))) => {
                    if !pass.refuse(&chunk[position], text) {
                        return Ok(());
                    }
                    at += position + 1;
                    // More may follow, and each costs a call with all that stands behind it.
                    records_max = (chunk.len() / 4).max(1);
                }
                Err(cause) => {
                    self.guest = None;
                    let is_ours = matches!(cause, Cause::NoInstance(_) | Cause::Init(_));
                    if is_ours || module.facts().has_look_back {
                        return Err(pass.fault(None, cause));
                    }
                    if let [only] = chunk {
                        pass.fail(only, cause)?;
                        at += 1;
                    } else {
                        records_max = (chunk.len() / 4).max(1);
                    }
                }
            }
        }
        Ok(())
    }

    /// One call; the position and text of the record that was refused, if one was.
    fn call<'a>(
        &mut self,
        start: Start<'_>,
        chunk: &[Item<'a>],
        input: &mut Vec<u8>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<Option<(usize, String)>, Cause> {
        let kind = start.0.kind();
        let aggregates = kind == Kind::Aggregate;
        let deltas = deltas(chunk);
        let accumulator = aggregates.then_some(self.memory.accumulator());
        abi::records_input(input, chunk, &deltas, accumulator);
        let guest = self.guest(start)?;
        let output = abi::output(guest.process(input)?, aggregates)?;
        let refused = match output.refused {
            None => None,
            Some(error) => {
                let delta = error.offset.wrapping_sub(chunk[0].offset);
                let position = deltas.binary_search(&delta).map_err(|_unknown| {
                    Cause::Nonsense("an error refers to a record that was not in the input")
                })?;
                Some((position, error.text))
            }
        };
        let worked_on = refused
            .as_ref()
            .map_or(chunk.len(), |(position, _)| *position);
        let before = pass.made.len();
        let taken = take(
            kind,
            &output.records,
            (&chunk[..worked_on], &deltas),
            &mut pass.made,
        );
        if let Err(cause) = taken {
            pass.made.truncate(before);
            return Err(cause);
        }
        if aggregates {
            let accumulator = output.accumulator.to_vec();
            self.memory.accumulate(accumulator);
        }
        Ok(refused)
    }
}

/// Adds what a guest made to what passed.
fn take<'a>(
    kind: Kind,
    records: &[abi::Made<'_>],
    (chunk, deltas): (&[Item<'a>], &[i64]),
    made: &mut Vec<Item<'a>>,
) -> Result<(), Cause> {
    if kind == Kind::ArrayMap {
        // The guest does not say what it made of which record.
        let first = chunk.first();
        made.extend(records.iter().filter_map(|record| {
            Some(Item {
                key: record.key.map(|key| Cow::Owned(key.to_vec())),
                value: Some(Cow::Owned(record.value.to_vec())),
                headers: None,
                ..first?.clone()
            })
        }));
        return Ok(());
    }
    let mut next = 0;
    for record in records {
        let found = deltas[next..chunk.len()].binary_search(&record.offset_delta);
        let position = next
            + found.map_err(|_other| {
                Cause::Nonsense("output records have unknown offsets or are out of order")
            })?;
        let mut item = chunk[position].clone();
        if kind != Kind::Filter {
            item.key = record.key.map(|key| Cow::Owned(key.to_vec()));
            item.value = Some(Cow::Owned(record.value.to_vec()));
        }
        made.push(item);
        next = position + 1;
    }
    let keeps_all = matches!(kind, Kind::Map | Kind::Aggregate);
    if keeps_all && records.len() != chunk.len() {
        return Err(Cause::Nonsense(
            "it dropped records, which this kind of module must not do",
        ));
    }
    Ok(())
}

/// How many of the records go into one call: as many as its bytes hold, and one at least.
fn chunk_len(items: &[Item<'_>], records_max: usize, stops_at_tombstones: bool) -> usize {
    let mut bytes = 0;
    let fits = items.iter().take(records_max.max(1)).take_while(|item| {
        bytes += abi::record_bytes(item);
        bytes <= CALL_BYTES && !(stops_at_tombstones && item.value.is_none())
    });
    fits.count().max(1)
}

/// What the guest sees as distance from the first record: by offset, or by place where a step before made several records
/// of one.
fn deltas(chunk: &[Item<'_>]) -> Vec<i64> {
    let first = chunk[0].offset;
    let ascending = chunk.windows(2).all(|pair| pair[0].offset < pair[1].offset);
    let places = chunk.iter().zip(0..);
    places
        .map(|(item, place)| {
            if ascending {
                item.offset - first
            } else {
                place
            }
        })
        .collect()
}
