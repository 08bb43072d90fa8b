//! The log directories of a Kafka node: whose they are, that nobody uses them, and what they say beside the logs. Nothing is
//! written there.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use thalweg_cli::ImportFailure;
use thalweg_model::{BrokerId, Offset, PartitionIndex};

use super::failure;

/// Names a log directory's node and cluster.
const META: &str = "meta.properties";

/// Is there while a Kafka runs, which holds it locked.
const LOCK: &str = ".lock";

/// Is there when Kafka ended in good order.
const CLEAN: &str = ".kafka_cleanshutdown";

/// Name of the folder with the log of Kafka's controllers.
const CONTROLLERS_LOG: &str = "__cluster_metadata-0";

/// A partition by its topic's name.
type Named = (String, PartitionIndex);

/// One of the node's log directories.
#[derive(Debug)]
struct LogDir {
    path: PathBuf,
    /// Keeps a Kafka from starting meanwhile, where it left its file.
    lock: Option<File>,
    is_clean: bool,
    log_starts: BTreeMap<Named, Offset>,
    synced: BTreeMap<Named, Offset>,
}

/// All that is there of a node.
#[derive(Debug)]
pub(super) struct Source {
    dirs: Vec<LogDir>,
    pub(super) node: BrokerId,
    pub(super) cluster_id: String,
}

/// The folder of a partition, and what its log directory says of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) log_start: Offset,
    /// What may be torn begins here; nothing is after a good end.
    pub(super) unsure_from: Option<Offset>,
}

impl Source {
    /// Opens the directories of one node, which must have stopped.
    pub(super) fn open(paths: &[PathBuf]) -> Result<Self, ImportFailure> {
        let mut dirs = Vec::new();
        let mut owner = None;
        for path in paths {
            let of = read_meta(path)?;
            match &owner {
                None => owner = Some(of),
                Some(first) if *first == of => {}
                Some((node, cluster)) => {
                    return Err(failure(format!(
                        "{} belongs to node {} of cluster {}, {} to node {node} of cluster {cluster}",
                        path.display(),
                        of.0,
                        of.1,
                        paths[0].display()
                    ))
                    .fix("import one node's directories at a time"));
                }
            }
            dirs.push(LogDir::open(path)?);
        }
        let (node, cluster_id) = owner.ok_or_else(|| failure("no --log-dir was given"))?;
        Ok(Self {
            dirs,
            node,
            cluster_id,
        })
    }

    /// The folder with the log of Kafka's controllers.
    pub(super) fn controllers_log(&self) -> Result<PathBuf, ImportFailure> {
        let folders = self.dirs.iter().map(|dir| dir.path.join(CONTROLLERS_LOG));
        let mut found = folders.filter(|folder| folder.is_dir());
        found.next().ok_or_else(|| {
            failure(format!("cannot find the metadata log {CONTROLLERS_LOG}"))
                .because("Kafka keeps it in metadata.log.dir, or in the first of log.dirs")
                .fix("pass that directory with another --log-dir")
        })
    }

    /// Where a partition is; the first that has it counts.
    pub(super) fn folder(&self, topic: &str, partition: PartitionIndex) -> Option<Folder> {
        let name = format!("{topic}-{partition}");
        let key = (topic.to_owned(), partition);
        let mut dirs = self.dirs.iter();
        let dir = dirs.find(|dir| dir.path.join(&name).is_dir())?;
        let noted = |of: &BTreeMap<Named, Offset>| of.get(&key).copied().unwrap_or_default();
        Some(Folder {
            path: dir.path.join(&name),
            log_start: noted(&dir.log_starts),
            unsure_from: (!dir.is_clean).then(|| noted(&dir.synced)),
        })
    }

    /// Whether Kafka ended in good order.
    pub(super) fn is_clean(&self) -> bool {
        self.dirs.iter().all(|dir| dir.is_clean)
    }

    /// Whether a path is within one of the directories.
    pub(super) fn holds(&self, path: &Path) -> bool {
        let path = Path::new(".").join(path);
        let existing = path.ancestors().find_map(|path| path.canonicalize().ok());
        self.dirs.iter().any(|dir| {
            let dir = dir.path.canonicalize();
            existing
                .as_ref()
                .zip(dir.ok())
                .is_some_and(|(path, dir)| path.starts_with(dir))
        })
    }

