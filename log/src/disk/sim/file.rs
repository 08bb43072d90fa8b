//! An open file of the simulated disk.

use std::fmt;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use super::SimDisk;
use super::machine::BootId;
use super::tree::NodeId;
use crate::disk::{CountedFile, DIRECT_ALIGNMENT, DiskFile, OpenMode};

/// An open file of a [`SimDisk`]. It becomes invalid when the disk restarts.
#[derive(Clone)]
pub struct SimFile {
    disk: SimDisk,
    node: NodeId,
    mode: OpenMode,
    boot: BootId,
    /// Keeps an unlinked file alive while it is open.
    _ref_token: Arc<()>,
    _counted: Arc<CountedFile>,
}

impl SimFile {
    pub(super) fn open(disk: &SimDisk, path: &Path, mode: OpenMode) -> io::Result<Self> {
        let (node, boot, ref_token) = disk.machine().open(path, mode)?;
        Ok(Self {
            disk: disk.clone(),
            node,
            mode,
            boot,
            _ref_token: ref_token,
            _counted: disk.open_files.add(),
        })
    }

    /// A direct file takes whole aligned blocks only, as the kernel does.
    fn check_alignment(&self, bytes: &[u8], position: usize) -> io::Result<()> {
        let aligned = bytes.len().is_multiple_of(DIRECT_ALIGNMENT)
            && position.is_multiple_of(DIRECT_ALIGNMENT)
            && bytes.as_ptr().align_offset(DIRECT_ALIGNMENT) == 0;
        let is_direct = matches!(
            self.mode,
            OpenMode::ReadDirect | OpenMode::Direct | OpenMode::DirectSync
        );
        if is_direct && !aligned {
            return Err(io::Error::from(io::ErrorKind::InvalidInput));
        }
        Ok(())
    }
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimFile({:?}, {:?})", self.node, self.mode)
    }
}

fn position_to_usize(position: u64) -> io::Result<usize> {
    usize::try_from(position).map_err(|_too_far| io::ErrorKind::InvalidInput.into())
}

impl DiskFile for SimFile {
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let at = position_to_usize(position)?;
        self.check_alignment(buffer, at)?;
        let mut machine = self.disk.machine();
        let contents = machine.read(self.node, self.boot)?;
        let bytes = contents
            .read(at, buffer.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let at = position_to_usize(position)?;
        self.check_alignment(bytes, at)?;
        let mut machine = self.disk.machine();
        machine.write(self.node, self.boot, self.mode, at, bytes)
    }

    fn write_vectored_at(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let at = position_to_usize(position)?;
        let mut bytes = Vec::new();
        for piece in pieces {
            self.check_alignment(piece, at)?;
            bytes.extend_from_slice(piece);
        }
        let mut machine = self.disk.machine();
        machine.write(self.node, self.boot, self.mode, at, &bytes)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        let len = position_to_usize(bytes)?;
        self.disk.machine().set_len(self.node, self.boot, len)
    }

    fn len(&self) -> io::Result<u64> {
        let mut machine = self.disk.machine();
        let len = machine.read(self.node, self.boot)?.len();
        Ok(u64::try_from(len).expect("a length fits 64 bits"))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.machine().sync(self.node, self.boot)
    }
}
