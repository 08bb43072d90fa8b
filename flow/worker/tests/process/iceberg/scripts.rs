//! Scripts that use an Iceberg catalog.

use super::lake::Properties;
use crate::broker::Broker;
use crate::harness::{Process, Workspace};

/// Runs scripts in the database `db` of the catalog `lake`.
pub(crate) struct Scripts {
    pub(super) workspace: Workspace,
    /// The properties of the catalog, as in a `WITH` clause.
    pub(crate) options: String,
}

impl Scripts {
    pub(crate) fn new(properties: &Properties) -> Self {
        let options = properties
            .iter()
            .map(|(key, value)| format!("'{key}' = '{value}'"));
        Self {
            workspace: Workspace::new(""),
            options: Vec::from_iter(options).join(", "),
        }
    }

    /// With a catalog in the directory `warehouse` of the workspace.
    pub(super) fn in_directory() -> Self {
        Self::new(
            &[
                ("catalog-type", "hadoop".into()),
                ("warehouse", "warehouse".into()),
            ]
            .into(),
        )
    }

    /// Starts a command such as `check` with these statements as its file.
    pub(crate) fn flow(&self, command: &str, statements: &str) -> Process {
        let catalog = format!(
            "CREATE CATALOG lake WITH ('type' = 'iceberg', {})",
            self.options
        );
        let file = format!("{}/job.sql", fastrand::u64(..));
        self.workspace.write(
            &file,
            format!("{catalog}; USE CATALOG lake; USE db;\n{statements}"),
        );
        self.workspace.flow(&format!("{command} {file}"))
    }

    pub(super) fn job(&self, broker: &Broker, statements: &str) -> Process {
        self.flow(&format!("-b {} run", broker.address), statements)
    }

    /// Runs statements without a cluster, and returns the printed rows in sorted order.
    #[track_caller]
    pub(crate) fn rows(&self, statements: &str) -> Vec<String> {
        let output = self.flow("run", statements).succeeds();
        let rows = output
            .lines()
            .map(|it| it.strip_prefix("+I[").unwrap().strip_suffix(']').unwrap());
        sorted(rows.map(str::to_owned))
    }
}

pub(crate) fn sorted(lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines = Vec::from_iter(lines);
    lines.sort();
    lines
}
