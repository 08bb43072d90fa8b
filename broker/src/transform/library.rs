//! SmartModules by what they are: their bytes in the topic `__smartmodules`, and compiled ones in memory.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::rc::Rc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use thalweg_metadata::Controller;
use thalweg_metadata::controller::{CreateTopics, Outcome, Refusal, StoreSmartModule};
use thalweg_metadata::record::{ModuleUse, SmartModuleStored};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::compression::Compression;
use thalweg_model::{ErrorCode, Offset, SMARTMODULES_TOPIC};
use thalweg_replica::{Isolation, ReadRequest};
use thalweg_smartmodule_host::{Engine, Kind, Module, ModuleError, ModuleHash, inspect, unpack};
use tokio::sync::oneshot;

use super::threads::ShareId;
use super::{Transforms, compiler};
use crate::partition::scan::{ScanError, batches_of};
use crate::peers::Subject;
use crate::random::random_uuid;

/// Where compiled modules are kept, in the data directory.
const CACHE: &str = "smartmodules";

/// Compiled modules that are kept in memory, 200 KB each.
const COMPILED_MAX: usize = 64;

/// Whoever reads modules has a turn like every chain.
const COMPILING: ShareId = ShareId(0);

/// A node asks the leader of the modules' topic for one: offset and hash, and the answer is the module, or nothing.
const MODULE: Subject = Subject(41);

/// How long the answer is awaited: it is in memory or one read away.
const PATIENCE: Duration = Duration::from_secs(10);

/// Why a module is not at hand.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LibraryError {
    #[error(transparent)]
    Module(#[from] ModuleError),
    #[error("its bytes cannot be read: {0}")]
    Read(#[from] ScanError),
    #[error("its bytes are not in {SMARTMODULES_TOPIC}: was that topic deleted?")]
    Gone,
    #[error("its bytes cannot be stored: {0}")]
    Write(String),
    #[error("cannot start the WebAssembly runtime: {0}")]
    Engine(String),
}

impl LibraryError {
    /// The error for an admin client.
    pub(crate) fn refusal(&self) -> Refusal {
        let code = match self {
            Self::Module(_) => ErrorCode::InvalidRequest,
            Self::Read(_) | Self::Gone | Self::Write(_) | Self::Engine(_) => {
                ErrorCode::KafkaStorageError
            }
        };
        Refusal::new(code, self.to_string())
    }
}

/// The modules that this node has ready.
#[derive(Debug, Default)]
pub(crate) struct Library {
    engine: OnceCell<Engine>,
    compiled: RefCell<BTreeMap<ModuleHash, Module>>,
    /// Held by the one who compiles: two at a time would only take the processor from others.
    compiling: tokio::sync::Mutex<()>,
}

/// A module that somebody wants to store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewModule<'a> {
    pub(crate) name: &'a str,
    /// May be gzipped.
    pub(crate) bytes: &'a [u8],
    /// The name may mean another already.
    pub(crate) replace: bool,
    /// Only say whether it could be stored.
    pub(crate) validate_only: bool,
}

