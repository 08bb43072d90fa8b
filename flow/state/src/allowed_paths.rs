//! Limits the local files that the jobs of a worker may use. Connectors check each path that a
//! script, a catalog or a directory listing has supplied.

use std::cell::Cell;
use std::io::{Error, ErrorKind, Result};
use std::path::{Component, Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

static RULES: OnceLock<Rules> = OnceLock::new();
/// How many jobs with an [`Exemption`] are running.
static EXEMPT_JOBS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// Whether this is the thread of another job, on which that opens its tables.
    static IS_CONFINED: Cell<bool> = const { Cell::new(false) };
}

/// Lets a job that release 0.6.0 or earlier has deployed keep its files, until it is dropped. The
/// threads that jobs share cannot tell for which one they work, so it covers those too.
pub struct Exemption(());

impl Exemption {
    /// Begins a job on the current thread.
    pub fn for_job(is_exempt: bool) -> Option<Self> {
        IS_CONFINED.set(!is_exempt);
        is_exempt.then(|| {
            EXEMPT_JOBS.fetch_add(1, SeqCst);
            Self(())
        })
    }
}

impl Drop for Exemption {
    fn drop(&mut self) {
        EXEMPT_JOBS.fetch_sub(1, SeqCst);
    }
}

/// Which files jobs may use.
pub struct Rules {
    /// The directories that jobs may use.
    pub directories: Vec<PathBuf>,
    /// Whether an [`Exemption`] counts, because earlier releases would have allowed all files.
    pub has_exemptions: bool,
    /// The files with the process's own credentials, which no job may use.
    pub credentials: Vec<PathBuf>,
}

impl Rules {
    /// Applies the rules to this process. Without that, all paths are allowed.
    pub fn enforce(mut self) {
        // It has the environment and the open files of this process.
        self.credentials.push("/proc".into());
        RULES.get_or_init(|| self);
    }

    /// The rules are resolved each time, because mounted secrets change their links when they rotate.
    fn check(&self, path: &Path) -> Result<()> {
        let path = resolve(path)?;
        let contains = |other: &PathBuf| resolve(other).is_ok_and(|it| path.starts_with(it));
        let is_exempt = self.has_exemptions && EXEMPT_JOBS.load(SeqCst) > 0 && !IS_CONFINED.get();
        let cause = if self.credentials.iter().any(contains) {
            "it holds credentials of the worker, which no job may use"
        } else if is_exempt || self.directories.iter().any(contains) {
            return Ok(());
        } else {
            "it is outside the directories that the worker allows with --allow-directory"
        };
        Err(Error::new(ErrorKind::PermissionDenied, cause))
    }
}

/// Fails if jobs may not use a file or directory, which need not exist.
pub fn check(path: impl AsRef<Path>) -> Result<()> {
    RULES
        .get()
        .map_or(Ok(()), |rules| rules.check(path.as_ref()))
}

/// Reads a file that a job names.
pub fn read(path: impl AsRef<Path>) -> Result<Vec<u8>> {
    check(&path).and_then(|()| std::fs::read(path))
}

/// Returns the path without links and `..`, as it would be once its missing directories exist.
fn resolve(path: &Path) -> Result<PathBuf> {
    // A library in C would end the name there.
    if path.as_os_str().as_encoded_bytes().contains(&0) {
        return Err(Error::new(
            ErrorKind::InvalidInput,
            "the path has a NUL character",
        ));
    }
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path)?.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }
        resolved.push(component);
        if resolved.is_symlink() {
            resolved = resolved.canonicalize()?;
        }
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn an_exemption_ends_with_its_job_and_covers_no_other_job() {
        let rules = Rules {
            directories: Vec::new(),
            has_exemptions: true,
            credentials: vec!["/key".into()],
        };
        let allows = |path: &str| rules.check(Path::new(path)).is_ok();
        let exemption = Exemption::for_job(true);
        assert!(allows("/data") && !allows("/key"));
        std::thread::scope(|scope| {
            scope.spawn(|| assert!(Exemption::for_job(false).is_none() && !allows("/data")));
        });
        drop(exemption);
        assert!(!allows("/data"));
    }

    #[test]
    fn links_and_parent_directories_do_not_lead_out() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        for directory in ["data", "other"] {
            std::fs::create_dir(at(directory)).unwrap();
        }
        std::fs::write(at("data/key"), "").unwrap();
        symlink(at("other"), at("data/out")).unwrap();
        symlink(at("other/missing"), at("data/dangling")).unwrap();
        symlink(at("data/key"), at("data/alias")).unwrap();
        symlink(at("data"), at("mount")).unwrap();
        let rules = Rules {
            directories: vec![at("mount")],
            has_exemptions: false,
            credentials: vec![at("mount/key")],
        };

        for name in ["data", "data/new/file", "mount/a", "other/../data/a"] {
            assert!(rules.check(&at(name)).is_ok(), "{name}");
        }
        for name in [
            "data2/a",
            "data/../other",
            "data/new/../../other",
            "data/new/../out/a",
            "data/out/../a",
            "data/dangling",
            "data/key",
            "data/alias",
            "other/db\0/../../data/a",
        ] {
            assert!(rules.check(&at(name)).is_err(), "{name}");
        }
    }
}
