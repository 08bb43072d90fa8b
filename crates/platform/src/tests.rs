//! Both implementations pass the same tests.

use std::collections::BTreeSet;
use std::fs;
use std::io::{IoSlice, Read};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use rustix::io::Errno;
use tempfile::NamedTempFile;

use super::*;

const BOTH: [&dyn Platform; 2] = [&Portable, &native::Native];

#[test]
fn hints_leave_written_bytes_alone_and_deletion_is_noticed() {
    for platform in BOTH {
        let (file, path) = NamedTempFile::new().unwrap().into_parts();
        let pieces = [IoSlice::new(b"ab"), IoSlice::new(b"c")];
        assert_eq!(platform.write_synced(&file, &pieces, 1).unwrap(), 3);
        for hint in [
            Hint::Allocate,
            Hint::WriteBack,
            Hint::Evict,
            Hint::Prefetch,
            Hint::Load,
        ] {
            platform.advise(file.as_fd(), hint, 0, 1 << 20);
        }
        platform.await_write_back(&file).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"\0abc");

        assert!(!platform.is_deleted(&file));
        drop(path);
        assert!(platform.is_deleted(&file));
    }
}

#[test]
fn a_range_arrives_whole_through_a_socket_that_fills_up() {
    let content = Vec::from_iter((0..=250).cycle().take(1 << 20));
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, &content).unwrap();
    for platform in BOTH {
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        sender.set_nonblocking(true).unwrap();
        let send = |at, bytes| platform.send_file(sender.as_fd(), file.as_fd(), at as u64, bytes);
        assert_eq!(send(content.len(), 1), Ok(0));

        let (mut at, end, mut received) = (7, content.len() - 9, Vec::new());
        while at < end {
            match send(at, end - at) {
                Err(Errno::AGAIN) => {
                    (&receiver).take(1000).read_to_end(&mut received).unwrap();
                }
                sent => at += sent.unwrap(),
            }
        }
        drop(sender);
        receiver.read_to_end(&mut received).unwrap();
        assert!(received == content[7..end]);
    }
}

#[test]
fn a_reserved_port_is_not_chosen_again_and_can_be_bound() {
    let ports = BTreeSet::from_iter((0..300).map(|_| reserve_port("127.0.0.1:0").unwrap()));
    assert_eq!(ports.len(), 300);
    for port in ports {
        TcpListener::bind(("127.0.0.1", port)).unwrap();
    }
}

#[test]
fn memory_is_reported() {
    for usage in [Usage::own(), Usage::of(std::process::id())] {
        assert!(usage.anonymous_bytes > 0 && usage.threads > 0, "{usage:?}");
        assert!((1..installed_memory().unwrap()).contains(&usage.resident_bytes));
    }
}
