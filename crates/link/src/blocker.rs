//! Why a link cannot be created, changed or promoted.

/// The kind of a refusal, by which the command line chooses its advice and whether to wait. Of
/// several, a response names the first in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// No connection to the source can be established.
    SourceUnreachable = 1,
    /// The source does not list its topics.
    SourceUnreadable = 2,
    /// The link is paused.
    Paused = 3,
    /// A mirror has failed, or its topic is gone at the source.
    TopicStopped = 4,
    /// Any other cause, such as a mirror that has not caught up.
    Other = 5,
    /// A group has a position in each cluster. Only the user's choice ends this.
    TwoPositions = 6,
}

impl Obstacle {
    /// The obstacle with this code.
    #[must_use]
    pub fn from_code(code: i8) -> Self {
        match code {
            1 => Self::SourceUnreachable,
            2 => Self::SourceUnreadable,
            3 => Self::Paused,
            4 => Self::TopicStopped,
            6 => Self::TwoPositions,
            _ => Self::Other,
        }
    }

    /// Adds the sentence that the user sees.
    pub fn because(self, reason: impl Into<String>) -> Blocker {
        let (obstacle, reason) = (self, reason.into());
        Blocker { obstacle, reason }
    }
}

/// An obstacle, and the sentence that describes it.
#[derive(Debug)]
pub struct Blocker {
    /// Its kind.
    pub obstacle: Obstacle,
    /// The sentence.
    pub reason: String,
}

impl<T: Into<String>> From<T> for Blocker {
    fn from(reason: T) -> Self {
        Obstacle::Other.because(reason)
    }
}
