//! TLS for client connections. Handshakes run on dedicated threads: an RSA signature takes most of
//! a millisecond, and ten thousand clients reconnecting at once must not stall the other
//! connections.

use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use bytes::{BufMut, BytesMut};
use rustls::{ServerConfig, ServerConnection};
use thalweg_credentials::tls::explain;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::stream::{adopt_shared, read_once};
use crate::limits::{
    HANDSHAKE_THREADS, HANDSHAKES_WAITING_MAX, POOLED_BUFFER_BYTES_MAX, READ_CHUNK_BYTES,
};

/// Smallest read: the end of a TLS record may lie beyond the end of the request.
const READ_BYTES_MIN: usize = 16 << 10;

thread_local! {
    /// Ciphertext on its way to a session. By itself, rustls would make a system call for every 4
    /// KiB.
    static CIPHERTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_CHUNK_BYTES]);
}

/// An established TLS connection.
#[derive(Debug)]
pub(crate) struct TlsStream {
    socket: Arc<TcpStream>,
    session: ServerConnection,
    /// Decrypted bytes that are ready to be read.
    plaintext_bytes: usize,
    /// Ciphertext that was received, and for whose plaintext there was no room.
    surplus: Vec<u8>,
    /// The client has sent `close_notify`. It may keep the socket open until it gets ours.
    is_closed: bool,
}

/// The reason that a TLS handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("the client disconnected during the TLS handshake")]
    Disconnected,
    #[error("the client sent plaintext to a TLS listener; check its security.protocol")]
    NoTls,
    #[error("TLS handshake failed: {}", explain(.0))]
    Refused(rustls::Error),
    #[error("ssl.principal.mapping.rules has no rule for the client's certificate")]
    NoPrincipal,
    #[error("too many concurrent TLS handshakes")]
    Busy,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl TlsStream {
    /// Performs the server side of the handshake.
    pub(crate) async fn accept(
        socket: TcpStream,
        config: Arc<ServerConfig>,
    ) -> Result<Self, HandshakeError> {
        let mut session = ServerConnection::new(config).map_err(HandshakeError::Refused)?;
        while session.is_handshaking() {
            socket.readable().await?;
            match session.read_tls(&mut Socket(&socket)) {
                Ok(0) => return Err(HandshakeError::Disconnected),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                Err(error) => return Err(error.into()),
            }

            let (processed, result) = HandshakeStep::submit(session).await?;
            session = processed;
            // Flush before checking the result, so that a rejected client receives the alert.
            while session.wants_write() {
                socket.writable().await?;
                match session.write_tls(&mut Socket(&socket)) {
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                        return Err(error.into());
                    }
                    Ok(_) | Err(_) => {}
                }
            }
            result.map_err(|error| {
                if error == rustls::InvalidMessage::InvalidContentType.into() {
                    HandshakeError::NoTls
                } else {
                    HandshakeError::Refused(error)
                }
            })?;
        }

        // Requests may have arrived together with the client's last handshake message.
        let state = session.process_new_packets();
        let state = state.map_err(HandshakeError::Refused)?;
        Ok(Self {
            socket: Arc::new(socket),
            plaintext_bytes: state.plaintext_bytes_to_read(),
            session,
            surplus: Vec::new(),
            is_closed: state.peer_has_closed(),
        })
    }

    pub(super) fn adopt(self) -> io::Result<Self> {
        Ok(Self {
            socket: adopt_shared(self.socket)?,
            ..self
        })
    }

    /// The certificate that the client presented.
    pub(crate) fn certificate(&self) -> Option<&[u8]> {
        let chain = self.session.peer_certificates()?;
        chain.first().map(|first| &**first)
    }

    pub(super) fn socket(&self) -> &Arc<TcpStream> {
        &self.socket
    }

    /// Whether a read would return something without the socket.
    pub(super) fn holds_input(&self) -> bool {
        self.plaintext_bytes > 0 || !self.surplus.is_empty() || self.is_closed
    }

    pub(super) async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    /// Decrypts the available bytes into the buffer's spare capacity.
    pub(super) fn try_read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let before = buffer.len();
        self.read_plaintext(buffer)?;
        let surplus = std::mem::take(&mut self.surplus);
        self.decrypt(&surplus, buffer)?;

        let mut received = 0;
        let failure = CIPHERTEXT.with_borrow_mut(|ciphertext| {
            while !self.is_closed && buffer.len() < buffer.capacity() {
                // A huge request, or TLS records that are mostly padding, must not monopolize this
                // thread.
                let useful = (buffer.len() - before).min(POOLED_BUFFER_BYTES_MAX);
                if received > useful + READ_CHUNK_BYTES {
                    return Ok(Some(io::ErrorKind::WouldBlock.into()));
                }
                let room = buffer.capacity() - buffer.len();
                let room = room.clamp(READ_BYTES_MIN, ciphertext.len());
                let read = || self.socket.try_read(&mut ciphertext[..room]);
                match read_once(&self.socket, room, read) {
                    Ok(0) => break,
                    Ok(read) => {
                        received += read;
                        self.decrypt(&ciphertext[..read], buffer)?;
                    }
                    Err(error) => return Ok(Some(error)),
                }
            }
            io::Result::Ok(None)
        })?;

        match (buffer.len() - before, failure) {
            (0, Some(error)) => Err(error),
            (read, _) => Ok(read),
        }
    }

    /// Decrypts until the buffer is full, and keeps the rest. What follows `close_notify` is
    /// discarded.
    fn decrypt(&mut self, mut ciphertext: &[u8], buffer: &mut BytesMut) -> io::Result<()> {
        while !ciphertext.is_empty() && !self.is_closed {
            if buffer.len() == buffer.capacity() {
                self.surplus.extend_from_slice(ciphertext);
                break;
            }
            self.session.read_tls(&mut ciphertext)?;
            let state = self.session.process_new_packets();
            let state = state.map_err(io::Error::other)?;
            self.plaintext_bytes = state.plaintext_bytes_to_read();
            self.is_closed = state.peer_has_closed();
            self.read_plaintext(buffer)?;
        }
        Ok(())
    }

    /// Moves decrypted bytes into the receive buffer.
    fn read_plaintext(&mut self, buffer: &mut BytesMut) -> io::Result<()> {
        while self.plaintext_bytes > 0 {
            let room = buffer.capacity() - buffer.len();
            let mut reader = self.session.reader();
            let chunk = reader.fill_buf()?;
            let taken = chunk.len().min(room);
            buffer.put_slice(&chunk[..taken]);
            reader.consume(taken);
            self.plaintext_bytes -= taken;
            if taken == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Accepts more plaintext only after all earlier output has been sent.
    pub(super) fn try_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.try_flush()?;
        let taken = self.session.writer().write_vectored(slices)?;
        match self.try_flush() {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            Ok(()) | Err(_) => Ok(taken),
        }
    }

    pub(super) fn holds_output(&self) -> bool {
        self.session.wants_write()
    }

    pub(super) fn try_flush(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            self.session.write_tls(&mut Socket(&self.socket))?;
        }
        Ok(())
    }

    /// Without `close_notify`, a client treats the close as a truncation attack.
    pub(super) fn send_close_notify(&mut self) {
        self.session.send_close_notify();
        // Best effort: the client may have stopped reading.
        let _ignored = self.try_flush();
    }
}

