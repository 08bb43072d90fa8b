//! The trait for the places in which a sink writes its files.

use flow_state::Result;
use flow_state::epoch::Epoch;

/// Keeps files until they are complete and committed. Names are relative to the table's path.
pub(super) trait Parts {
    /// Adds the bytes of this epoch to a file.
    fn append(&mut self, name: &str, bytes: &[u8], epoch: &mut Epoch) -> Result<()>;
    /// Makes a file appear after this epoch has committed. Without any bytes, it is empty.
    fn close(&mut self, name: &str) -> Result<()>;
    /// Ends the epoch.
    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()>;
    /// Cleans up after earlier runs, once all sinks of the job have recovered.
    fn remove_uncommitted(&self) -> Result<()>;
}
