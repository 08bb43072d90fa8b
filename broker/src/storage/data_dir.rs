//! Opens a data directory: locks it, checks that it belongs to this node, and gives it a stable id.

use std::fmt;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use thalweg_model::{BrokerId, Uuid};

use super::{extra_dirs, foreign, small_file, staging};

/// Kafka's name for the file with the directory's identity.
pub(crate) const META: &str = "meta.properties";
/// Kafka's name for the file that a running broker holds locked.
pub(super) const LOCK: &str = ".lock";
/// The key in [`META`] of a directory whose node id may change until it belongs to a cluster.
const PROVISIONAL: &str = "node.id.provisional";

/// An open data directory. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct DataDir {
    pub(crate) path: PathBuf,
    /// Id of the directory.
    pub(crate) id: Uuid,
    /// The id of the cluster that the directory belongs to or is configured for.
    pub(crate) cluster_id: Option<String>,
    /// Distinguishes clusters with the same id. `None` until the node has run with a peer listener.
    pub(crate) founding_id: Option<Uuid>,
    node: BrokerId,
    lock: File,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataDirError {
    #[error(
        "the data directory {path} cannot be used: {cause}; choose another with --data DIR, or \
         make it writable for this user, under systemd with ReadWritePaths="
    )]
    Io { path: String, cause: io::Error },
    #[error(
        "the data directory {path} cannot be used by user {user}: permission denied{owner}; make it writable for \
         this user (as root: chown -R {user} {path}), or choose another with --data DIR"
    )]
    Forbidden {
        path: String,
        user: u32,
        owner: Owner,
    },
    #[error(
        "{path} holds data that {product} wrote ({found}), which Thalweg cannot serve in place; nothing was changed, so {product} can still use it. Choose an empty directory with --data DIR or log.dirs (in a container, an empty volume); to migrate the topics, {hint}"
    )]
    Foreign {
        path: String,
        product: &'static str,
        found: String,
        hint: String,
    },
    #[error(
        "the import into {0} did not finish: run the same command again, or choose another directory with --data DIR"
    )]
    Unfinished(String),
    #[error(
        "{0} is not empty: choose another directory with --data DIR; nothing was changed in it"
    )]
    NotEmpty(String),
    #[error(
        "the data directory {0} is in use by another process; stop that one, or choose another \
         directory with --data DIR"
    )]
    Locked(String),
    #[error(
        "the data directory {path} belongs to node {stored}, this is node {own}; set node.id to \
         {stored} or choose another directory with --data DIR"
    )]
    OtherNode {
        path: String,
        stored: String,
        own: BrokerId,
    },
    #[error(
        "{0} is a node's primary data directory, but is not the first in log.dirs: list it first"
    )]
    NotFirst(String),
    #[error(
        "{0} holds partitions of a node with another primary data directory: list that one first in log.dirs, or use another directory"
    )]
    OtherPrimary(String),
    #[error("{path} is damaged: {detail}; restore the file, the data is untouched")]
    Damaged { path: String, detail: &'static str },
}

/// The owner of an unwritable path, or of its nearest existing ancestor.
#[derive(Debug)]
pub(crate) struct Owner(Option<(PathBuf, u32)>);

impl Owner {
    fn of(path: &Path) -> Self {
        let found = path.ancestors().find_map(|ancestor| {
            let owner = fs::metadata(ancestor).ok()?.uid();
            Some((ancestor.to_path_buf(), owner))
        });
        Self(found)
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some((path, owner)) => write!(f, ", {} belongs to user {owner}", path.display()),
            None => Ok(()),
        }
    }
}

impl DataDir {
    /// Whether the directory was removed. Open files would still accept writes, which would be
    /// lost.
    pub(crate) fn is_removed(&self) -> bool {
        self.lock.metadata().is_ok_and(|lock| lock.nlink() == 0)
    }

    /// The files without which the records in this directory and in `extra_dirs` cannot be opened.
    pub(crate) fn vital_files(&self, extra_dirs: &[PathBuf]) -> Vec<PathBuf> {
        let own = [META, "manifest", "journal"].map(|name| self.path.join(name));
        let extra = extra_dirs.iter().map(|dir| dir.join(META));
        own.into_iter().chain(extra).collect()
    }

