//! The types that sources and sinks share, such as the context that they get from their job.

use std::path::PathBuf;

use crate::values::{Span, Text};
use crate::{Backoff, Secrets};

/// What a connector knows of its job.
pub struct Context {
    /// The job's name.
    pub name: String,
    /// Identifies the job's stored offsets. It changes with `--reset`.
    pub state: String,
    /// `meta.topic`.
    pub topic: String,
    /// Its id.
    pub topic_id: String,
    /// The directory of the connector file.
    pub directory: PathBuf,
    /// The values of `meta.secrets`.
    pub secrets: Secrets,
    /// Whether `meta.on-gap` is `continue`.
    pub continues_after_gap: bool,
    /// Writes a line to the log.
    pub logger: Box<dyn Fn(&str)>,
}

impl Context {
    /// Logs a message without the secrets in it.
    pub fn log(&self, message: impl std::fmt::Display) {
        (self.logger)(&self.secrets.redact(&message.to_string()));
    }

    /// Reports input that was lost before it was read. Fails unless `meta.on-gap` is `continue`.
    pub fn gap(&self, what: impl std::fmt::Display) -> crate::Result<()> {
        if !self.continues_after_gap {
            return Err(format!("{what}; `meta.on-gap: continue` would accept the loss").into());
        }
        self.log(format_args!("warning: {what}"));
        Ok(())
    }

    /// Refuses to copy the connector's topic into itself.
    pub fn refuse_loop(&self, topic: &str, id: &str) -> Result<(), String> {
        if topic == self.topic && id == self.topic_id {
            return Err(format!(
                "the connector would copy topic '{topic}' into itself"
            ));
        }
        Ok(())
    }

    /// Returns a text with the values of its secrets.
    pub fn resolve(&self, text: &Text) -> Result<String, String> {
        self.secrets.substitute("", &text.0)
    }
}

/// The section of a connector file that describes the other system.
pub trait Endpoint: Send + Sync {
    /// The delivery guarantee.
    fn guarantee(&self) -> &'static str;

    /// What stored positions refer to, without credentials. Changing it needs `--reset`.
    fn subject(&self) -> Option<String> {
        None
    }

    /// Finds the mistakes that take no secret and no connection to find.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// How long to wait after a failure.
    fn backoff(&self) -> Backoff {
        Span::backoff(None, None)
    }

    /// What the job of this name leaves in the other system, and how to remove it.
    fn leftover(&self, _job: &str) -> Option<String> {
        None
    }

    /// Whether it starts a program of the user's.
    fn runs_program(&self) -> bool {
        false
    }
}