    /// Fails if a Kafka was started meanwhile: what was read may not fit together.
    pub(super) fn check_unused(&self) -> Result<(), ImportFailure> {
        let was_free = |dir: &&LogDir| dir.lock.is_none();
        for dir in self.dirs.iter().filter(was_free) {
            lock(&dir.path)?;
        }
        Ok(())
    }
}

impl LogDir {
    fn open(path: &Path) -> Result<Self, ImportFailure> {
        Ok(Self {
            lock: lock(path)?,
            is_clean: path.join(CLEAN).exists(),
            log_starts: read_offsets(&path.join("log-start-offset-checkpoint")),
            synced: read_offsets(&path.join("recovery-point-offset-checkpoint")),
            path: path.to_path_buf(),
        })
    }
}

/// Takes the lock that a Kafka needs, if its file is there.
fn lock(path: &Path) -> Result<Option<File>, ImportFailure> {
    let Ok(file) = File::open(path.join(LOCK)) else {
        return Ok(None);
    };
    // Java locks by `fcntl`, which knows nothing of the locks that `File::try_lock` takes.
    match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Err(Errno::AGAIN | Errno::ACCESS) => Err(failure(format!(
            "{} is in use by a running Kafka broker",
            path.display()
        ))
        .fix("stop it first, so that its logs are flushed")),
        // Some file systems have no such locks.
        Ok(()) | Err(_) => Ok(Some(file)),
    }
}

fn read_meta(path: &Path) -> Result<(BrokerId, String), ImportFailure> {
    let file = path.join(META);
    let text = fs::read_to_string(&file).map_err(|error| no_log_dir(path, &error))?;
    let get = |key: &str| {
        let mut pairs = text.lines().filter_map(|line| line.split_once('='));
        let found = pairs.find(|(name, _)| name.trim() == key);
        found.map(|(_, value)| value.trim().to_owned())
    };
    if path.join("manifest").exists() {
        return Err(failure(format!(
            "{} is a Thalweg data directory, not one of Apache Kafka",
            path.display()
        ))
        .fix(format!(
            "start a node on it: `thalweg --data {}`",
            path.display()
        )));
    }
    if get("version").as_deref() == Some("0") {
        return Err(failure(format!(
            "{} belongs to a Kafka cluster with ZooKeeper, where the topic metadata is stored",
            path.display()
        ))
        .fix("move the cluster to KRaft first, or copy the topics with MirrorMaker 2"));
    }
    let node = get("node.id").and_then(|id| id.parse().ok().map(BrokerId));
    let (Some(node), Some(cluster)) = (node, get("cluster.id")) else {
        return Err(failure(format!(
            "{} has no node.id and cluster.id",
            file.display()
        )));
    };
    Ok((node, cluster))
}

/// The folder that was meant may be one below.
fn no_log_dir(path: &Path, error: &std::io::Error) -> ImportFailure {
    if error.kind() == std::io::ErrorKind::PermissionDenied {
        return failure(format!("{} cannot be read: {error}", path.display()))
            .fix("run this as the user that Kafka runs as, or as root");
    }
    let failure = failure(format!(
        "{} is not a log directory of Apache Kafka",
        path.display()
    ))
    .because(format!("{META}: {error}"));
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let below = entries
        .map(|entry| entry.path())
        .find(|path| path.join(META).exists());
    match below {
        Some(below) => failure.fix(format!("--log-dir {}", below.display())),
        None => failure.fix("see log.dirs in Kafka's server.properties"),
    }
}

/// Reads one of Kafka's checkpoints of offsets. They are hints: what cannot be read says nothing.
fn read_offsets(path: &Path) -> BTreeMap<Named, Offset> {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines = text.lines().skip(2);
    lines
        .filter_map(|line| {
            let mut words = line.split(' ');
            let topic = words.next()?.to_owned();
            let partition = PartitionIndex(words.next()?.parse().ok()?);
            let offset = Offset::from_wire(words.next()?.parse().ok()?)?;
            Some(((topic, partition), offset))
        })
        .collect()
}
