//! Links: copying another Kafka cluster with its offsets (ADR 0042).
//!
//! [`survey`] reads a cluster and [`rating`] judges what it found; neither needs a link. [`groups`]
//! and `positions` send requests to both clusters. All other modules decide without I/O or a clock,
//! and `broker/src/links` drives them.

#![expect(
    clippy::missing_errors_doc,
    reason = "errors are those of the client, or the text that the user sees"
)]

pub mod blocker;
pub mod configs;
pub mod cursor;
pub mod cutover;
pub mod edge;
pub mod groups;
pub mod positions;
pub mod rating;
pub mod report;
pub mod settings;
pub mod support;
pub mod survey;
pub mod throttle;

/// The operation of an `AlterLink` request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates the link.
    Create = 0,
    /// Changes its settings.
    Alter = 1,
    /// Stops copying.
    Pause = 2,
    /// Continues copying.
    Resume = 3,
    /// Makes mirror topics ordinary ones.
    Promote = 4,
    /// Deletes the link.
    Delete = 5,
}

impl Action {
    /// The action with this code.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [
            Self::Create,
            Self::Alter,
            Self::Pause,
            Self::Resume,
            Self::Promote,
            Self::Delete,
        ];
        all.into_iter().find(|action| *action as i8 == code)
    }
}
