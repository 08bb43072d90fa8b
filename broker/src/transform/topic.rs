//! The transforms of one topic: its lazily built chain, and its recent module failures.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata::image::ConfigMap;
use thalweg_metadata::record::ModuleUse;
use thalweg_metadata::transforms::{StepSpec, parse_transforms};
use thalweg_model::{ErrorCode, Tick};
use thalweg_smartmodule_host::native::Native;
use thalweg_smartmodule_host::{Chain, LookBack, Step};

use super::Transforms;
use super::library::LibraryError;
use super::status::Counters;
use super::threads::ShareId;

/// This many module failures within [`FAULTS_WINDOW`] stop a chain until its configuration changes.
const FAULTS_MAX: usize = 5;

/// See [`FAULTS_MAX`].
const FAULTS_WINDOW: Duration = Duration::from_secs(60);

/// A topic's `produce.transforms` and their error policy.
#[derive(Clone, Debug)]
pub(crate) struct ProduceChain {
    pub(crate) transforms: Rc<TopicTransforms>,
    pub(crate) refused: OnRefused,
}

/// The policy for records that a chain rejects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OnRefused {
    /// The batch is rejected, and the producer gets the reason.
    Fail,
    /// They are left out.
    Skip,
    /// They are left out and kept in this topic.
    DeadLetters(Rc<str>),
}

impl OnRefused {
    /// Reads the policy from a topic's configs.
    pub(crate) fn from_configs(configs: &ConfigMap) -> Self {
        let setting = |key: &str| configs.get(key).map(|value| value.trim());
        match setting("produce.errors.deadletterqueue.topic.name") {
            Some(topic) if !topic.is_empty() => Self::DeadLetters(topic.into()),
            Some(_) | None if setting("produce.errors.tolerance") == Some("all") => Self::Skip,
            Some(_) | None => Self::Fail,
        }
    }
}

/// A topic's chain. It lives until the topic's transforms change.
#[derive(Debug)]
pub(crate) struct TopicTransforms {
    pub(crate) share: ShareId,
    pub(crate) counters: Counters,
    /// Whether it belongs to a view that leaves rejected records out, and does not stop at them.
    pub(crate) skips_rejected: bool,
    text: Box<str>,
    modules: Arc<[ModuleUse]>,
    chain: tokio::sync::OnceCell<Arc<Chain>>,
    faults: RefCell<VecDeque<Tick>>,
    /// The last module failure, once failures have stopped the chain.
    stopped: RefCell<Option<String>>,
}

/// Why a chain does not run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChainError {
    #[error(
        "its modules failed {FAULTS_MAX} times within a minute, last with: {0}; change the topic's transforms to restart it"
    )]
    Stopped(String),
    #[error("SmartModule {name}: {cause}")]
    Module { name: String, cause: LibraryError },
    #[error("{0}")]
    Steps(String),
}

impl ChainError {
    /// The error code for a producer.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            // Only an administrator can help.
            Self::Stopped(_) | Self::Steps(_) => ErrorCode::InvalidRecord,
            Self::Module { cause, .. } => match cause {
                LibraryError::Module(_) => ErrorCode::InvalidRecord,
                LibraryError::Read(_)
                | LibraryError::Gone
                | LibraryError::Write(_)
                | LibraryError::Engine(_) => ErrorCode::KafkaStorageError,
            },
        }
    }
}

impl TopicTransforms {
    /// Creates the chain for a setting and its modules. `number` must be unique.
    pub(crate) fn new(
        text: &str,
        modules: &Arc<[ModuleUse]>,
        skips_rejected: bool,
        number: u64,
    ) -> Self {
        Self {
            share: ShareId(number),
            counters: Counters::default(),
            skips_rejected,
            text: text.into(),
            modules: Arc::clone(modules),
            chain: tokio::sync::OnceCell::new(),
            faults: RefCell::default(),
            stopped: RefCell::default(),
        }
    }

    /// Whether the chain was built from this setting and these modules.
    pub(crate) fn matches(&self, text: &str, modules: &[ModuleUse]) -> bool {
        *self.text == *text && *self.modules == *modules
    }

    /// Identifies the steps and their modules in stored state.
    pub(crate) fn fingerprint(&self) -> Vec<u8> {
        let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
        digest.update(self.text.as_bytes());
        self.modules
            .iter()
            .for_each(|module| digest.update(&module.hash));
        digest.finish().as_ref().to_vec()
    }

    /// The chain, ready to run.
    pub(crate) async fn chain(
        &self,
        transforms: &Rc<Transforms>,
    ) -> Result<Arc<Chain>, ChainError> {
        if let Some(reason) = &*self.stopped.borrow() {
            return Err(ChainError::Stopped(reason.clone()));
        }
        let chain = self
            .chain
            .get_or_try_init(|| self.build(transforms))
            .await?;
        Ok(Arc::clone(chain))
    }

    async fn build(&self, transforms: &Rc<Transforms>) -> Result<Arc<Chain>, ChainError> {
        let specs =
            parse_transforms(&self.text).map_err(|error| ChainError::Steps(error.to_string()))?;
        let mut steps = Vec::with_capacity(specs.len());
        for spec in specs {
            steps.push(self.step(transforms, spec).await?);
        }
        Ok(Arc::new(Chain { steps }))
    }

    async fn step(&self, transforms: &Rc<Transforms>, spec: StepSpec) -> Result<Step, ChainError> {
        let name = spec.uses;
        let used = self.modules.iter().find(|used| *used.name == *name);
        let Some(used) = used else {
            return match Native::new(&name, &spec.with) {
                Ok(Some(native)) => Ok(Step::Native(native)),
                Ok(None) => Err(ChainError::Steps(format!("there is no SmartModule {name}"))),
                Err(error) => Err(ChainError::Steps(error.to_string())),
            };
        };

        match transforms.module(used).await {
            Ok(module) => Ok(Step::Module {
                name,
                module,
                parameters: spec.with,
                look_back: spec.look_back.map(|back| LookBack {
                    last: back.last,
                    age: back.age,
                }),
            }),
            Err(cause) => Err(ChainError::Module { name, cause }),
        }
    }

    /// Records a module failure, and returns whether the chain is stopped.
    pub(crate) fn note_fault(&self, now: Tick, reason: &str) -> bool {
        let mut faults = self.faults.borrow_mut();
        while faults
            .front()
            .is_some_and(|&earlier| now.since(earlier) > FAULTS_WINDOW)
        {
            faults.pop_front();
        }
        faults.push_back(now);
        if faults.len() >= FAULTS_MAX {
            self.stopped.replace(Some(reason.to_owned()));
        }
        self.stopped.borrow().is_some()
    }
}
