//! A Kafka listener, and the first steps of every client connection: the connection quota and the
//! TLS handshake.

use std::net::SocketAddr;
use std::rc::Rc;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};

use super::call::Client;
use super::connection_limits::{Slot, admit};
use super::{KafkaApi, lifetime};
use crate::lifecycle::{Lifecycle, Phase};
use crate::limits::TRANSFER_STALL_MAX;
use crate::metrics::CloseCategory;
use crate::net::stream::Stream;
use crate::net::tls::{HandshakeError, TlsStream};
use crate::peers::is_peer;
use crate::security::{ANONYMOUS, Authentication, Certificates};
use crate::task::spawn_local;

/// Accepts connections until the task is aborted.
pub(crate) async fn accept(kafka: Rc<KafkaApi>, listener: TcpListener, name: Rc<str>) {
    let listener = kafka.network.watch_listener(listener);
    loop {
        let (stream, address, permit) = kafka.network.accept(&listener).await;
        // While this waits, further connections stay in the kernel's backlog.
        let Some(slot) = admit(&kafka, &name, address).await else {
            continue;
        };
        spawn_local(serve(
            Rc::clone(&kafka),
            stream,
            address,
            permit,
            Some(slot),
            Rc::clone(&name),
        ));
    }
}

/// As [`accept`], for the inter-broker listener of a broker-only node. Other nodes connect to it
/// too, from the start.
pub(crate) async fn accept_with_peers(
    kafka: Rc<KafkaApi>,
    lifecycle: Rc<Lifecycle>,
    listener: TcpListener,
    name: Rc<str>,
) {
    let listener = kafka.network.watch_listener(listener);
    loop {
        let (stream, address, permit) = kafka.network.accept(&listener).await;
        let (kafka, lifecycle, name) = (Rc::clone(&kafka), Rc::clone(&lifecycle), Rc::clone(&name));
        spawn_local(async move {
            if is_peer(&stream).await {
                kafka.peers.accept_member(stream, address);
            } else if matches!(lifecycle.phase(), Phase::Waiting | Phase::Serving)
                && let Some(slot) = admit(&kafka, &name, address).await
            {
                serve(kafka, stream, address, permit, Some(slot), name).await;
            }
        });
    }
}

/// Serves the admin clients that connect to the controller listener. The connection limits do not
/// apply, so that a limit that is too low can be raised here.
pub(crate) fn accept_at_controller(kafka: &Rc<KafkaApi>, lifecycle: Rc<Lifecycle>, name: Rc<str>) {
    let weak = Rc::downgrade(kafka);
    kafka.peers.on_client(move |stream, address| {
        if let Some(kafka) = weak
            .upgrade()
            .filter(|_| lifecycle.phase() == Phase::Serving)
            && let Some(permit) = kafka.network.admit(&stream)
        {
            spawn_local(serve(
                kafka,
                stream,
                address,
                permit,
                None,
                Rc::clone(&name),
            ));
        }
    });
}

async fn serve(
    kafka: Rc<KafkaApi>,
    stream: TcpStream,
    address: SocketAddr,
    _permit: OwnedSemaphorePermit,
    slot: Option<Slot>,
    listener: Rc<str>,
) {
    let _open = kafka.metrics.connections.record_open(&listener);
    let security = kafka.config.listener_security(&listener);
    let certificates = security.and_then(|security| security.certificates.as_ref());
    let login = Authentication::new(security.and_then(|security| security.sasl.clone()));
    let local = stream.local_addr().ok();
    let advertised = local.and_then(|local| {
        kafka
            .config
            .auto_advertised_address(&listener, address, local)
    });
    let established = tokio::select! {
        biased;
        stream = establish(&kafka, stream, address, &listener, certificates, &login) => stream,
        () = Slot::evicted(slot.as_ref()) => {
            kafka.metrics.connections.record_close(CloseCategory::Refused);
            None
        }
    };
    if let Some(stream) = established {
        let mut client = Client::new(&kafka, address, listener, login);
        client.advertised = advertised;
        client.is_restricted = kafka.cluster.is_waiting();
        lifetime::serve(kafka, stream, client, slot.map(Rc::new)).await;
    }
}

/// Applies the address's quota and completes TLS, which may give `login` a principal. `None` if the
/// connection has ended.
pub(crate) async fn establish(
    kafka: &KafkaApi,
    stream: TcpStream,
    address: SocketAddr,
    listener: &str,
    certificates: Option<&Certificates>,
    login: &Authentication,
) -> Option<Stream> {
    if kafka.cluster.has_quotas() {
        let admitted =
            kafka
                .quotas
                .admit_connection(&kafka.cluster.image(), address.ip(), kafka.clock.tick());
        if let Err(wait) = admitted {
            tracing::debug!(target: "thalweg::net::listener", peer = %address, %listener, "connection closed: connection_creation_rate exceeded");
            // As in Kafka, the delay keeps the client from reconnecting at once.
            sleep(wait).await;
            kafka
                .metrics
                .connections
                .record_close(CloseCategory::Refused);
            return None;
        }
    }

    let Some(certificates) = certificates else {
        return Some(Stream::Plain(stream.into()));
    };
    // Boxed, so that connections without TLS do not pay for its size.
    let handshake = timeout(
        TRANSFER_STALL_MAX,
        Box::pin(handshake(stream, certificates, login)),
    );
    let result = handshake.await;
    if let Some(audit) = &kafka.telemetry.audit {
        let principal = login.principal();
        match &result {
            Ok(Ok(_)) if &*principal != ANONYMOUS => {
                audit.handshake(address, listener, Ok(&principal));
            }
            Ok(Err(error @ (HandshakeError::Refused(_) | HandshakeError::NoPrincipal))) => {
                audit.handshake(address, listener, Err(&error.to_string()));
            }
            Ok(_) | Err(_) => {}
        }
    }

    let ended = match result {
        Ok(Ok(stream)) => return Some(stream),
        // Port probes end like this.
        Ok(Err(error @ (HandshakeError::Disconnected | HandshakeError::Io(_)))) => {
            tracing::debug!(target: "thalweg::net::listener", peer = %address, %listener, %error, "connection ended");
            CloseCategory::Client
        }
        Ok(Err(error)) => {
            tracing::warn!(target: "thalweg::net::listener", peer = %address, %listener, %error, "connection closed");
            CloseCategory::Refused
        }
        Err(_elapsed) => {
            tracing::warn!(target: "thalweg::net::listener", peer = %address, %listener, "connection closed: TLS handshake timed out");
            CloseCategory::Stalled
        }
    };

    kafka.metrics.connections.record_close(ended);
    None
}

async fn handshake(
    stream: TcpStream,
    certificates: &Certificates,
    login: &Authentication,
) -> Result<Stream, HandshakeError> {
    let stream = TlsStream::accept(stream, certificates.current()).await?;
    if let Some(certificate) = stream.certificate() {
        login.set_certificate_principal(
            &certificates
                .principal_name(certificate)
                .ok_or(HandshakeError::NoPrincipal)?,
        );
    }
    Ok(Stream::Tls(Box::new(stream)))
}
