//! The interface through which the PostgreSQL listener passes on the statements that write.

use futures::stream::BoxStream;

/// Runs `CREATE`, `DROP` and `INSERT`.
#[doc(hidden)]
pub trait Writer: Send + Sync {
    /// Starts one statement in the time zone of this name. The stream ends with its outcome.
    fn start(&self, statement: String, zone: &str) -> BoxStream<'static, Progress>;
}

/// What a statement that writes reports.
#[doc(hidden)]
pub enum Progress {
    /// A message for the user.
    Notice(String),
    /// The statement has succeeded, with this command tag.
    Completed(String),
    /// The statement has failed, with this message.
    Failed(String),
    /// The user lacks a right, which this message names.
    Denied(String),
}
