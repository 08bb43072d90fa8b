//! TCP port reservations that hold between threads, processes and users.
//!
//! A port is locked by binding an abstract Unix socket that is named after it. Such a name has the
//! scope of the port itself (the network namespace), needs no file and no permission, and is
//! released when its process dies. The port stays unbound, so a node can be killed and restarted
//! on it. Other systems have no such names, and lock the UDP port of the same number.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::{Range, RangeInclusive};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};

use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::net::{AddressFamily, SocketType, sockopt};

use crate::error::Context;
use crate::{Error, Result};

/// Below the fixed ports of the scripts and benchmarks, and below the default ephemeral range.
const RANGE: Range<u16> = 10_000..22_000;

/// Each lock is a file descriptor. A thread keeps this many, and releases the oldest first.
const LOCKS_PER_THREAD: usize = 256;

/// Locks that are kept after their threads have ended: a thread may start a node for another.
const INHERITED_LOCKS: usize = 128;

/// The ports to choose from, in ascending order.
static CANDIDATES: LazyLock<Vec<u16>> = LazyLock::new(|| candidates(ephemeral_range()));

/// The next index into [`CANDIDATES`]. It only advances, so a released port is reused last. Each
/// process starts at a different index.
static CURSOR: LazyLock<AtomicUsize> = LazyLock::new(|| {
    let spread = std::process::id().wrapping_mul(0x9e37_79b9) >> 16;
    AtomicUsize::new(usize::try_from(spread).unwrap_or_default())
});

static INHERITED: Mutex<VecDeque<OwnedFd>> = Mutex::new(VecDeque::new());

thread_local! {
    static HELD: RefCell<ThreadLocks> = const { RefCell::new(ThreadLocks(VecDeque::new())) };
}

struct ThreadLocks(VecDeque<OwnedFd>);

impl Drop for ThreadLocks {
    fn drop(&mut self) {
        let mut inherited = INHERITED.lock().unwrap_or_else(PoisonError::into_inner);
        keep_newest(&mut inherited, self.0.drain(..), INHERITED_LOCKS);
    }
}

fn keep_newest<T>(queue: &mut VecDeque<T>, new: impl IntoIterator<Item = T>, limit: usize) {
    queue.extend(new);
    queue.drain(..queue.len().saturating_sub(limit));
}

/// The address of a port on 127.0.0.1.
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Reserves a port on which nothing listens.
///
/// The reservation lasts until the calling thread (a test) ends or has reserved 256 more ports.
///
/// # Errors
/// When no port is free, or the process is out of file descriptors.
pub fn free_port() -> Result<u16> {
    free_ports([0])
}

/// Reserves the ports at these distinct offsets from a base port, and returns the base port.
///
/// # Errors
/// As [`free_port`].
pub fn free_ports(offsets: impl IntoIterator<Item = u16>) -> Result<u16> {
    let offsets = Vec::from_iter(offsets);
    for _ in 0..CANDIDATES.len() {
        let base = CANDIDATES[CURSOR.fetch_add(1, Ordering::Relaxed) % CANDIDATES.len()];
        if let Some(locks) = reserve_all(base, &offsets)? {
            HELD.with_borrow_mut(|held| keep_newest(&mut held.0, locks, LOCKS_PER_THREAD));
            return Ok(base);
        }
    }
    Err(Error::Other(format!("no free port in {RANGE:?}")))
}

fn reserve_all(base: u16, offsets: &[u16]) -> Result<Option<Vec<OwnedFd>>> {
    let mut locks = Vec::new();
    for &offset in offsets {
        let port = base.saturating_add(offset);
        if CANDIDATES.binary_search(&port).is_err() {
            return Ok(None);
        }
        match lock(port)? {
            Some(lock) if can_bind(port)? => locks.push(lock),
            Some(_) | None => return Ok(None),
        }
    }
    Ok(Some(locks))
}

/// `None` if the port is locked already.
fn lock(port: u16) -> Result<Option<OwnedFd>> {
    match bind_lock(port) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => Ok(None),
        bound => bound.map(Some).context(|| format!("lock port {port}")),
    }
}

