//! A chain at work: its instances, and what its steps remember.

use std::ops::Range;
use std::sync::Arc;

use crate::chain::{Chain, LookBack, Step};
use crate::fault::Fault;
use crate::inspect::Kind;
use crate::item::Item;
use crate::memory::{Memory, StateError};
use crate::pass::{Pass, Start, State};

/// What becomes of the batch when a step refuses one of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRefusal {
    /// The first one ends the run.
    Stop,
    /// It is left out, and the rest goes on.
    LeaveOut,
}

/// A record that a step refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SmartModule {step}: {text}")]
pub struct Refused {
    /// Its place in the batch.
    pub index: u32,
    /// Its offset.
    pub offset: i64,
    /// The step.
    pub step: String,
    /// The module's own words, or how it failed at this record.
    pub text: String,
    /// Whether the module failed rather than refuse.
    pub is_fault: bool,
}

/// What a chain made of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done<'a> {
    /// What passed, in the order of the batch.
    pub items: Vec<Item<'a>>,
    /// What was refused.
    pub refused: Vec<Refused>,
}

/// Runs a chain over batches, one after the other.
#[derive(Debug)]
pub struct Session {
    chain: Arc<Chain>,
    states: Vec<State>,
    /// Records that were there before are wanted before the next ones.
    wants_past: bool,
    /// They are being shown.
    looks_back: bool,
    /// Looking back no longer changes the state that the host keeps.
    is_restored: bool,
    /// What a guest gets, written here each time.
    input: Vec<u8>,
}

/// The refusals of a run, each with its record.
type Refusals<'a> = Vec<(Refused, Item<'a>)>;

impl Session {
    /// A session that remembers nothing yet. Modules start with the first records.
    #[must_use]
    pub fn new(chain: &Arc<Chain>) -> Self {
        Self {
            chain: Arc::clone(chain),
            states: chain.steps.iter().map(|_| State::default()).collect(),
            wants_past: chain.remembers(),
            looks_back: false,
            is_restored: false,
            input: Vec::new(),
        }
    }

    /// The chain's, which this session shares with others ([`Chain::bad_marks`]).
    #[must_use]
    pub fn bad_marks(&self) -> u32 {
        self.chain.bad_marks()
    }

    /// How far back the chain wants to see before the next records; none if it has seen it or wants nothing.
    #[must_use]
    pub fn wants(&self) -> Option<LookBack> {
        if !self.wants_past {
            return None;
        }
        let steps = self.chain.steps.iter();
        let steps = steps.filter(|step| !(self.is_restored && step.has_host_state()));
        let wanted = steps.filter_map(Step::wants);
        wanted.reduce(LookBack::or)
    }