/// Adapts a socket to the `Read` and `Write` traits that rustls needs.
struct Socket<'a>(&'a TcpStream);

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.0.try_write(buffer)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

type StepResult = (ServerConnection, Result<(), rustls::Error>);

/// One step of a handshake, and the channel for its result.
struct HandshakeStep {
    session: ServerConnection,
    done: oneshot::Sender<StepResult>,
}

impl HandshakeStep {
    /// Runs the step on a handshake thread.
    async fn submit(session: ServerConnection) -> Result<StepResult, HandshakeError> {
        static QUEUE: Mutex<Option<SyncSender<HandshakeStep>>> = Mutex::new(None);
        let (done, processed) = oneshot::channel();
        let step = Self { session, done };
        let queued = {
            let mut queue = QUEUE.lock().unwrap_or_else(PoisonError::into_inner);
            *queue = queue.take().or_else(start);
            match &*queue {
                Some(queue) => queue.try_send(step),
                None => {
                    step.perform();
                    Ok(())
                }
            }
        };

        match queued {
            Ok(()) => processed.await.map_err(|_panicked| HandshakeError::Busy),
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => Err(HandshakeError::Busy),
        }
    }
}

/// Starts the handshake threads on first use. `None` if no thread can be spawned.
fn start() -> Option<SyncSender<HandshakeStep>> {
    let (queue, waiting) = sync_channel(HANDSHAKES_WAITING_MAX);
    let waiting = Arc::new(Mutex::new(waiting));
    let mut has_thread = false;
    for _ in 0..HANDSHAKE_THREADS {
        let waiting = Arc::clone(&waiting);
        let started = thread::Builder::new()
            .name("handshakes".to_owned())
            .spawn(move || {
                while let Some(step) = next(&waiting) {
                    step.perform();
                }
            });
        has_thread |= started.is_ok();
    }
    has_thread.then_some(queue)
}

fn next(waiting: &Mutex<Receiver<HandshakeStep>>) -> Option<HandshakeStep> {
    let waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
    waiting.recv().ok()
}

impl HandshakeStep {
    fn perform(self) {
        let Self { mut session, done } = self;
        let result = session.process_new_packets().map(|_state| ());
        // The receiver is gone if the client has disconnected.
        let _ignored = done.send((session, result));
    }
}
