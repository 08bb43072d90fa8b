//! Cooperates with systemd, which names a socket in the environment of a unit with `Type=notify`.

use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::ExitCode;
use std::{env, fs, io};

use thalweg_platform::platform;
use tokio::signal::unix::{SignalKind, signal};

use crate::config::ConfigError;
use crate::task::spawn_local;

const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// `EX_CONFIG`, after which the unit is not restarted.
const WRONG_SETTING: u8 = 78;

/// Lets `systemctl start` return.
pub(super) fn report_ready(status: &str) {
    let Ok(name) = env::var(SOCKET_VARIABLE) else {
        return;
    };
    let address = match name.strip_prefix('@') {
        Some(name) => platform().abstract_socket(name),
        None => SocketAddr::from_pathname(name),
    };
    let message = format!("READY=1\nSTATUS={status}");
    let send = |address| UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address);
    if let Err(error) = address.and_then(send) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

/// Scripts get 1 for every failure.
pub(super) fn exit_code(error: &anyhow::Error) -> ExitCode {
    if error.is::<ConfigError>() && env::var_os(SOCKET_VARIABLE).is_some() {
        return ExitCode::from(WRONG_SETTING);
    }
    ExitCode::FAILURE
}

/// Keeps a service running when it is told to reload. A node in a terminal still ends with it.
pub(super) fn ignore_hangups() -> io::Result<()> {
    if env::var_os(SOCKET_VARIABLE).is_some() || fs::File::open("/dev/tty").is_err() {
        let mut hangups = signal(SignalKind::hangup())?;
        spawn_local(async move {
            while hangups.recv().await.is_some() {
                tracing::info!("SIGHUP is ignored: certificates are reloaded when they change");
            }
        });
    }
    Ok(())
}
