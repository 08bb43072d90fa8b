//! A block device whose power can be cut: a loop device over one file that this process serves with
//! FUSE. The loop driver turns each flush into an `fsync` of that file.
//!
//! Everything is mounted in private namespaces, so that no other process keeps a file system alive.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::medium::Medium;
use crate::harness::eventually;

const DEVICE_BYTES: u64 = 2 << 30;
const WRITE_BYTES_MAX: u32 = 128 << 10;

/// How long a flush takes. A cut needs this time to find writes that are not durable yet.
const FLUSH_TIME: Duration = Duration::from_micros(500);

// The operations and sizes of `linux/fuse.h`.
const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const STATFS: u32 = 17;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const REQUEST_HEADER_BYTES: usize = 40;
const WRITE_HEADER_BYTES: usize = 40;
const RESPONSE_HEADER_BYTES: usize = 16;

pub(super) struct Device {
    pub(super) path: String,
    medium: Arc<Mutex<Medium>>,
}

impl Device {
    /// Creates a device, and formats it with this command.
    pub(super) fn format(mkfs: &str) -> Self {
        let fuse = File::options().read(true).write(true).open("/dev/fuse");
        let fuse = fuse.expect("this test needs /dev/fuse");
        let medium = Arc::default();
        let (served, connection) = (Arc::clone(&medium), fuse.try_clone().unwrap());
        thread::spawn(move || serve(connection, &served));

        let file = tempfile::NamedTempFile::new().unwrap();
        let file = file.path().display();
        let options = "fd=0,rootmode=100600,user_id=0,group_id=0";
        let attach =
            format!("mount -i -t fuse -o {options} disk {file} && losetup --find --show {file}");
        let path = run(&attach, fuse.into());
        let device = Self { path, medium };
        run(&format!("{mkfs} {}", device.path), Stdio::null());
        device
    }

    /// The device's content. All its I/O waits while this is held.
    pub(super) fn medium(&self) -> MutexGuard<'_, Medium> {
        self.medium.lock().unwrap()
    }

    /// Waits until the file system is unmounted, and restores the power.
    pub(super) fn power_on(&self) {
        let open = || rustix::fs::open(&self.path, OFlags::EXCL | OFlags::CLOEXEC, Mode::empty());
        assert!(eventually(|| open().is_ok()), "{} stays mounted", self.path);
        run(
            &format!("blockdev --flushbufs {}", self.path),
            Stdio::null(),
        );
        self.medium().power_on();
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        let _detached = Command::new("losetup")
            .args(["--detach", &self.path])
            .status();
    }
}

fn run(line: &str, input: Stdio) -> String {
    let mut shell = Command::new("unshare");
    let output = shell
        .args(["--mount", "sh", "-c", line])
        .stdin(input)
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{line}: {error}; run `scripts/setup.sh test`"
    );
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Responds to the kernel until the loop device is detached.
fn serve(mut fuse: File, medium: &Mutex<Medium>) {
    let mut buffer = vec![0; 2 * WRITE_BYTES_MAX as usize];
    loop {
        let request = match fuse.read(&mut buffer) {
            Ok(length) => &buffer[..length],
            Err(error)
                if [ErrorKind::PermissionDenied, ErrorKind::Interrupted]
                    .contains(&error.kind()) =>
            {
                thread::sleep(Duration::from_millis(5)); // It is not mounted yet.
                continue;
            }
            Err(_) => return,
        };
        let operation = u32::from_ne_bytes(request[4..8].try_into().unwrap());
        if [FORGET, INTERRUPT].contains(&operation) {
            continue;
        }

        let body = respond(operation, &request[REQUEST_HEADER_BYTES..], medium);
        let error = if body.is_some() {
            0
        } else {
            -Errno::NOSYS.raw_os_error()
        };
        let body = body.unwrap_or_default();
        let length = u32::try_from(RESPONSE_HEADER_BYTES + body.len()).unwrap();
        let response = [
            &length.to_ne_bytes(),
            &error.to_ne_bytes(),
            &request[8..16],
            &body,
        ]
        .concat();
        let _interrupted = fuse.write(&response);
    }
}

/// The body of the response; `None` for an operation that is not supported.
fn respond(operation: u32, body: &[u8], medium: &Mutex<Medium>) -> Option<Vec<u8>> {
    let words = |words: &[u32]| {
        words
            .iter()
            .flat_map(|word| word.to_ne_bytes())
            .collect::<Vec<_>>()
    };
    let position = || usize::try_from(u64::from_ne_bytes(body[8..16].try_into().unwrap())).unwrap();
    let length = || u32::from_ne_bytes(body[16..20].try_into().unwrap());
    Some(match operation {
        // Version 7.22, without optional features.
        INIT => words(&[7, 22, 0, 0, 0, WRITE_BYTES_MAX]),
        GETATTR => {
            // The validity, the inode, the size, and then the mode and the link count.
            let wide = [3_600, 0, 1, DEVICE_BYTES, 0, 0, 0, 0].map(u64::to_ne_bytes);
            [
                wide.concat(),
                words(&[0, 0, 0, 0o100_600, 1, 0, 0, 0, 0, 0]),
            ]
            .concat()
        }
        // `FOPEN_DIRECT_IO` keeps the file out of the page cache.
        OPEN => words(&[0, 0, 1, 0]),
        STATFS => vec![0; 80],
        RELEASE => Vec::new(),
        READ => medium.lock().unwrap().read(position(), length() as usize),
        WRITE => {
            medium
                .lock()
                .unwrap()
                .write(position(), &body[WRITE_HEADER_BYTES..]);
            words(&[length(), 0])
        }
        FSYNC => {
            thread::sleep(FLUSH_TIME);
            medium.lock().unwrap().flush();
            Vec::new()
        }
        _ => return None,
    })
}