    /// Makes the directory if need be, locks it and reads or writes its identity.
    pub(crate) fn open(
        path: &Path,
        node: BrokerId,
        cluster_id: Option<&str>,
        fresh_id: Uuid,
    ) -> Result<Self, DataDirError> {
        // A bare name has the empty path for a parent, which cannot be synced.
        let path = &std::path::absolute(path).map_err(|cause| failure(path, cause))?;
        let failed = |cause| failure(path, cause);
        refuse_foreign(path)?;
        if extra_dirs::is_extra_dir(path) {
            return Err(DataDirError::OtherPrimary(path.display().to_string()));
        }

        let lock = lock(path)?;
        let meta = path.join(META);
        let (id, cluster_id, founding_id) = match fs::read_to_string(&meta) {
            Ok(text) => read_identity(&text, &meta, node)?,
            // A new identity would make the data that is here another directory's.
            Err(error) if error.kind() == io::ErrorKind::NotFound && holds_data(path) => {
                let (path, detail) = (
                    meta.display().to_string(),
                    "it is missing, but the directory has data",
                );
                return Err(DataDirError::Damaged { path, detail });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                write_identity(path, node, cluster_id, None, fresh_id).map_err(failed)?;
                (fresh_id, cluster_id.map(str::to_owned), None)
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let (path, detail) = (meta.display().to_string(), "it is not a text file");
                return Err(DataDirError::Damaged { path, detail });
            }
            Err(error) => return Err(failed(error)),
        };

        restrict_permissions(path);
        Ok(Self {
            path: path.to_path_buf(),
            id,
            cluster_id,
            founding_id,
            node,
            lock,
        })
    }

    /// The node that it belongs to.
    pub(super) fn node(&self) -> BrokerId {
        self.node
    }

    /// Gives the emptied directory a new id, in the same cluster.
    pub(super) fn renew(&mut self, id: Uuid) -> Result<(), DataDirError> {
        self.id = id;
        let cluster_id = self.cluster_id.as_deref();
        write_identity(&self.path, self.node, cluster_id, self.founding_id, id)
            .map_err(|cause| failure(&self.path, cause))
    }

    /// Whether the stored node id comes from [`Self::set_provisional_id`].
    pub(crate) fn has_provisional_id(&self) -> bool {
        let meta = fs::read_to_string(self.path.join(META));
        meta.is_ok_and(|text| value(&text, PROVISIONAL).is_some())
    }

    /// Stores the node id for the next start of a directory that belongs to no cluster.
    /// [`Self::set_cluster`] makes it final.
    pub(crate) fn set_provisional_id(&self, node: BrokerId) -> Result<(), DataDirError> {
        let identity = identity_text(node, self.cluster_id.as_deref(), None, self.id);
        write_meta(&self.path, &format!("{identity}{PROVISIONAL}=true\n"))
            .map_err(|cause| failure(&self.path, cause))
    }

    /// Stores which cluster the directory belongs to. Its node then never bootstraps another.
    pub(crate) fn set_cluster(&self, cluster_id: &str, founding: Uuid) -> Result<(), DataDirError> {
        if self.founding_id == Some(founding) && self.cluster_id.as_deref() == Some(cluster_id) {
            return Ok(());
        }
        write_identity(
            &self.path,
            self.node,
            Some(cluster_id),
            Some(founding),
            self.id,
        )
        .map_err(|cause| failure(&self.path, cause))
    }
}

/// Makes a directory if need be, and keeps other processes out of it for as long as the file is
/// open.
pub(super) fn lock(path: &Path) -> Result<File, DataDirError> {
    let failed = |cause| failure(path, cause);
    fs::create_dir_all(path).map_err(failed)?;
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true);
    let lock = options.open(path.join(LOCK)).map_err(failed)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(DataDirError::Locked(path.display().to_string())),
        Err(TryLockError::Error(cause)) => Err(failed(cause)),
    }
}

/// Removes the permissions of other users, because the directory holds records and SCRAM
/// credentials. A folder of another user (a volume shared with a group) is left to its owner, and a
/// sticky one such as `/tmp` is not changed.
pub(super) fn restrict_permissions(path: &Path) {
    const OTHERS: u32 = 0o007;
    const STICKY: u32 = 0o1000;
    if let Ok(found) = fs::metadata(path)
        && let mode = found.permissions().mode()
        && mode & STICKY == 0
        && mode & OTHERS != 0
    {
        let _best_effort = fs::set_permissions(path, fs::Permissions::from_mode(mode & !OTHERS));
    }
}

