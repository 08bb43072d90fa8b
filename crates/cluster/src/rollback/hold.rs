//! Why a node's replicas wait.

use std::fmt;

/// Why a node may have lost entries that it had acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldCause {
    /// Another node has seen a later state of it.
    RolledBack,
    /// The metadata log has a start of it that its disk lacks.
    UnknownStart,
    /// Its files are copies.
    Copied,
    /// It has crashed, and so has every node that has reported since.
    AllCrashed,
    /// It has crashed, and no node that has reported since saw that.
    Crashed,
    /// Its machine has stopped while topics had write caching.
    LostCache,
    /// Its volume may have been reverted, and a learner or an absent voter has more than the running voters.
    LongerLog,
}

impl fmt::Display for HoldCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RolledBack => "it was restored from an old copy",
            Self::UnknownStart => "the cluster has recorded a start of it that its disk lacks",
            Self::Copied => "its data directory is a copy, which may be an old one",
            Self::AllCrashed => "all nodes stopped uncleanly, as far as it knows",
            Self::Crashed => "it stopped uncleanly, and no running node saw it stop",
            Self::LostCache => "it stopped uncleanly, and may have lost its write cache",
            Self::LongerLog => "its volume was mounted anew, and the running voters lack entries that a node has reported",
        })
    }
}
