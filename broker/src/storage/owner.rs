//! Whose the data is in a container.
//!
//! An engine makes the folder of a mounted volume as its superuser. Our images start as that user, give the folder away and
//! go on as an ordinary one, so that a volume works without anybody's `chown`.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// The variable of our images: the user's and the group's number, as `1000:0`.
const USER: &str = "THALWEG_USER";

/// Gives the data folder to the user that the image names, and this process, too: it does not return then. It returns if
/// nobody is named, if this is an ordinary user already, or why it is impossible.
pub(crate) fn become_ordinary(data: &Path) -> io::Result<()> {
    let Ok(wanted) = std::env::var(USER) else {
        return Ok(());
    };
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let (user, group) = numbers(&wanted).ok_or_else(|| {
        let what = format!("{USER}={wanted} is invalid: write UID:GID, as in 1000:0");
        io::Error::new(io::ErrorKind::InvalidInput, what)
    })?;
    if user == 0 {
        return Ok(());
    }
    fs::create_dir_all(data)?;
    give(data, user, group)?;
    let mut words = std::env::args_os();
    let mut again = Command::new(std::env::current_exe()?);
    if let Some(name) = words.next() {
        again.arg0(name);
    }
    again.args(words).env_remove(USER).uid(user).gid(group);
    Err(again.exec())
}

fn numbers(text: &str) -> Option<(u32, u32)> {
    let (user, group) = text.split_once(':')?;
    Some((user.parse().ok()?, group.parse().ok()?))
}

/// What is the user's already is not looked into: the log of years lies there.
fn give(path: &Path, user: u32, group: u32) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if found.uid() == user {
        return Ok(());
    }
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), user, group)?;
        }
    }
    // The folder last: an attempt that was broken off goes on where it was.
    lchown(path, Some(user), Some(group))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_two_numbers() {
        assert_eq!(numbers("1000:0"), Some((1000, 0)));
        assert_eq!(numbers("appuser"), None);
        assert_eq!(numbers("1000"), None);
    }
}
