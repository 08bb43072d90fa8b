//! The start of a connection: SCRAM-SHA-256 if there are users.

use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use futures::Sink;
use pgwire::api::auth::sasl::SASLAuthStartupHandler;
use pgwire::api::auth::sasl::scram::ScramAuth;
use pgwire::api::auth::{StartupHandler, finish_authentication, protocol_negotiation};
use pgwire::api::{ClientInfo, PidSecretKeyGenerator, RandomPidSecretKeyGenerator};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};

use super::settings::Settings;
use crate::error::code;
use crate::{Access, Error};

/// Handles the startup messages and the authentication of a connection.
pub(super) struct Startup {
    requires_tls: bool,
    scram: Option<SASLAuthStartupHandler<Settings>>,
    settings: Arc<Settings>,
}

impl Startup {
    pub(super) fn new(access: &Access, settings: Arc<Settings>) -> Self {
        let scram = access.users.clone().map(|users| {
            SASLAuthStartupHandler::new(Arc::clone(&settings)).with_scram(ScramAuth::new(users))
        });
        Self {
            requires_tls: access.tls.is_some(),
            scram,
            settings,
        }
    }
}

#[async_trait]
impl StartupHandler for Startup {
    async fn on_startup<C>(
        &self,
        client: &mut C,
        message: PgWireFrontendMessage,
    ) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        if self.requires_tls && !client.is_secure() {
            return Err(Error::new(code::AUTHORIZATION, "this listener requires TLS").into());
        }
        if let PgWireFrontendMessage::Startup(startup) = &message {
            self.settings.start(&startup.parameters)?;
        }
        match (&self.scram, message) {
            (Some(scram), message) => scram.on_startup(client, message).await,
            (None, PgWireFrontendMessage::Startup(startup)) => {
                protocol_negotiation(client, &startup).await?;
                let (id, key) = RandomPidSecretKeyGenerator::default().generate(client);
                client.set_pid_and_secret_key(id, key);
                finish_authentication(client, &self.settings).await
            }
            (None, _) => Err(Error::new(code::PROTOCOL, "expected a startup message").into()),
        }
    }
}
