//! The file in which a node records its own starts and the states that peers report (ADR 0047).
//!
//! ```text
//! checksum u32 | inode u64 | birth time in nanoseconds u64, or 0 | boot id u128 | mount id u64 | the guard's bytes
//! ```
//!
//! A copy of the file has another inode or birth time than those that it names. A volume that is
//! reverted gets another mount id, or the machine another boot id.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use thalweg_cluster::rollback::StoredHistory;
use thalweg_log::crc32c;
use thalweg_platform::platform;

use super::file_identity::FileIdentity;

const NAME: &str = "history";
const NEW_NAME: &str = "history.new";

const MOUNT_BYTES: usize = 24;

/// Identifies this mount of the file's volume. `None` if that would not rule out a revert.
fn mount_id(file: &File) -> Option<Vec<u8>> {
    let (boot, mount) = platform().mount_id(file)?;
    Some([&boot.to_be_bytes()[..], &mount.to_be_bytes()].concat())
}

/// None if the file is missing or damaged. The other nodes then decide whether that is a rollback.
pub(crate) fn read(dir: &Path) -> Option<StoredHistory> {
    let path = dir.join(NAME);
    let (content, file) = (fs::read(&path).ok()?, File::open(&path).ok()?);
    let own = FileIdentity::of(&file).ok()?;

    let (checksum, rest) = content.split_first_chunk()?;
    let (inode, bytes) = rest.split_first_chunk()?;
    let (birth, bytes) = bytes.split_first_chunk()?;
    let stored = FileIdentity {
        inode: u64::from_be_bytes(*inode),
        birth: Some(u64::from_be_bytes(*birth)).filter(|birth| *birth != 0),
    };
    let (mounted, bytes) = bytes.split_at_checked(MOUNT_BYTES)?;
    (u32::from_be_bytes(*checksum) == crc32c(rest)).then(|| StoredHistory {
        bytes: bytes.to_vec(),
        is_copy: !stored.is_same(own),
        has_stayed_mounted: mount_id(&file).is_some_and(|now| now == mounted),
    })
}

/// Replaces the file durably. Waits for the disk.
pub(crate) fn write(dir: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = dir.join(NEW_NAME);
    let mut file = File::create(&new)?;
    let mounted = mount_id(&file).unwrap_or_else(|| vec![0; MOUNT_BYTES]);
    let own = FileIdentity::of(&file)?;
    let identity = [own.inode, own.birth.unwrap_or(0)].map(u64::to_be_bytes);
    let rest = [&identity.concat(), &mounted, bytes].concat();

    file.write_all(&[&crc32c(&rest).to_be_bytes(), &rest[..]].concat())?;
    file.sync_data()?;
    fs::rename(new, dir.join(NAME))?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_of_release_0_5_0_is_read() {
        let recorded = "../crates/cluster/tests/golden/history-0.5.0/rolled-back";
        let content = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(recorded)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("history"), &content).unwrap();
        let stored = read(dir.path()).unwrap();
        assert_eq!((&stored.bytes[..], stored.is_copy), (&content[44..], true));
    }

    #[test]
    fn copy_is_detected_and_damaged_file_is_ignored() {
        let [original, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        write(original.path(), b"content").unwrap();
        fs::copy(original.path().join(NAME), other.path().join(NAME)).unwrap();
        for (dir, is_copy) in [(&original, false), (&other, true)] {
            let stored = read(dir.path()).unwrap();
            assert_eq!(
                (&stored.bytes[..], stored.is_copy),
                (&b"content"[..], is_copy)
            );
        }

        let whole = fs::read(other.path().join(NAME)).unwrap();
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            for damaged in [&whole[..at], &flipped] {
                fs::write(other.path().join(NAME), damaged).unwrap();
                assert!(read(other.path()).is_none(), "{at}");
            }
        }
    }
}
