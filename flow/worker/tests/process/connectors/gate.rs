//! A proxy that holds a request back, as if its sender were frozen just before it sent it.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, OnceLock};
use std::thread;

use crate::harness::wait_until;

#[derive(Default)]
struct Events {
    held: OnceLock<()>,
    opened: OnceLock<()>,
}

pub(crate) struct Gate {
    pub(crate) port: u16,
    events: Arc<Events>,
}

impl Gate {
    /// Passes bytes on to the port `server`, up to the first that contain `sign`.
    pub(crate) fn before(server: u16, sign: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, events) = (
            listener.local_addr().unwrap().port(),
            Arc::<Events>::default(),
        );
        let shared = Arc::clone(&events);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let events = Arc::clone(&shared);
                thread::spawn(move || relay(client, server, sign, &events));
            }
        });
        Self { port, events }
    }

    pub(crate) fn wait(&self) {
        wait_until("a request is held", || self.events.held.get().is_some());
    }

    pub(crate) fn open(&self) {
        self.events.opened.set(()).unwrap();
    }
}

fn relay(mut client: TcpStream, port: u16, sign: &str, events: &Events) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));

    let (mut buffer, mut seen) = ([0; 8192], String::new());
    while let length @ 1.. = client.read(&mut buffer)? {
        seen += &String::from_utf8_lossy(&buffer[..length]);
        if seen.contains(sign) {
            events.held.get_or_init(|| ());
            events.opened.wait();
        }
        server.write_all(&buffer[..length])?;
    }
    server.shutdown(Shutdown::Both)
}