#[cfg(target_os = "linux")]
fn bind_lock(port: u16) -> std::io::Result<OwnedFd> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let name = SocketAddr::from_abstract_name(format!("thalweg-testkit-port-{port}"))?;
    Ok(UnixDatagram::bind_addr(&name)?.into())
}

#[cfg(not(target_os = "linux"))]
fn bind_lock(port: u16) -> std::io::Result<OwnedFd> {
    Ok(std::net::UdpSocket::bind(loopback(port))?.into())
}

/// Whether the port is free of programs that do not take the lock, on all IPv4 addresses.
///
/// The probe does not listen. A child that another thread is spawning holds a copy of the socket
/// until its `exec`, and a listening copy would make the node's own bind fail.
fn can_bind(port: u16) -> Result<bool> {
    let (family, kind) = (AddressFamily::INET, SocketType::STREAM);
    let bound = rustix::net::socket(family, kind, None).and_then(|fd| {
        fcntl_setfd(&fd, FdFlags::CLOEXEC)?;
        sockopt::set_socket_reuseaddr(&fd, true)?;
        rustix::net::bind(&fd, &SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
    });
    match bound {
        Err(Errno::ADDRINUSE) => Ok(false),
        bound => bound
            .map(|()| true)
            .context(|| format!("probe port {port}")),
    }
}

/// The ports that the kernel gives to outgoing connections and to listeners on port 0.
fn ephemeral_range() -> Option<RangeInclusive<u16>> {
    let text = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
    let mut bounds = text.split_whitespace().map(|bound| bound.parse().ok());
    Some(bounds.next()??..=bounds.next()??)
}

/// [`RANGE`] without the ephemeral ports, unless that leaves too few.
fn candidates(ephemeral: Option<RangeInclusive<u16>>) -> Vec<u16> {
    const ENOUGH: usize = 2_000;
    let outside = ephemeral.map(|range| Vec::from_iter(RANGE.filter(|port| !range.contains(port))));
    outside
        .filter(|ports| ports.len() >= ENOUGH)
        .unwrap_or_else(|| RANGE.collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    fn is_locked(port: u16) -> bool {
        lock(port).unwrap().is_none()
    }

    #[test]
    fn concurrent_threads_get_distinct_ports() {
        let reserve = || [(); 10].map(|()| free_port().unwrap());
        let threads = [(); 8].map(|()| thread::spawn(reserve));
        let ports = threads.into_iter().flat_map(|one| one.join().unwrap());
        assert_eq!(ports.collect::<BTreeSet<_>>().len(), 80);
    }

    #[test]
    fn a_port_stays_reserved_after_its_listener_is_closed() {
        let port = free_port().unwrap();
        drop(TcpListener::bind(loopback(port)).unwrap());
        assert!(is_locked(port));
        assert!(reserve_all(port, &[0]).unwrap().is_none());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_probe_finds_a_listener_on_any_loopback_address() {
        let port = free_port().unwrap();
        assert!(can_bind(port).unwrap());
        let _listener = TcpListener::bind(("127.0.0.2", port)).unwrap();
        assert!(!can_bind(port).unwrap());
    }

    #[test]
    fn every_offset_is_reserved() {
        let offsets = [0, 1, 2, 100];
        let base = free_ports(offsets).unwrap();
        assert!(offsets.iter().all(|offset| is_locked(base + offset)));
        free_ports([u16::MAX]).unwrap_err();
    }

    #[test]
    fn descriptors_are_bounded() {
        let reserve = || {
            for _ in 0..LOCKS_PER_THREAD + 10 {
                free_port().unwrap();
            }
            HELD.with_borrow(|held| held.0.len())
        };
        assert_eq!(thread::spawn(reserve).join().unwrap(), LOCKS_PER_THREAD);
        assert_eq!(INHERITED.lock().unwrap().len(), INHERITED_LOCKS);
    }

    #[test]
    fn ephemeral_ports_are_avoided_where_possible() {
        assert_eq!(candidates(Some(15_000..=60_999)).last(), Some(&14_999));
        assert_eq!(candidates(Some(1_024..=65_535)).len(), RANGE.len());
        assert_eq!(candidates(None).len(), RANGE.len());
    }
}
