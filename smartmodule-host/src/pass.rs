//! Runs one step over the records of a batch.

use std::borrow::Cow;

use crate::abi;
use crate::chain::Step;
use crate::fault::{Cause, Fault};
use crate::guest::{Guest, InstanceSpec};
use crate::host_state::HostState;
use crate::inspect::Kind;
use crate::item::Item;
use crate::limits::{CALL_BYTES, FAULTS_PER_RUN_MAX};
use crate::reason::Reason;
use crate::session::{OnRefusal, Refused};
use crate::tally::Tally;
use crate::wasi::Repeatable;

/// A session's state for one step.
#[derive(Debug, Default)]
pub(crate) struct StepState {
    pub(crate) guest: Option<Guest>,
    pub(crate) host_state: HostState,
    /// Each record gets an instance of its own, because the module reads a [`Repeatable`] and could
    /// carry what it has read to the next record.
    isolates_records: bool,
}

/// The output of one step for one batch.
pub(crate) struct Pass<'p, 'a> {
    pub(crate) step: &'p str,
    pub(crate) on_refusal: OnRefusal,
    /// Every run over these records must give the same result, as in a view.
    pub(crate) is_repeatable: bool,
    pub(crate) emitted: Vec<Item<'a>>,
    pub(crate) refused: &'p mut Vec<(Refused, Item<'a>)>,
    /// Whether the chain may hide something that this step sees.
    pub(crate) hides: bool,
}

impl<'a> Pass<'_, 'a> {
    /// Records a refusal. Returns whether to continue with the other records.
    pub(crate) fn refuse(&mut self, item: &Item<'a>, reason: Reason) -> bool {
        self.record_refusal(item, reason, false);
        self.on_refusal == OnRefusal::LeaveOut
    }

    /// Whether a refusal has ended the run.
    pub(crate) fn is_stopped(&self) -> bool {
        self.on_refusal == OnRefusal::Stop && !self.refused.is_empty()
    }

    /// Counts the records that the step dropped of its `inputs`. The refusals from `first_refusal` on
    /// are its own.
    pub(crate) fn tally(&self, step: &Step, inputs: usize, first_refusal: usize) -> Tally {
        let refused = &self.refused[first_refusal..];
        let failed = refused.len();
        // A module's array-map does not say which input an output belongs to.
        let kept = if matches!(step, Step::Native(_)) && step.multiplies() {
            self.emitted.chunk_by(|a, b| a.index == b.index).count()
        } else {
            self.emitted.len()
        };
        let last_error = refused.last().map(|(last, _)| &last.discreet_text);
        Tally {
            filtered: inputs.saturating_sub(kept + failed),
            failed,
            last_error: last_error.map(|text| format!("{}: {text}", self.step)),
            ..Tally::default()
        }
    }

    fn record_refusal(&mut self, item: &Item<'a>, reason: Reason, is_fault: bool) {
        let refused = Refused {
            index: item.index,
            offset: item.offset,
            step: self.step.to_owned(),
            discreet_text: if self.hides {
                reason.discreet()
            } else {
                reason.text.clone()
            },
            is_unbound: reason.is_unbound,
            text: reason.text,
            is_fault,
            is_misfit: false,
            is_withheld: false,
        };
        self.refused.push((refused, item.clone()));
    }

    /// A module failed at this one record.
    pub(crate) fn fail(&mut self, item: &Item<'a>, cause: Cause) -> Result<(), Fault> {
        let faults = self.refused.iter().filter(|(refused, _)| refused.is_fault);
        if self.on_refusal == OnRefusal::Stop || faults.count() + 1 >= FAULTS_PER_RUN_MAX {
            return Err(self.fault(Some(item.index), cause));
        }
        self.record_refusal(item, Reason::plain(cause.to_string()), true);
        Ok(())
    }

    pub(crate) fn fault(&self, index: Option<u32>, cause: Cause) -> Fault {
        Fault {
            module: self.step.to_owned(),
            index,
            cause,
        }
    }
}

impl StepState {
    fn guest(&mut self, spec: InstanceSpec<'_>) -> Result<&mut Guest, Cause> {
        let has_private_state = spec.module.facts().has_look_back;
        if !has_private_state && self.guest.as_ref().is_some_and(Guest::needs_renewal) {
            self.guest = None;
        }
        match &mut self.guest {
            Some(guest) => Ok(guest),
            none => Ok(none.insert(Guest::start(spec)?)),
        }
    }

