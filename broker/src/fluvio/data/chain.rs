//! Builds and runs the chain of SmartModules that a client applies to its own reads or writes.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_metadata::record::ModuleUse;
use thalweg_model::Timestamp;
use thalweg_smartmodule_host::limits::STEPS_MAX;
use thalweg_smartmodule_host::native::Native;
use thalweg_smartmodule_host::{
    Chain, Item, Kind, LookBack, Module, Parameters, Session as ChainSession, Step, unpack,
};
use thalweg_wire::Str;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::data::{Invocation, ModuleKind, ModuleSource};

use super::super::session::Session;
use crate::transform::library::LibraryError;
use crate::transform::threads::ShareId;

/// The name of an unnamed module that is sent with the request.
const AD_HOC: &str = "ad hoc";

/// Instantiates the requested chain. Returns `None` if the request has no modules.
pub(super) async fn begin(
    session: &Rc<Session>,
    invocations: &[Invocation],
) -> Result<Option<Chained>, ErrorCode> {
    if invocations.is_empty() {
        return Ok(None);
    }
    if invocations.len() > STEPS_MAX {
        let many = invocations.len();
        let text = format!("{many} SmartModules in one chain; {STEPS_MAX} are allowed");
        return Err(ErrorCode::SmartModuleChainInit(Str::from(text)));
    }
    let mut steps = Vec::with_capacity(invocations.len());
    for invocation in invocations {
        steps.push(step(session, invocation).await?);
    }
    let folds = steps.iter().any(|step| match step {
        Step::Module { module, .. } => module.kind() == Kind::Aggregate,
        Step::Native(_) => false,
    });
    let mut running = ChainSession::new(&Arc::new(Chain { steps }));
    if folds {
        let first = Item {
            index: 0,
            offset: 0,
            timestamp: Timestamp::NONE,
            key: None,
            value: Some(Cow::Borrowed(first_value(invocations))),
            headers: None,
        };
        // An aggregate continues from the last value of its look-back.
        let seeded = running.look_back(&[first]);
        seeded.map_err(|fault| ErrorCode::SmartModuleChainInit(Str::from(fault.to_string())))?;
    }
    Ok(Some(Chained {
        running: Some(running),
        share: session.fluvio.transforms.new_share(),
    }))
}

/// One client's instance of a chain. It moves to a transform thread for each run.
#[derive(Debug)]
pub(super) struct Chained {
    running: Option<ChainSession>,
    share: ShareId,
}

impl Chained {
    /// The look-back that the chain needs before it processes new records.
    pub(super) fn wants(&self) -> Option<LookBack> {
        self.running
            .as_ref()
            .and_then(ChainSession::required_look_back)
    }

    /// As [`Self::run`], for new records of a topic. The chain gets their schemas, and they are counted.
    pub(super) async fn transform<T: Send + 'static>(
        &mut self,
        session: &Session,
        topic: &str,
        work: impl FnOnce(&mut ChainSession) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let transforms = &session.fluvio.transforms;
        let schemas = transforms.schemas(topic);
        let counted = self.run(session, move |chain| {
            chain.set_schemas(schemas);
            let result = work(chain);
            chain.set_schemas(None);
            (result, chain.take_tally())
        });
        let (result, tally) = counted.await?;
        transforms.count_for_client(topic, &tally);
        Ok(result)
    }

    /// Runs `work` with the chain on a transform thread.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        session: &Session,
        work: impl FnOnce(&mut ChainSession) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let lost = || ErrorCode::other("the SmartModule chain failed");
        let mut running = self.running.take().ok_or_else(lost)?;
        let marks = running.penalty_points();
        let threads = session.fluvio.transforms.threads();
        let pending = threads.run(self.share, marks, move || {
            let result = work(&mut running);
            (result, running)
        });
        let (result, running) = pending.await.ok_or_else(lost)?;
        self.running = Some(running);
        Ok(result)
    }
}

/// The initial accumulator of an aggregate, which is empty unless the client sends one.
fn first_value(invocations: &[Invocation]) -> &[u8] {
    let mut initial_values = invocations.iter().filter_map(|one| match &one.kind {
        ModuleKind::Aggregate(first) => Some(&first[..]),
        ModuleKind::Filter
        | ModuleKind::Map
        | ModuleKind::ArrayMap
        | ModuleKind::FilterMap
        | ModuleKind::Any => None,
    });
    initial_values.next().unwrap_or_default()
}

async fn step(session: &Rc<Session>, invocation: &Invocation) -> Result<Step, ErrorCode> {
    let pairs = invocation.parameters.0.iter();
    let parameters: Parameters = pairs
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect();
    let fluvio = &session.fluvio;
    let (name, module) = match &invocation.source {
        ModuleSource::Named(name) => {
            let image = fluvio.cluster.image();
            let stored = [name.to_string(), store_id(name)];
            let stored = stored.iter().find_map(|name| image.smart_module(name));
            let Some(stored) = stored else {
                return native(name, &parameters);
            };
            let used = ModuleUse {
                name: stored.name.clone(),
                hash: stored.hash,
                offset: stored.offset,
            };
            (name.to_string(), fluvio.transforms.module(&used).await)
        }
        ModuleSource::AdHoc(code) => {
            let name = invocation.name.as_deref().unwrap_or(AD_HOC).to_owned();
            let unpacked = unpack(code).map_err(LibraryError::from);
            let compiled = match unpacked {
                Ok(code) => fluvio
                    .transforms
                    .compile(code)
                    .await
                    .map(|(_, module)| module),
                Err(error) => Err(error),
            };
            (name, compiled)
        }
    };
    let invalid = |reason: String| ErrorCode::SmartModuleInvalid {
        error: Str::from(reason),
        name: Some(Str::from(&*name)),
    };
    let module = module.map_err(|error| invalid(error.to_string()))?;
    check_kind(&module, &invocation.kind).map_err(invalid)?;
    Ok(Step::Module {
        look_back: invocation.look_back.as_ref().map(|back| LookBack {
            last: back.last,
            age: back.age,
        }),
        name,
        module,
        parameters,
    })
}

/// Resolves a name to a built-in step.
fn native(name: &Str, parameters: &Parameters) -> Result<Step, ErrorCode> {
    match Native::new(name, parameters) {
        Ok(Some(native)) => Ok(Step::Native(native)),
        Ok(None) => Err(ErrorCode::SmartModuleNotFound { name: name.clone() }),
        Err(error) => Err(ErrorCode::SmartModuleInvalid {
            error: Str::from(error.to_string()),
            name: Some(name.clone()),
        }),
    }
}

/// The name under which Fluvio stores `group/name@version`.
fn store_id(name: &str) -> String {
    let parts = name.split_once('/').and_then(|(group, rest)| {
        let (name, version) = rest.split_once('@')?;
        Some(format!("{name}-{group}-{version}"))
    });
    parts.unwrap_or_else(|| name.to_owned())
}

/// Checks that a module is of the kind that the client expects.
fn check_kind(module: &Module, wanted: &ModuleKind) -> Result<(), String> {
    let wanted = match wanted {
        ModuleKind::Any => return Ok(()),
        ModuleKind::Filter => Kind::Filter,
        ModuleKind::Map => Kind::Map,
        ModuleKind::ArrayMap => Kind::ArrayMap,
        ModuleKind::FilterMap => Kind::FilterMap,
        ModuleKind::Aggregate(_) => Kind::Aggregate,
    };
    let found = module.kind();
    if found == wanted {
        Ok(())
    } else {
        let (found, wanted) = (found.name(), wanted.name());
        Err(format!("it is of the kind {found}, not {wanted}"))
    }
}
