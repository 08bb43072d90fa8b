//! A Kafka listener: accepts connections and completes their TLS handshake.

use std::rc::Rc;
use std::sync::Arc;

use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::answer::Client;
use super::{KafkaApi, session};
use crate::limits::TRANSFER_STALL_MAX;
use crate::metrics::Ended;
use crate::net::stream::Stream;
use crate::net::tls::{HandshakeError, TlsStream};
use crate::security::{Certificates, Login};

/// Accepts connections until the task is aborted.
pub(crate) async fn accept(kafka: Rc<KafkaApi>, listener: TcpListener, name: Rc<str>) {
    loop {
        let (stream, address, permit) = kafka.network.accept(&listener).await;
        let guard = kafka.config.guard(&name);
        let certificates = guard
            .and_then(|guard| guard.certificates.as_ref())
            .map(Certificates::current);
        let login = Login::new(guard.and_then(|guard| guard.rules.clone()));
        let mut client = Client::new(&kafka, address, Rc::clone(&name), login);
        client.reaches = stream
            .local_addr()
            .ok()
            .and_then(|local| kafka.config.told(&name, address, local));
        let open = kafka.metrics.connections.open_at(&name);
        let kafka = Rc::clone(&kafka);
        tokio::task::spawn_local(async move {
            if let Some(stream) = enter(&kafka, stream, certificates, &client).await {
                session::serve(kafka, stream, client).await;
            }
            drop((permit, open));
        });
    }
}

/// Calls a client what its certificate says.
fn name(kafka: &KafkaApi, peer: &Client, stream: &TlsStream) -> Result<(), HandshakeError> {
    let guard = kafka.config.guard(&peer.listener);
    let certificates = guard.and_then(|guard| guard.certificates.as_ref());
    if let Some((certificates, shown)) = certificates.zip(stream.certificate()) {
        let name = certificates.name(shown).ok_or(HandshakeError::Nameless)?;
        peer.login.is_shown(&name);
    }
    Ok(())
}

/// Comes to an agreement about TLS where the listener has it; none if there is no such client.
async fn enter(
    kafka: &KafkaApi,
    stream: TcpStream,
    certificates: Option<Arc<ServerConfig>>,
    peer: &Client,
) -> Option<Stream> {
    let Some(certificates) = certificates else {
        return Some(Stream::Plain(stream));
    };
    let agreed = timeout(TRANSFER_STALL_MAX, TlsStream::accept(stream, certificates)).await;
    let (address, listener) = (peer.address, &peer.listener);
    let ended = match agreed {
        Ok(Ok(stream)) => match name(kafka, peer, &stream) {
            Ok(()) => return Some(Stream::Tls(Box::new(stream))),
            Err(error) => {
                tracing::warn!(target: "thalweg::net::listener", peer = %address, %listener, %error, "connection closed");
                Ended::Refused
            }
        },
        // Whoever only looks whether somebody listens goes like that.
        Ok(Err(error @ (HandshakeError::Left | HandshakeError::Io(_)))) => {
            tracing::debug!(target: "thalweg::net::listener", peer = %address, %listener, %error, "connection ended");
            Ended::Client
        }
        Ok(Err(error)) => {
            tracing::warn!(target: "thalweg::net::listener", peer = %address, %listener, %error, "connection closed");
            Ended::Refused
        }
        Err(_elapsed) => {
            tracing::warn!(target: "thalweg::net::listener", peer = %address, %listener, "connection closed: TLS handshake timed out");
            Ended::Stalled
        }
    };
    kafka.metrics.connections.end(ended);
    None
}
