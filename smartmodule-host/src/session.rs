//! A running chain, with its module instances and the state of its steps.

use std::ops::Range;
use std::sync::Arc;

use crate::chain::{Chain, LookBack, Step};
use crate::fault::{Cause, Fault};
use crate::guest::InstanceSpec;
use crate::host_state::{HostState, StateError};
use crate::inspect::Kind;
use crate::item::Item;
use crate::native::concealment::{conceal, hides};
use crate::pass::{Pass, StepState};
use crate::schemas::{SchemaReader, SchemaSource};
use crate::tally::Tally;

/// The policy for a record that a step refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRefusal {
    /// The first refusal ends the run.
    Stop,
    /// The record is skipped and the run continues.
    LeaveOut,
}

/// A record that a step refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SmartModule {step}: {text}")]
pub struct Refused {
    /// Its index in the batch.
    pub index: u32,
    /// Its offset.
    pub offset: i64,
    /// The step.
    pub step: String,
    /// The module's error message, or a description of its fault.
    pub text: String,
    /// The same for logs and dead letters. It quotes nothing that the chain would hide.
    pub discreet_text: String,
    /// Whether the step cannot work with the record's schema at all.
    pub is_unbound: bool,
    /// Whether its dead letter has an empty value, because the hidden parts could not be taken out.
    pub is_withheld: bool,
    /// Whether the module faulted instead of returning an error.
    pub is_fault: bool,
    /// Whether the result of a program, such as that of `jq`, does not fit the record's schema.
    pub is_misfit: bool,
}

impl Refused {
    /// The step and [`Self::discreet_text`].
    #[must_use]
    pub fn discreetly(&self) -> String {
        format!("SmartModule {}: {}", self.step, self.discreet_text)
    }
}

/// The output of a chain for one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChainOutput<'a> {
    /// The output records, in batch order.
    pub items: Vec<Item<'a>>,
    /// The refused records.
    pub refused: Vec<Refused>,
}

/// Runs a chain over batches, one after the other.
#[derive(Debug)]
pub struct Session {
    chain: Arc<Chain>,
    states: Vec<StepState>,
    /// A look-back is required before the next run.
    needs_look_back: bool,
    /// A look-back is in progress.
    is_looking_back: bool,
    /// Looking back no longer changes the state that the host keeps.
    is_restored: bool,
    /// See [`Self::repeatable`].
    is_repeatable: bool,
    /// See [`Self::set_discreet`].
    is_discreet: bool,
    /// A reusable buffer for guest input.
    input: Vec<u8>,
    schemas: SchemaReader,
    /// The counts since [`Self::take_tally`].
    tally: Tally,
}

/// The refusals of a run, each with its record.
type Refusals<'a> = Vec<(Refused, Item<'a>)>;

impl Session {
    /// A session with empty state. Modules are instantiated on first use.
    #[must_use]
    pub fn new(chain: &Arc<Chain>) -> Self {
        Self {
            chain: Arc::clone(chain),
            states: chain.steps.iter().map(|_| StepState::default()).collect(),
            needs_look_back: chain.is_stateful(),
            is_looking_back: false,
            is_restored: false,
            is_repeatable: false,
            is_discreet: false,
            input: Vec::new(),
            schemas: SchemaReader::default(),
            tally: Tally::default(),
        }
    }

    /// A session for a view, whose steps must be stateless. The time that a module reads is the
    /// record's timestamp, and its random bytes are derived from the record.
    #[must_use]
    pub fn repeatable(chain: &Arc<Chain>) -> Self {
        Self {
            is_repeatable: true,
            ..Self::new(chain)
        }
    }

    /// Its chain.
    #[must_use]
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Sets where the next runs find the schemas of their records.
    pub fn set_schemas(&mut self, source: Option<Arc<dyn SchemaSource>>) {
        self.schemas = SchemaReader::new(source);
    }

    /// Makes it a part of a longer chain that hides fields, so that no refusal quotes a record.
    pub fn set_discreet(&mut self) {
        self.is_discreet = true;
    }

    /// Takes out of a record what the whole chain would hide, without running it. The value is empty
    /// if that cannot be told.
    ///
    /// # Errors
    /// The registry is unavailable.
    pub fn conceal(&mut self, item: &mut Item<'_>) -> Result<(), Cause> {
        conceal(&self.chain.steps, &mut self.schemas, item).map(drop)
    }

    /// Returns the counts of the runs since the last call.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    /// The chain's penalty points, shared with other sessions ([`Chain::penalty_points`]).
    #[must_use]
    pub fn penalty_points(&self) -> u32 {
        self.chain.penalty_points()
    }

    /// The look-back required before the next run; `None` if it is done or not needed.
    #[must_use]
    pub fn required_look_back(&self) -> Option<LookBack> {
        if !self.needs_look_back {
            return None;
        }
        let steps = self.chain.steps.iter();
        let steps = steps.filter(|step| !(self.is_restored && step.has_host_state()));
        let wanted = steps.filter_map(Step::required_look_back);
        wanted.reduce(LookBack::union)
    }

