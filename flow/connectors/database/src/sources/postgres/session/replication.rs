//! A replication connection.
//!
//! The library's own TLS would add a second cryptography library. An encrypted connection is
//! therefore made here, and handed to it through a Unix socket in a private directory.

use std::time::Duration;

use flow_connector_api::{Error, Result};
use pgwire_replication::{Lsn, ReplicationClient, ReplicationConfig};
use rustls::pki_types::ServerName;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpStream, UnixListener};
use tokio::task::JoinSet;
use tokio_postgres::config::{Host, SslMode};
use tokio_rustls::TlsConnector;

use super::Session;
use crate::postgres::Server;

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const DEFAULT_PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// A replication client, with its TLS tunnel if the connection is encrypted.
pub(crate) struct Replication {
    /// Takes commands until it is started.
    pub(crate) client: ReplicationClient,
    _tunnel: Option<(TempDir, JoinSet<()>)>,
}

impl Replication {
    /// Once started, it streams from `start`, or from the slot's own position if that is 0.
    pub(crate) async fn connect(session: &Session<'_>, start: u64) -> Result<Self> {
        let (server, user) = (&session.server, session.user.as_str());
        let port = *server.config.get_ports().first().unwrap_or(&DEFAULT_PORT);
        let connecting = async {
            let (host, tunnel) = match server.config.get_hosts() {
                [Host::Unix(directory)] => (directory.display().to_string(), None),
                [Host::Tcp(host)] => match tunnel(server, host, port).await? {
                    Some(tunnel) => (tunnel.0.path().display().to_string(), Some(tunnel)),
                    None => (host.clone(), None),
                },
                _ => return Err("`url` must name one host".into()),
            };
            let password =
                String::from_utf8_lossy(server.config.get_password().unwrap_or_default());
            let (database, publication) = (&session.names[1], session.publication.as_str());
            let slot = format!("\"{}\"", session.slot);
            let config = ReplicationConfig::new(host, user, password, database, slot, publication)
                .with_port(port)
                .with_start_lsn(Lsn::from_u64(start))
                .with_status_interval(Duration::from_millis(500))
                .with_application_name("thalweg-flow");
            let mut client = ReplicationClient::connect_gated(config).await?;
            client.simple_query(&Server::settings("SESSION")).await?;
            Ok(Self {
                client,
                _tunnel: tunnel,
            })
        };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        connected.map_err(Error::unavailable("cannot connect to PostgreSQL"))?
    }
}

/// Opens the TLS tunnel. Returns `None` if the connection is not to be encrypted.
async fn tunnel(server: &Server, host: &str, port: u16) -> Result<Option<(TempDir, JoinSet<()>)>> {
    let Some(tls) = server.tls()? else {
        return Ok(None);
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|_| "`url` has an invalid host")?;
    let opening = async {
        let mut socket = TcpStream::connect((host, port)).await?;
        socket.write_all(&SSL_REQUEST).await?;
        if socket.read_u8().await? != b'S' {
            return match server.config.get_ssl_mode() {
                SslMode::Prefer => Ok(None),
                _ => Err(std::io::Error::other("the server does not support TLS")),
            };
        }
        let mut remote = TlsConnector::from(tls).connect(name, socket).await?;
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let directory = tempfile::Builder::new().permissions(private).tempdir()?;
        let listener = UnixListener::bind(directory.path().join(format!(".s.PGSQL.{port}")))?;
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Ok((mut local, _)) = listener.accept().await {
                // The replication client sees the end of its connection.
                let _ = copy_bidirectional(&mut local, &mut remote).await;
            }
        });
        Ok(Some((directory, task)))
    };
    opening
        .await
        .map_err(Error::unavailable("cannot connect to PostgreSQL"))
}
