//! The transforms of one topic: its chain, made when it is first needed, and how often its modules failed.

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
use super::threads::ShareId;

/// So many failures of modules within [`FAULTS_TIME`] stop a chain until somebody changes it.
const FAULTS_MAX: usize = 5;

/// See [`FAULTS_MAX`].
const FAULTS_TIME: Duration = Duration::from_secs(60);

/// What a topic does with records before it takes them.
#[derive(Clone, Debug)]
pub(crate) struct ProduceChain {
    pub(crate) transforms: Rc<TopicTransforms>,
    pub(crate) refused: OnRefused,
}

/// What becomes of records that a chain refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OnRefused {
    /// Their batch is refused, and the client told why.
    Fail,
    /// They are left out.
    LeaveOut,
    /// They are left out and kept in this topic.
    DeadLetters(Rc<str>),
}

impl OnRefused {
    /// What a topic's settings say.
    pub(crate) fn of(configs: &ConfigMap) -> Self {
        let given = |key: &str| configs.get(key).map(|value| value.trim());
        match given("produce.errors.deadletterqueue.topic.name") {
            Some(topic) if !topic.is_empty() => Self::DeadLetters(topic.into()),
            Some(_) | None if given("produce.errors.tolerance") == Some("all") => Self::LeaveOut,
            Some(_) | None => Self::Fail,
        }
    }
}

/// A topic's chain. It lives until the topic is told to use another.
#[derive(Debug)]
pub(crate) struct TopicTransforms {
    pub(crate) share: ShareId,
    text: Box<str>,
    modules: Arc<[ModuleUse]>,
    chain: tokio::sync::OnceCell<Arc<Chain>>,
    faults: RefCell<VecDeque<Tick>>,
    /// How its modules failed last, once that was too often.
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
    /// The chain that a setting and its modules make. `number` is another one for each.
    pub(crate) fn new(text: &str, modules: &Arc<[ModuleUse]>, number: u64) -> Self {
        Self {
            share: ShareId(number),
            text: text.into(),
            modules: Arc::clone(modules),
            chain: tokio::sync::OnceCell::new(),
            faults: RefCell::default(),
            stopped: RefCell::default(),
        }
    }

    /// Whether it is the one that a topic with these settings has.
    pub(crate) fn is_of(&self, text: &str, modules: &[ModuleUse]) -> bool {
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
        if let Some(why) = &*self.stopped.borrow() {
            return Err(ChainError::Stopped(why.clone()));
        }
        let chain = self.chain.get_or_try_init(|| self.make(transforms)).await?;
        Ok(Arc::clone(chain))
    }

    async fn make(&self, transforms: &Rc<Transforms>) -> Result<Arc<Chain>, ChainError> {
        let specs =
            parse_transforms(&self.text).map_err(|error| ChainError::Steps(error.to_string()))?;
        let mut steps = Vec::with_capacity(specs.len());
        for spec in specs {
            steps.push(self.step(transforms, spec).await?);
        }
        Ok(Arc::new(Chain { steps }))
    }

    async fn step(&self, transforms: &Rc<Transforms>, spec: StepSpec) -> Result<Step, ChainError> {
        let native = Native::new(&spec.uses, &spec.with);
        if let Some(native) = native.map_err(|error| ChainError::Steps(error.to_string()))? {
            return Ok(Step::Native(native));
        }
        let name = spec.uses;
        let used = self.modules.iter().find(|used| *used.name == *name);
        let Some(used) = used else {
            return Err(ChainError::Steps(format!("there is no SmartModule {name}")));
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

    /// Notes that a module failed; whether that stopped the chain.
    pub(crate) fn note_fault(&self, now: Tick, why: &str) -> bool {
        let mut faults = self.faults.borrow_mut();
        while faults
            .front()
            .is_some_and(|&earlier| now.since(earlier) > FAULTS_TIME)
        {
            faults.pop_front();
        }
        faults.push_back(now);
        if faults.len() >= FAULTS_MAX {
            self.stopped.replace(Some(why.to_owned()));
        }
        self.stopped.borrow().is_some()
    }
}