    pub(crate) fn look_back(
        &mut self,
        spec: InstanceSpec<'_>,
        items: &[Item<'_>],
        input: &mut Vec<u8>,
    ) -> Result<(), Cause> {
        let guest = self.guest(spec)?;
        if !spec.module.facts().has_look_back {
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

    /// Splits the records into calls. A failed call is split further until the faulting record is
    /// found.
    pub(crate) fn run<'a>(
        &mut self,
        spec: InstanceSpec<'_>,
        items: &[Item<'a>],
        input: &mut Vec<u8>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        let module = spec.module;
        let mut at = 0;
        let mut records_max = usize::MAX;
        while at < items.len() {
            if items[at].value.is_none() {
                // A module would take a tombstone for an empty value.
                pass.emitted.push(items[at].clone());
                at += 1;
                continue;
            }

            if self.isolates_records {
                (self.guest, records_max) = (None, 1);
            }
            let chunk = &items[at..at + chunk_len(&items[at..], records_max, true)];
            let before = pass.emitted.len();
            let outcome = self.call(spec, chunk, input, pass);
            let repeatable = self.guest.as_mut().and_then(Guest::repeatable);
            if !self.isolates_records && repeatable.is_some_and(|it| it.is_used) {
                self.isolates_records = true;
                pass.emitted.truncate(before);
                continue;
            }
            match outcome {
                Ok(None) => {
                    at += chunk.len();
                    records_max = records_max.saturating_mul(2);
                }
                Ok(Some((position, text))) => {
                    if !pass.refuse(&chunk[position], Reason::of_program(text)) {
                        return Ok(());
                    }
                    at += position + 1;
                    // Use smaller calls, because each further refusal resends all the records after
                    // it.
                    records_max = (chunk.len() / 4).max(1);
                }
                Err(cause) => {
                    self.guest = None;
                    let is_startup_failure =
                        cause.is_temporary() || matches!(cause, Cause::Init(_));
                    if is_startup_failure || module.facts().has_look_back {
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

    /// Makes one call. Returns the position and message of a refused record, if any.
    fn call<'a>(
        &mut self,
        spec: InstanceSpec<'_>,
        chunk: &[Item<'a>],
        input: &mut Vec<u8>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<Option<(usize, String)>, Cause> {
        let kind = spec.module.kind();
        let aggregates = kind == Kind::Aggregate;
        let deltas = deltas(chunk);
        let accumulator = aggregates.then_some(self.host_state.accumulator());
        abi::records_input(input, chunk, &deltas, accumulator);

        let of_record = self.isolates_records.then(|| Repeatable::of(&chunk[0]));
        let guest = self.guest(spec)?;
        if let Some(repeatable) = guest.repeatable() {
            *repeatable = of_record.unwrap_or_default();
        }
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

        let processed = refused
            .as_ref()
            .map_or(chunk.len(), |(position, _)| *position);
        let before = pass.emitted.len();
        let collected = collect_output(
            kind,
            &output.records,
            &chunk[..processed],
            &deltas,
            &mut pass.emitted,
        );
        if let Err(cause) = collected {
            pass.emitted.truncate(before);
            return Err(cause);
        }

        if aggregates {
            let accumulator = output.accumulator.to_vec();
            self.host_state.accumulate(accumulator);
        }
        Ok(refused)
    }
}

/// Matches a guest's output records to their inputs and appends them to `emitted`.
fn collect_output<'a>(
    kind: Kind,
    records: &[abi::OutputRecord<'_>],
    chunk: &[Item<'a>],
    deltas: &[i64],
    emitted: &mut Vec<Item<'a>>,
) -> Result<(), Cause> {
    if kind == Kind::ArrayMap {
        // The guest does not report which input each output came from.
        let first = chunk.first();
        emitted.extend(records.iter().filter_map(|record| {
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
        emitted.push(item);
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

/// The number of records that fit in one call, at least one.
fn chunk_len(items: &[Item<'_>], records_max: usize, stops_at_tombstones: bool) -> usize {
    let mut bytes = 0;
    let fits = items.iter().take(records_max.max(1)).take_while(|item| {
        bytes += abi::record_bytes(item);
        bytes <= CALL_BYTES && !(stops_at_tombstones && item.value.is_none())
    });
    fits.count().max(1)
}

/// The offset deltas that the guest sees. Uses indexes instead if an earlier step produced
/// duplicate offsets.
fn deltas(chunk: &[Item<'_>]) -> Vec<i64> {
    let first = chunk[0].offset;
    let ascending = chunk.windows(2).all(|pair| pair[0].offset < pair[1].offset);
    let indexed = chunk.iter().zip(0..);
    indexed
        .map(|(item, index)| {
            if ascending {
                item.offset - first
            } else {
                index
            }
        })
        .collect()
}