    /// Feeds the newest existing records to the chain, in one call or several. The first call
    /// resets all state, except state loaded by [`Self::restore`].
    ///
    /// # Errors
    /// A module refuses the records or fails.
    pub fn look_back(&mut self, items: &[Item<'_>]) -> Result<(), Fault> {
        let chain = Arc::clone(&self.chain);
        let is_first_call = !std::mem::replace(&mut self.is_looking_back, true);

        for (at, (step, state)) in chain.steps.iter().zip(&mut self.states).enumerate() {
            if self.is_restored && step.has_host_state() {
                continue;
            }
            if is_first_call {
                *state = StepState::default();
            }

            match step {
                Step::Native(native) => native.look_back(&mut state.host_state, items),
                Step::Module {
                    name,
                    module,
                    parameters,
                    look_back,
                } => {
                    let outcome = if module.kind() == Kind::Aggregate {
                        // An aggregate resumes from the last value it wrote.
                        if let Some(last) =
                            items.iter().rev().find_map(|item| item.value.as_deref())
                        {
                            state.host_state.accumulate(last.to_vec());
                        }
                        Ok(())
                    } else {
                        let spec = InstanceSpec {
                            name,
                            module,
                            parameters,
                            look_back: *look_back,
                            is_repeatable: self.is_repeatable,
                            is_muted: hides(&chain.steps[at..]),
                        };
                        state.look_back(spec, items, &mut self.input)
                    };
                    outcome.map_err(|cause| Fault {
                        module: name.clone(),
                        index: None,
                        cause,
                    })?;
                }
            }
            state.host_state.commit();
        }
        self.needs_look_back = false;
        Ok(())
    }

    /// Runs the chain over the records of one batch.
    ///
    /// # Errors
    /// A module failed before its first record, on any record with [`OnRefusal::Stop`], or too
    /// often with [`OnRefusal::LeaveOut`].
    pub fn run<'a>(
        &mut self,
        items: Vec<Item<'a>>,
        on_refusal: OnRefusal,
    ) -> Result<ChainOutput<'a>, Fault> {
        self.run_keeping_refused(items, on_refusal)
            .map(|(output, _)| output)
    }

    /// Like [`Self::run`], and returns each record that is left out: as the refusing step received
    /// it, without what the rest of the chain would hide. A refused record changes no state that the host
    /// keeps, and neither does a run that fails or stops.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn run_keeping_refused<'a>(
        &mut self,
        items: Vec<Item<'a>>,
        on_refusal: OnRefusal,
    ) -> Result<(ChainOutput<'a>, Vec<Item<'a>>), Fault> {
        self.is_looking_back = false;
        self.host_states().for_each(HostState::commit);

        let mut refusals = Vec::new();
        let (earlier, read) = (self.take_tally(), items.len());
        let passed = match on_refusal {
            OnRefusal::Stop => {
                self.run_steps(0..self.states.len(), items, on_refusal, &mut refusals)
            }
            OnRefusal::LeaveOut => self.run_skipping_refused(items, &mut refusals),
        };

        let is_stopped = on_refusal == OnRefusal::Stop && !refusals.is_empty();
        let of_steps = std::mem::replace(&mut self.tally, earlier);
        self.tally.add(match &passed {
            // These records are counted when the run is repeated.
            Err(fault) if fault.cause.is_temporary() => Tally::rejected(0, fault.to_string()),
            Err(fault) => Tally::rejected(read, fault.to_string()),
            Ok(_) if is_stopped => Tally::rejected(read, of_steps.last_error.unwrap_or_default()),
            Ok(output) => Tally {
                read,
                passed: output.len(),
                ..of_steps
            },
        });

        if passed.is_err() || is_stopped {
            self.host_states()
                .for_each(|host_state| host_state.undo_to(0));
        }

        for (step, state) in self.chain.steps.iter().zip(&mut self.states) {
            state.guest.take_if(|guest| guest.needs_renewal());
            // Private state ends with its instance.
            self.needs_look_back |= step.has_private_state() && state.guest.is_none();
        }

        refusals.sort_by_key(|(refused, _)| refused.index);
        let (refused, records) = refusals.into_iter().unzip();
        Ok((
            ChainOutput {
                items: passed?,
                refused,
            },
            records,
        ))
    }

    /// Undoes the last run when its records were not stored. Modules with private state must look
    /// back again.
    pub fn undo(&mut self) {
        for state in &mut self.states {
            state.host_state.undo_to(0);
            state.guest = None;
        }
        self.needs_look_back |= self.chain.steps.iter().any(Step::has_private_state);
    }

    /// The last run's changes to the host state, for [`Self::restore`].
    #[must_use]
    pub fn changes(&self) -> Vec<u8> {
        self.encode(HostState::encode_changes)
    }

    /// All state that the host keeps, for [`Self::restore`].
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        self.encode(HostState::encode_all)
    }

    /// Applies a snapshot or changes from a session of the same chain; both may be concatenated, or
    /// empty. From now on only modules with private state look back.
    ///
    /// # Errors
    /// The bytes are malformed; the session is then of no use.
    pub fn restore(&mut self, mut bytes: &[u8]) -> Result<(), StateError> {
        self.is_restored = true;
        while let Some((step, change)) = bytes.split_first() {
            let state = self.states.get_mut(usize::from(*step)).ok_or(StateError)?;
            bytes = state.host_state.apply(change).ok_or(StateError)?;
        }
        Ok(())
    }

    /// Ends the instances of modules without private state; the next run starts new ones.
    pub fn release_instances(&mut self) {
        for (step, state) in self.chain.steps.iter().zip(&mut self.states) {
            if !step.has_private_state() {
                state.guest = None;
            }
        }
    }

    fn host_states(&mut self) -> impl Iterator<Item = &mut HostState> {
        self.states.iter_mut().map(|state| &mut state.host_state)
    }

    fn encode(&self, encode: fn(&HostState, u8, &mut Vec<u8>)) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (state, step) in self.states.iter().zip(0..) {
            encode(&state.host_state, step, &mut bytes);
        }
        bytes
    }

    /// Leaves refused records out. From the first step with state on, a batch with a refusal is run
    /// record by record, since a refused record must not affect those after it.
    fn run_skipping_refused<'a>(
        &mut self,
        items: Vec<Item<'a>>,
        refusals: &mut Refusals<'a>,
    ) -> Result<Vec<Item<'a>>, Fault> {
        let policy = OnRefusal::LeaveOut;
        let end = self.states.len();
        let first = self.chain.steps.iter().position(Step::has_host_state);
        let Some(first) = first.filter(|first| first + 1 < end) else {
            return self.run_steps(0..end, items, policy, refusals);
        };

        let items = self.run_steps(0..first, items, policy, refusals)?;
        // Private state cannot be undone, so such a module gets no trial run.
        if !self.chain.steps[first..]
            .iter()
            .any(Step::has_private_state)
        {
            let (mut found, before_trial) = (Vec::new(), self.tally.clone());
            let passed = self.run_steps(first..end, items.clone(), policy, &mut found)?;
            if found.is_empty() {
                return Ok(passed);
            }
            self.tally = before_trial;
            self.host_states()
                .for_each(|host_state| host_state.undo_to(0));
        }

        let mut passed = Vec::with_capacity(items.len());
        for item in items {
            let savepoints: Vec<_> = self.host_states().map(HostState::savepoint).collect();
            let before = refusals.len();
            let emitted = self.run_steps(first..end, vec![item], policy, refusals)?;
            if emitted.is_empty() && refusals.len() > before {
                for (host_state, savepoint) in self.host_states().zip(savepoints) {
                    host_state.undo_to(savepoint);
                }
            }
            passed.extend(emitted);
        }
        Ok(passed)
    }

    fn run_steps<'a>(
        &mut self,
        steps: Range<usize>,
        mut items: Vec<Item<'a>>,
        on_refusal: OnRefusal,
        refusals: &mut Refusals<'a>,
    ) -> Result<Vec<Item<'a>>, Fault> {
        for at in steps {
            let (step, state) = (&self.chain.steps[at], &mut self.states[at]);
            let (before, inputs) = (refusals.len(), items.len());
            let mut pass = Pass {
                step: step.name(),
                on_refusal,
                is_repeatable: self.is_repeatable,
                emitted: Vec::with_capacity(items.len()),
                refused: refusals,
                hides: self.is_discreet || hides(&self.chain.steps[at..]),
            };
            match step {
                Step::Native(native) => {
                    native.run(&mut state.host_state, &mut self.schemas, items, &mut pass)?;
                }
                Step::Module {
                    name,
                    module,
                    parameters,
                    look_back,
                } => {
                    let spec = InstanceSpec {
                        name,
                        module,
                        parameters,
                        look_back: *look_back,
                        is_repeatable: self.is_repeatable,
                        is_muted: pass.hides,
                    };
                    state.run(spec, &items, &mut self.input, &mut pass)?;
                }
            }
            self.tally.add(pass.tally(step, inputs, before));
            items = pass.emitted;
            if self.is_discreet {
                for (refused, _) in &mut refusals[before..] {
                    refused.text.clone_from(&refused.discreet_text);
                }
            }
            if on_refusal == OnRefusal::Stop && !refusals.is_empty() {
                return Ok(Vec::new());
            }
            for (refused, record) in &mut refusals[before..] {
                let concealed = conceal(&self.chain.steps[at..], &mut self.schemas, record);
                refused.is_withheld = !concealed.map_err(|cause| Fault {
                    module: refused.step.clone(),
                    index: None,
                    cause,
                })?;
            }
        }
        Ok(items)
    }
}
