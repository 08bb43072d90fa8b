//! Readiness probes over TCP.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::poll::poll;
use crate::{Error, Result};

/// An ApiVersions response is a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

const CORRELATION_ID: i32 = 7;

/// Waits until an address accepts connections.
///
/// # Errors
/// After the timeout.
pub fn wait_for_port(address: SocketAddr, timeout: Duration) -> Result<()> {
    let connected = poll(timeout, || Ok(TcpStream::connect(address).ok().map(drop)))?;
    connected.ok_or_else(|| Error::Other(format!("nothing listens at {address}")))
}

/// Sends an ApiVersions v0 request and checks the response.
pub(crate) fn api_versions(address: SocketAddr) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    stream.set_nodelay(true)?;
    stream.write_all(&request())?;

    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = usize::try_from(i32::from_be_bytes(length)).unwrap_or_default();
    if !(10..=RESPONSE_BYTES_MAX).contains(&length) {
        return Err(io::Error::other("not a Kafka response"));
    }
    let mut response = vec![0; length];
    stream.read_exact(&mut response)?;
    if response[..4] != CORRELATION_ID.to_be_bytes() || response[4..6] != [0, 0] {
        return Err(io::Error::other("wrong correlation id, or an error code"));
    }
    Ok(())
}

/// Length, key 18, version 0, correlation id, no client id.
fn request() -> Vec<u8> {
    let mut frame = Vec::with_capacity(14);
    frame.extend_from_slice(&10_i32.to_be_bytes());
    frame.extend_from_slice(&18_i16.to_be_bytes());
    frame.extend_from_slice(&0_i16.to_be_bytes());
    frame.extend_from_slice(&CORRELATION_ID.to_be_bytes());
    frame.extend_from_slice(&(-1_i16).to_be_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn responding(response: &'static [u8]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.read_exact(&mut [0; 14]).unwrap();
            stream.write_all(response).unwrap();
        });
        address
    }

    #[test]
    fn a_broker_is_ready_when_it_responds_without_error() {
        api_versions(responding(&[0, 0, 0, 10, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0])).unwrap();
    }

    #[test]
    fn an_error_code_is_not_ready() {
        api_versions(responding(&[0, 0, 0, 10, 0, 0, 0, 7, 0, 35, 0, 0, 0, 0])).unwrap_err();
    }

    #[test]
    fn a_server_of_another_kind_is_not_ready() {
        api_versions(responding(b"HTTP/1.1 400 Bad Request\r\n\r\n")).unwrap_err();
    }
}
