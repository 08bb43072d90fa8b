//! Only the original data directory writes to the bucket. A marker file records its own inode and
//! birth time, which a copy of it does not share. A volume snapshot does, so a node with a valid
//! marker also makes a [claim](super::claim).

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::TierError;
use crate::storage::file_identity::FileIdentity;

const MARKER: &str = "tiered-owner";
/// The count of the claim. A new owner has no such file, and continues with the bucket's count.
pub(super) const COUNTER: &str = "tiered-claim";

/// Whether a data directory may upload and delete objects.
#[derive(Debug)]
pub(super) struct Ownership {
    data: PathBuf,
    is_owner: Cell<bool>,
}

impl Ownership {
    pub(super) fn new(data: &Path) -> Self {
        Self {
            data: data.to_owned(),
            is_owner: Cell::new(false),
        }
    }

    /// Whether only a claim is missing.
    pub(super) fn needs_claim(&self) -> bool {
        matches!(self.require(), Err(TierError::Unclaimed))
    }

    /// Records that no other directory has gone on from this one.
    pub(super) fn confirm(&self) {
        self.is_owner.set(true);
    }

    /// Makes this directory a copy for good, so that it does not take over while its original
    /// restarts. The error says so.
    pub(super) fn renounce(&self) -> Result<(), TierError> {
        self.is_owner.set(false);
        let marker = self.data.join(MARKER);
        let emptied = File::create(&marker).and_then(|file| file.sync_all());
        emptied.map_err(|error| TierError::Marker(format!("{}: {error}", marker.display())))?;
        self.require()
    }

    /// Fails in a copy. A directory without a marker becomes the owner: it is new, from an earlier
    /// release, or the operator deleted the marker.
    pub(super) fn require(&self) -> Result<(), TierError> {
        if self.is_owner.get() {
            return Ok(());
        }
        let marker = self.data.join(MARKER);
        let name = marker.display().to_string();
        let unusable = |error| TierError::Marker(format!("{name}: {error}"));
        match is_original(&marker) {
            Ok(true) => Err(TierError::Unclaimed),
            Ok(false) => Err(TierError::NotOwner(name)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.write_marker().map_err(unusable)?;
                self.confirm();
                Ok(())
            }
            Err(error) => Err(unusable(error)),
        }
    }

    fn write_marker(&self) -> io::Result<()> {
        match fs::remove_file(self.data.join(COUNTER)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let temporary = self.data.join(format!("{MARKER}.part"));
        let mut file = File::create(&temporary)?;
        let FileIdentity { inode, birth } = FileIdentity::of(&file)?;
        let birth = birth.map(|birth| format!(" {birth}")).unwrap_or_default();
        writeln!(file, "{inode}{birth}")?;
        file.sync_all()?;
        fs::rename(temporary, self.data.join(MARKER))?;
        File::open(&self.data)?.sync_all()
    }
}

/// The marker has the inode, and then the birth time if that was known.
fn is_original(marker: &Path) -> io::Result<bool> {
    let actual = FileIdentity::of(&File::open(marker)?)?;
    let bytes = fs::read(marker)?;
    let text = String::from_utf8_lossy(&bytes);
    let mut fields = text.split_whitespace().map(|field| field.parse().ok());
    let (inode, birth) = (fields.next().flatten(), fields.next().flatten());
    Ok(inode.is_some_and(|inode| actual.is_same(FileIdentity { inode, birth })))
}
