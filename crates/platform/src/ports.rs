//! Chooses a free port before its listener exists.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream, ToSocketAddrs};
use std::time::Duration;

/// Lets the kernel choose a port for an address with port 0, and keeps it from choosing that again.
///
/// A connection leaves the port in the state `TIME_WAIT`, for a minute on Linux and half of that on
/// macOS. Meanwhile, only a socket that names the port and sets `SO_REUSEADDR` gets it. Unlike an
/// open socket, this reservation needs no handover to the process that will listen.
pub fn reserve_port(address: impl ToSocketAddrs) -> io::Result<u16> {
    let listener = TcpListener::bind(address)?;
    let mut address = listener.local_addr()?;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    // If a firewall prevents the connection, the port is free but not reserved.
    if let Ok(_closed_last) = TcpStream::connect_timeout(&address, Duration::from_secs(1)) {
        drop(listener.accept()?);
    }
    Ok(address.port())
}
