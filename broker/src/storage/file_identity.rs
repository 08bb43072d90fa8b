//! What a copy of a file does not share with it.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

use thalweg_platform::platform;

/// A file's inode and birth time. The device number is left out, because a reboot can change it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileIdentity {
    pub(crate) inode: u64,
    /// In nanoseconds since 1970. File systems reuse inodes, so a restored file often differs only
    /// in this.
    pub(crate) birth: Option<u64>,
}

impl FileIdentity {
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        Ok(Self {
            inode: file.metadata()?.ino(),
            birth: platform().birth_time(file),
        })
    }

    /// Birth times count only if both are known, so that another build, kernel or container runtime
    /// does not make a copy.
    pub(crate) fn is_same(self, other: Self) -> bool {
        let births = self.birth.zip(other.birth);
        self.inode == other.inode && births.is_none_or(|(own, other)| own == other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_inode_is_a_copy_unless_a_birth_time_is_unknown() {
        let file = |inode, birth| FileIdentity { inode, birth };
        for (other, is_same) in [
            (file(1, Some(5)), true),
            (file(1, None), true),
            (file(1, Some(6)), false),
            (file(2, Some(5)), false),
            (file(2, None), false),
        ] {
            assert_eq!(file(1, Some(5)).is_same(other), is_same, "{other:?}");
            assert_eq!(other.is_same(file(1, Some(5))), is_same, "{other:?}");
        }
    }
}
