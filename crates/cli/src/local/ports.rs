//! Chooses free loopback ports before anything is started.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use crate::failure::Failure;

/// A port, or a range of which the first free one is used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ports(pub(super) RangeInclusive<u16>);

impl FromStr for Ports {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse(), last.parse()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self(first..=last)),
            _ => Err("expected a port from 1 to 65535, or a range such as 9092-9099"),
        }
    }
}

/// Keeps the chosen ports bound until it is dropped, so that none is chosen twice.
#[derive(Default)]
pub(super) struct Reservation(Vec<TcpListener>);

/// Whether a program accepts connections to this port. On macOS, a bind to 127.0.0.1 succeeds beside
/// one to all addresses, and would take that program's local clients.
fn is_served(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok()
}

impl Reservation {
    /// Reserves the first free port. Errors suggest `option` for choosing another.
    pub(super) fn take(&mut self, ports: &Ports, option: &str) -> Result<u16, Failure> {
        let (first, last) = (ports.0.start(), ports.0.end());
        let failure = |message: String| {
            Failure::new(message).fix(format!("choose another port with {option} PORT"))
        };
        for port in ports.0.clone().filter(|port| !is_served(*port)) {
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
                Ok(listener) => {
                    self.0.push(listener);
                    return Ok(port);
                }
                Err(cause) if cause.kind() == io::ErrorKind::AddrInUse => {}
                Err(cause) => {
                    let message = format!("cannot listen on 127.0.0.1:{port}");
                    return Err(failure(message).why(cause.to_string()));
                }
            }
        }
        Err(failure(if first == last {
            format!("port {first} is in use")
        } else {
            format!("ports {first} to {last} are in use")
        })
        .why("another program listens there, such as another broker, or two options name one port"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_served_while_a_program_listens_there() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(is_served(port));
        assert!(
            Reservation::default()
                .take(&Ports(port..=port), "--port")
                .is_err()
        );
    }

    #[test]
    fn ports_are_one_or_a_range() {
        assert_eq!("9092".parse(), Ok(Ports(9092..=9092)));
        assert_eq!("1-65535".parse(), Ok(Ports(1..=65535)));
        for bad in ["", "0", "0-5", "5-4", "65536", "1-", "-1", "localhost:1"] {
            assert!(bad.parse::<Ports>().is_err(), "{bad}");
        }
    }
}