    /// Shows the chain the newest records that are there already, in one stretch or several. Whatever it remembered before the first
    /// one is forgotten, except as [`Self::restore`] says.
    ///
    /// # Errors
    /// A module refuses them or fails.
    pub fn look_back(&mut self, items: &[Item<'_>]) -> Result<(), Fault> {
        let chain = Arc::clone(&self.chain);
        let begins = !std::mem::replace(&mut self.looks_back, true);
        for (step, state) in chain.steps.iter().zip(&mut self.states) {
            if self.is_restored && step.has_host_state() {
                continue;
            }
            if begins {
                *state = State::default();
            }
            match step {
                Step::Native(native) => native.look_back(&mut state.memory, items),
                Step::Module {
                    name,
                    module,
                    parameters,
                    look_back,
                } => {
                    let outcome = if module.kind() == Kind::Aggregate {
                        // It goes on from the value that it wrote last.
                        if let Some(last) =
                            items.iter().rev().find_map(|item| item.value.as_deref())
                        {
                            state.memory.accumulate(last.to_vec());
                        }
                        Ok(())
                    } else {
                        let start = Start(module, parameters, *look_back);
                        state.look_back(start, items, &mut self.input)
                    };
                    outcome.map_err(|cause| Fault {
                        module: name.clone(),
                        index: None,
                        cause,
                    })?;
                }
            }
            state.memory.commit();
        }
        self.wants_past = false;
        Ok(())
    }

    /// Runs the chain over the records of one batch.
    ///
    /// # Errors
    /// A module failed: at a record, with [`OnRefusal::Stop`]; too often, with [`OnRefusal::LeaveOut`]; or before it saw one.
    pub fn run<'a>(
        &mut self,
        items: Vec<Item<'a>>,
        on_refusal: OnRefusal,
    ) -> Result<Done<'a>, Fault> {
        self.run_keeping_refused(items, on_refusal)
            .map(|(done, _)| done)
    }

    /// Like [`Self::run`], and returns the record of each refusal: as the refusing step received it, with the masks of later steps
    /// applied. A refused record changes no state that the host keeps, and neither does a run that fails or stops.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn run_keeping_refused<'a>(
        &mut self,
        items: Vec<Item<'a>>,
        on_refusal: OnRefusal,
    ) -> Result<(Done<'a>, Vec<Item<'a>>), Fault> {
        self.looks_back = false;
        self.memories().for_each(Memory::commit);
        let mut refusals = Vec::new();
        let passed = match on_refusal {
            OnRefusal::Stop => {
                self.run_steps(0..self.states.len(), items, on_refusal, &mut refusals)
            }
            OnRefusal::LeaveOut => self.run_tolerantly(items, &mut refusals),
        };
        if passed.is_err() || (on_refusal == OnRefusal::Stop && !refusals.is_empty()) {
            self.memories().for_each(|memory| memory.undo_to(0));
        }
        for (step, state) in self.chain.steps.iter().zip(&mut self.states) {
            state.guest.take_if(|guest| guest.is_worn());
            // Private state ends with its instance.
            self.wants_past |= step.has_private_state() && state.guest.is_none();
        }
        refusals.sort_by_key(|(refused, _)| refused.index);
        let (refused, records) = refusals.into_iter().unzip();
        Ok((
            Done {
                items: passed?,
                refused,
            },
            records,
        ))
    }

    /// Takes back the last run, whose records are not stored. Modules with private state have to look back again.
    pub fn undo(&mut self) {
        for state in &mut self.states {
            state.memory.undo_to(0);
            state.guest = None;
        }
        self.wants_past |= self.chain.steps.iter().any(Step::has_private_state);
    }

    /// What the last run changed in the state that the host keeps, for [`Self::restore`].
    #[must_use]
    pub fn changes(&self) -> Vec<u8> {
        self.encode(Memory::encode_changes)
    }

    /// All state that the host keeps, for [`Self::restore`].
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        self.encode(Memory::encode_all)
    }

    /// Applies a snapshot or changes from a session of the same chain; both may be concatenated, or empty. From now on only modules
    /// with private state look back.
    ///
    /// # Errors
    /// The bytes are malformed; the session is then of no use.
    pub fn restore(&mut self, mut bytes: &[u8]) -> Result<(), StateError> {
        self.is_restored = true;
        while let Some((step, change)) = bytes.split_first() {
            let state = self.states.get_mut(usize::from(*step)).ok_or(StateError)?;
            bytes = state.memory.apply(change).ok_or(StateError)?;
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

    fn memories(&mut self) -> impl Iterator<Item = &mut Memory> {
        self.states.iter_mut().map(|state| &mut state.memory)
    }

    fn encode(&self, encode: fn(&Memory, u8, &mut Vec<u8>)) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (state, step) in self.states.iter().zip(0..) {
            encode(&state.memory, step, &mut bytes);
        }
        bytes
    }

    /// Leaves refused records out. From the first step with state on, a batch with a refusal is run record by record, since a
    /// refused record must not affect those after it.
    fn run_tolerantly<'a>(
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
            let mut found = Vec::new();
            let passed = self.run_steps(first..end, items.clone(), policy, &mut found)?;
            if found.is_empty() {
                return Ok(passed);
            }
            self.memories().for_each(|memory| memory.undo_to(0));
        }
        let mut passed = Vec::with_capacity(items.len());
        for item in items {
            let savepoints: Vec<_> = self.memories().map(Memory::savepoint).collect();
            let before = refusals.len();
            let made = self.run_steps(first..end, vec![item], policy, refusals)?;
            if made.is_empty() && refusals.len() > before {
                for (memory, savepoint) in self.memories().zip(savepoints) {
                    memory.undo_to(savepoint);
                }
            }
            passed.extend(made);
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
            let before = refusals.len();
            let mut pass = Pass {
                step: step.name(),
                on_refusal,
                made: Vec::with_capacity(items.len()),
                refused: refusals,
            };
            match step {
                Step::Native(native) => native.run(&mut state.memory, items, &mut pass),
                Step::Module {
                    module,
                    parameters,
                    look_back,
                    ..
                } => {
                    let start = Start(module, parameters, *look_back);
                    state.run(start, &items, &mut self.input, &mut pass)?;
                }
            }
            items = pass.made;
            for (_, record) in &mut refusals[before..] {
                for later in &self.chain.steps[at + 1..] {
                    if let Step::Native(native) = later {
                        native.mask(record);
                    }
                }
            }
            if on_refusal == OnRefusal::Stop && !refusals.is_empty() {
                return Ok(Vec::new());
            }
        }
        Ok(items)
    }
}
