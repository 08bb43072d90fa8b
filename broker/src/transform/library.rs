//! The SmartModule store, keyed by content hash: module bytes in the topic `__smartmodules`, and
//! compiled modules in memory.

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
use crate::partition::lookups::look_up;
use crate::partition::scan::{ScanError, batches_of};
use crate::peers::subjects;
use crate::random::random_uuid;

/// Where compiled modules are kept, in the data directory.
const CACHE: &str = "smartmodules";

/// Compiled modules that are kept in memory, 200 KB each.
const COMPILED_MAX: usize = 64;

/// The scheduling id for loading modules, which takes turns like a chain.
pub(super) const COMPILING: ShareId = ShareId(0);

/// The timeout of that request. The leader needs at most one disk read.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a module cannot be loaded or stored.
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
    /// Serializes compilations, because concurrent ones would only take CPU time from other work.
    compiling: tokio::sync::Mutex<()>,
}

/// A request to store a module.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewModule<'a> {
    pub(crate) name: &'a str,
    /// May be gzipped.
    pub(crate) bytes: &'a [u8],
    /// Whether to replace an existing module of this name.
    pub(crate) replace: bool,
    /// Only check whether it could be stored.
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
        let created = self.threads.run(COMPILING, 0, move || {
            std::fs::create_dir_all(&cache)
                .map_err(|error| format!("{}: {error}", cache.display()))
                .and_then(|()| Engine::new(Some(&cache)).map_err(|error| error.to_string()))
        });
        let created = created
            .await
            .unwrap_or_else(|| Err("cannot start a thread".to_owned()));
        let engine = created.map_err(LibraryError::Engine)?;
        let engine = engine.with_log(|line| tracing::info!("{line}"));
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

    /// The compiled module with this hash. `bytes` is awaited only if it is not in memory.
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
            // This loads the child process's result from the cache.
            let module = filled.and_then(|()| Module::compile(&engine, &bytes));
            // The receiver is dropped if the node is stopping.
            let _closed = done.send(module);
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

    /// The bytes that were stored at an offset: from this node's own replica, if it has one, or
    /// from the leader.
    pub(crate) async fn module_bytes(
        &self,
        offset: i64,
        hash: ModuleHash,
    ) -> Result<Vec<u8>, LibraryError> {
        let local = self.local_module_bytes(offset, hash).await;
        let leader = self.cluster.leader_of(SMARTMODULES_TOPIC, 0);
        let Some(leader) = leader.filter(|leader| *leader != self.cluster.node_id()) else {
            return local;
        };
        if local.is_ok() {
            return local;
        }
        let request = [&offset.to_be_bytes()[..], &hash.0].concat();
        let response = self.peers.request(
            leader,
            subjects::MODULE,
            Bytes::from(request),
            FETCH_TIMEOUT,
        );
        let bytes = response.await.unwrap_or_default();
        if ModuleHash::of(&bytes) == hash {
            Ok(bytes.to_vec())
        } else {
            local
        }
    }

    async fn local_module_bytes(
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

        let read = look_up(|| self.partitions.read_at_replica(&request)).await;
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

    /// Stores a module's bytes, and returns their offset.
    pub(crate) async fn store_module_bytes(
        self: &Rc<Self>,
        hash: ModuleHash,
        bytes: &[u8],
    ) -> Result<i64, LibraryError> {
        let failed = |reason: String| LibraryError::Write(reason);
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

/// Serves modules to the nodes that have no replica of `__smartmodules`.
pub(crate) fn listen(transforms: &Rc<Transforms>) {
    let weak = Rc::downgrade(transforms);
    transforms
        .peers
        .on_request(subjects::MODULE, move |caller, request| {
            let transforms = weak.upgrade().filter(|_| caller.is_member);
            async move {
                let parsed = request.split_first_chunk::<8>().and_then(|(offset, hash)| {
                    let hash = ModuleHash(hash.try_into().ok()?);
                    Some((i64::from_be_bytes(*offset), hash))
                });
                let (Some(transforms), Some((offset, hash))) = (transforms, parsed) else {
                    return Bytes::new();
                };
                let found = transforms.local_module_bytes(offset, hash).await;
                found.map(Bytes::from).unwrap_or_default()
            }
        });
}