impl Transforms {
    /// Stores a module under a name, after it was checked and compiled.
    pub(crate) async fn store_module(
        self: &Rc<Self>,
        new: NewModule<'_>,
    ) -> Result<SmartModuleStored, Refusal> {
        let check = |controller: &Controller<'_>| Outcome {
            records: Vec::new(),
            reply: controller.check_smart_module(new.name, new.replace),
        };
        self.cluster
            .command(check)
            .await
            .map_err(|error| error.refusal())??;
        let refused = |error: LibraryError| error.refusal();
        let bytes = unpack(new.bytes).map_err(|error| refused(error.into()))?;
        let (hash, module) = self.compile(bytes.clone()).await.map_err(refused)?;
        let mut stored = SmartModuleStored {
            name: new.name.into(),
            hash: hash.0,
            offset: -1,
            bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
            kind: module.kind().name().into(),
            remembers: module.kind() == Kind::Aggregate || module.facts().has_look_back,
            at: self.clock.now().wall,
        };
        if new.validate_only {
            return Ok(stored);
        }
        stored.offset = match self
            .cluster
            .image()
            .smart_modules()
            .find(|known| known.hash == hash.0)
        {
            Some(known) => known.offset,
            None => self
                .store_module_bytes(hash, &bytes)
                .await
                .map_err(refused)?,
        };
        let command = StoreSmartModule {
            module: stored.clone(),
            replace: new.replace,
        };
        let stored_now = self
            .cluster
            .command(|controller| controller.store_smart_module(command))
            .await;
        stored_now.map_err(|error| error.refusal())??;
        Ok(stored)
    }

    /// Makes the topic that holds modules, when it is first needed.
    async fn create_smartmodules(self: &Rc<Self>) -> Result<(), String> {
        if self.cluster.route(SMARTMODULES_TOPIC).is_some() {
            return Ok(());
        }
        let created = self.cluster.command(|controller| {
            let command = CreateTopics {
                topics: vec![controller.automatic_topic(SMARTMODULES_TOPIC)],
                validate_only: false,
            };
            controller.create_topics(&command, &mut random_uuid)
        });
        created.await.map(drop).map_err(|error| error.to_string())
    }

    async fn engine(&self) -> Result<Engine, LibraryError> {
        let library = &self.library;
        if let Some(engine) = library.engine.get() {
            return Ok(engine.clone());
        }
        let cache: PathBuf = self.config.data().join(CACHE);
        let made = self.threads.run(COMPILING, 0, move || {
            std::fs::create_dir_all(&cache)
                .map_err(|error| format!("{}: {error}", cache.display()))
                .and_then(|()| Engine::new(Some(&cache)).map_err(|error| error.to_string()))
        });
        let made = made
            .await
            .unwrap_or_else(|| Err("cannot start a thread".to_owned()));
        let engine = made.map_err(LibraryError::Engine)?;
        Ok(library.engine.get_or_init(|| engine).clone())
    }

    /// Compiles a module that is about to be stored, or says what is wrong with it.
    pub(crate) async fn compile(
        &self,
        bytes: Vec<u8>,
    ) -> Result<(ModuleHash, Module), LibraryError> {
        let hash = ModuleHash::of(&bytes);
        let module = self.compiled(hash, async { Ok(bytes) }).await?;
        Ok((hash, module))
    }

    /// The module that a topic uses, ready to run.
    pub(crate) async fn module(&self, used: &ModuleUse) -> Result<Module, LibraryError> {
        let hash = ModuleHash(used.hash);
        self.compiled(hash, self.module_bytes(used.offset, hash))
            .await
    }

    /// The module with this hash. `bytes` is asked for what it is made of, if it is not at hand.
    async fn compiled(
        &self,
        hash: ModuleHash,
        bytes: impl Future<Output = Result<Vec<u8>, LibraryError>>,
    ) -> Result<Module, LibraryError> {
        let library = &self.library;
        let known = || library.compiled.borrow().get(&hash).cloned();
        if let Some(module) = known() {
            return Ok(module);
        }
        let _one_at_a_time = library.compiling.lock().await;
        if let Some(module) = known() {
            return Ok(module);
        }
        let bytes = bytes.await?;
        let engine = self.engine().await?;
        let cache = self.config.data().join(CACHE);
        let (done, compiled) = oneshot::channel();
        // A thread of its own: it waits for another process, and chains go on meanwhile.
        let thread = thread::Builder::new().name("compile".to_owned());
        let started = thread.spawn(move || {
            let filled = inspect(&bytes)
                .and_then(|_facts| compiler::compile(&cache, engine.allocation(), &bytes));
            // What the other process made is in the cache.
            let module = filled.and_then(|()| Module::compile(&engine, &bytes));
            // Nobody waits if the node is stopping.
            let _gone = done.send(module);
        });
        started.map_err(|error| LibraryError::Engine(error.to_string()))?;
        let module = compiled.await;
        let module = module
            .map_err(|_panicked| ModuleError::Compile("the compiler failed".to_owned()))??;
        let mut compiled = library.compiled.borrow_mut();
        if compiled.len() >= COMPILED_MAX {
            compiled.clear();
        }
        compiled.insert(hash, module.clone());
        Ok(module)
    }

    /// The bytes that were stored at an offset: from this node's own replica, if it has one, or from the leader.
    pub(crate) async fn module_bytes(
        &self,
        offset: i64,
        hash: ModuleHash,
    ) -> Result<Vec<u8>, LibraryError> {
        let here = self.module_bytes_here(offset, hash).await;
        let leader = self.cluster.leader_of(SMARTMODULES_TOPIC, 0);
        let Some(leader) = leader.filter(|leader| *leader != self.cluster.node_id()) else {
            return here;
        };
        if here.is_ok() {
            return here;
        }
        let question = [&offset.to_be_bytes()[..], &hash.0].concat();
        let answer = self
            .peers
            .request(leader, MODULE, Bytes::from(question), PATIENCE);
        let bytes = answer.await.unwrap_or_default();
        if ModuleHash::of(&bytes) == hash {
            Ok(bytes.to_vec())
        } else {
            here
        }
    }

    async fn module_bytes_here(
        &self,
        offset: i64,
        hash: ModuleHash,
    ) -> Result<Vec<u8>, LibraryError> {
        let route = self.cluster.route(SMARTMODULES_TOPIC);
        let group = route.and_then(|route| route.group(0));
        let request = ReadRequest {
            group: group.ok_or(LibraryError::Gone)?,
            from: Offset::from_wire(offset).ok_or(LibraryError::Gone)?,
            bytes_max: 1,
            at_least_one: true,
            isolation: Isolation::Uncommitted,
            epoch: None,
            from_files: false,
        };
        let read = self.partitions.read_at_replica(&request);
        let pieces = read.map_err(ScanError::from)?.pieces;
        let find = move || {
            let batches = batches_of(pieces)?;
            let batch = batches.first().ok_or(LibraryError::Gone)?;
            let unpacked = batch.unpack().map_err(|_damaged| LibraryError::Gone)?;
            let found = unpacked.records().flatten().find_map(|record| {
                let value = record.value?;
                (ModuleHash::of(value) == hash).then(|| value.to_vec())
            });
            found.ok_or(LibraryError::Gone)
        };
        let found = self.threads.run(COMPILING, 0, find).await;
        found.unwrap_or(Err(LibraryError::Gone))
    }

    /// Stores a module's bytes; the offset where they are.
    pub(crate) async fn store_module_bytes(
        self: &Rc<Self>,
        hash: ModuleHash,
        bytes: &[u8],
    ) -> Result<i64, LibraryError> {
        let failed = |why: String| LibraryError::Write(why);
        self.create_smartmodules().await.map_err(failed)?;
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: Compression::Zstd,
            ..BatchOptions::default()
        });
        builder.push(&NewRecord {
            timestamp: self.clock.now().wall,
            key: Some(hash.to_string().as_bytes()),
            value: Some(bytes),
            headers: &[],
        });
        let batch = builder
            .finish()
            .map_err(|error| failed(error.to_string()))?;
        let stored = self
            .cluster
            .append_at_leader(SMARTMODULES_TOPIC, 0, batch)
            .await;
        stored.map(Offset::value).map_err(failed)
    }
}

/// Answers the nodes that have no replica of the topic with the modules.
pub(crate) fn listen(transforms: &Rc<Transforms>) {
    let weak = Rc::downgrade(transforms);
    transforms
        .peers
        .on_request(MODULE, move |caller, question| {
            let transforms = weak.upgrade().filter(|_| caller.is_member);
            async move {
                let asked = question
                    .split_first_chunk::<8>()
                    .and_then(|(offset, hash)| {
                        let hash = ModuleHash(hash.try_into().ok()?);
                        Some((i64::from_be_bytes(*offset), hash))
                    });
                let (Some(transforms), Some((offset, hash))) = (transforms, asked) else {
                    return Bytes::new();
                };
                let found = transforms.module_bytes_here(offset, hash).await;
                found.map(Bytes::from).unwrap_or_default()
            }
        });
}