pub(super) fn failure(path: &Path, cause: io::Error) -> DataDirError {
    let name = path.display().to_string();
    if cause.kind() == io::ErrorKind::PermissionDenied {
        return DataDirError::Forbidden {
            path: name,
            user: rustix::process::geteuid().as_raw(),
            owner: Owner::of(path),
        };
    }
    DataDirError::Io { path: name, cause }
}

/// Refuses a directory with another broker's data. Thalweg would show no topics there, and the
/// other broker could no longer read its own. Nothing is written before this check.
///
/// # Errors
/// The directory has such data, or an unfinished import.
pub(crate) fn refuse_foreign(path: &Path) -> Result<(), DataDirError> {
    if staging::is_unfinished(path) {
        return Err(DataDirError::Unfinished(path.display().to_string()));
    }
    match foreign::detect(path) {
        Some(found) => Err(DataDirError::Foreign {
            path: path.display().to_string(),
            hint: found.migration_hint(path),
            product: found.product,
            found: found.evidence,
        }),
        None => Ok(()),
    }
}

/// Whether the directory was opened or formatted before.
pub(crate) fn has_identity(path: &Path) -> bool {
    path.join(META).exists()
}

/// Whether a node has written here.
pub(super) fn holds_data(path: &Path) -> bool {
    ["journal", "manifest"]
        .iter()
        .any(|name| path.join(name).exists())
}

/// Whether the directory's node has been part of a Thalweg cluster.
pub(super) fn has_joined(path: &Path) -> bool {
    let meta = fs::read_to_string(path.join(META));
    meta.is_ok_and(|text| value(&text, "founding.id").is_some())
}

/// Looks up a key in the text of `meta.properties`.
pub(crate) fn value(text: &str, key: &str) -> Option<String> {
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    let (_, value) = lines.find(|(k, _)| k.trim() == key)?;
    Some(value.trim().to_owned())
}

fn read_identity(
    text: &str,
    path: &Path,
    node: BrokerId,
) -> Result<(Uuid, Option<String>, Option<Uuid>), DataDirError> {
    let get = |key: &str| value(text, key);
    let path = || path.display().to_string();
    if let Some(stored) = get("node.id").or_else(|| get("broker.id"))
        && stored != node.to_string()
    {
        return Err(DataDirError::OtherNode {
            path: path(),
            stored,
            own: node,
        });
    }
    let id = get("directory.id").and_then(|id| id.parse().ok());
    let detail = "it has no directory.id";
    let id = id.ok_or_else(|| DataDirError::Damaged {
        path: path(),
        detail,
    })?;
    let founding = get("founding.id").and_then(|id| id.parse().ok());
    Ok((id, get("cluster.id"), founding))
}

pub(super) fn write_identity(
    dir: &Path,
    node: BrokerId,
    cluster_id: Option<&str>,
    founding: Option<Uuid>,
    id: Uuid,
) -> io::Result<()> {
    write_meta(dir, &identity_text(node, cluster_id, founding, id))
}

fn identity_text(
    node: BrokerId,
    cluster_id: Option<&str>,
    founding: Option<Uuid>,
    id: Uuid,
) -> String {
    let mut text = format!("version=1\nnode.id={node}\ndirectory.id={id}\n");
    if let Some(cluster_id) = cluster_id {
        text.push_str(&format!("cluster.id={cluster_id}\n"));
    }
    if let Some(founding) = founding {
        text.push_str(&format!("founding.id={founding}\n"));
    }
    text
}

/// Replaces `meta.properties`.
pub(super) fn write_meta(dir: &Path, text: &str) -> io::Result<()> {
    small_file::replace(&dir.join(META), text.as_bytes())
}

/// Locks the directory of whichever node it belongs to, and returns that node's id.
pub(crate) fn open_existing(path: &Path) -> Result<(BrokerId, DataDir), DataDirError> {
    let text = fs::read_to_string(path.join(META)).map_err(|cause| failure(path, cause))?;
    let node = BrokerId(
        value(&text, "node.id")
            .and_then(|id| id.parse().ok())
            .unwrap_or(1),
    );
    Ok((node, DataDir::open(path, node, None, Uuid::NIL)?))
}
