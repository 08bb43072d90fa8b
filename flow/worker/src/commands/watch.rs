//! `run --watch`: restarts the job whenever its files change.

use std::path::PathBuf;
use std::time::Duration;

use flow_runtime::job::Job;
use flow_runtime::script::{Purpose, Script};

use super::arguments::{Connection, ScriptFile};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Remembers the contents of a script's files, to notice when they change.
pub(super) struct Watch {
    file: ScriptFile,
    connection: Connection,
    purpose: Purpose,
    /// The content of each file when it was last compiled.
    seen: Vec<(PathBuf, Option<Vec<u8>>)>,
}

impl Watch {
    /// Create it before the first job is compiled, so that no change is missed.
    pub(super) fn new(file: &ScriptFile, connection: &Connection, purpose: Purpose) -> Self {
        let paths =
            Script::read(&file.file).map_or_else(|_| vec![file.file.clone()], |it| it.paths());
        let seen = paths
            .into_iter()
            .map(|path| (path.clone(), std::fs::read(path).ok()));
        Self {
            file: file.clone(),
            connection: connection.clone(),
            purpose,
            seen: seen.collect(),
        }
    }

    /// Waits for a change that compiles.
    pub(super) async fn next(&mut self) -> Job {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self
                .seen
                .iter()
                .all(|(path, content)| std::fs::read(path).ok() == *content)
            {
                continue;
            }
            *self = Self::new(&self.file, &self.connection, self.purpose);
            let (file, connection, purpose) =
                (self.file.clone(), self.connection.clone(), self.purpose);
            match tokio::task::spawn_blocking(move || file.compile(&connection, purpose)).await {
                Ok(Ok((_, job))) => return job,
                Ok(Err(error)) => tracing::error!("{error}\nwaiting for a change"),
                Err(error) => tracing::error!("internal error: {error}"),
            }
        }
    }
}
