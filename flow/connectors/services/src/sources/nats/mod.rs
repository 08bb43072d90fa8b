//! `nats-source`: a subscription, or a JetStream stream that is read from a stored sequence number.

mod deletions;
mod stream;

use async_nats::{Client, ConnectErrorKind, ConnectOptions, Event, ServerError};
use async_trait::async_trait;
use flow_connector_api::source::{Chunk, Output, Positions, Source};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::{Text, host_of, parse_url, percent_decode};
use flow_connector_api::{Context, Endpoint, Error, Result};
use futures::StreamExt;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;
use url::Url;

use crate::payload::PayloadType;
use stream::{StreamReader, consumer_name};

/// The section `nats` of a `nats-source`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Nats {
    host: Text,
    subject: String,
    stream: Option<String>,
    #[serde(default)]
    payload_output_type: PayloadType,
}

fn parse_server(text: &str) -> Result<Url, String> {
    let scheme = if text.contains("://") { "" } else { "nats://" };
    parse_url("host", &format!("{scheme}{text}"), &["nats", "tls"])
}

impl Endpoint for Nats {
    fn guarantee(&self) -> &'static str {
        match self.stream {
            Some(_) => "exactly once",
            None => "at most once; exactly once with a JetStream `stream`",
        }
    }

    fn subject(&self) -> Option<String> {
        self.stream.as_ref().map(|name| format!("stream '{name}'"))
    }

    fn leftover(&self, job: &str) -> Option<String> {
        let (stream, consumer) = (self.stream.as_ref()?, consumer_name(job));
        Some(format!(
            "a stream with interest or workqueue retention keeps messages for the connector \
             until `nats consumer rm {stream} {consumer}`"
        ))
    }

    fn check(&self) -> Result<(), String> {
        if self.subject.is_empty() || self.subject.contains(char::is_whitespace) {
            return Err("`subject` must not be empty or contain spaces".to_owned());
        }
        self.host.check(parse_server)
    }
}

#[async_trait(?Send)]
impl Source for Nats {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        positions: Positions,
        output: &Output,
    ) -> Result<()> {
        let url = parse_server(&context.resolve(&self.host)?)?;
        let server = format!("NATS server {}", host_of(&url));
        let (sender, mut events) = mpsc::channel(16);
        let mut options = ConnectOptions::new().event_callback(move |event| {
            let _ = sender.try_send(event);
            async {}
        });
        options = match (percent_decode(url.username()), url.password()) {
            (user, Some(password)) => options.user_and_password(user, percent_decode(password)),
            (token, None) if !token.is_empty() => options.token(token),
            (_, None) => options,
        };
        let address = format!("{}://{}", url.scheme(), host_of(&url));
        let client = options
            .connect(address)
            .await
            .map_err(|cause| match cause.kind() {
                ConnectErrorKind::AuthorizationViolation => format!("{server}: {cause}").into(),
                _ => Error::unavailable(&server)(cause),
            })?;
        let reading = async {
            match &self.stream {
                Some(name) => {
                    let reader =
                        StreamReader::open(self, name, client, context, &positions, output);
                    reader.await?.run().await
                }
                None => self.subscribe(client, output).await,
            }
        };
        // The client would reconnect silently. The runtime does so with a status and a backoff.
        let failure = async {
            loop {
                match events.recv().await {
                    Some(Event::ServerError(ServerError::Other(cause))) => {
                        return Error::Unavailable(format!("{server}: {cause}"));
                    }
                    Some(Event::SlowConsumer(_)) => {
                        context.log("warning: messages arrive too fast, and some were dropped");
                    }
                    Some(Event::Disconnected) | None => {
                        return Error::Unavailable(format!("{server} closed the connection"));
                    }
                    Some(_) => {}
                }
            }
        };
        tokio::select! {
            result = reading => result.and(Err(Error::Unavailable(format!("{server} ended the subscription")))),
            error = failure => Err(error),
        }
    }
}

impl Nats {
    fn chunk(&self, subject: &str, reply: Option<&str>, payload: &[u8], origin: String) -> Chunk {
        let members = [
            ("nats_subject", json!(subject)),
            ("nats_reply", json!(reply)),
        ];
        let value = self
            .payload_output_type
            .wrap(&members, "nats_data", payload);
        Chunk::single(origin, payload, value)
    }

    async fn subscribe(&self, client: Client, output: &Output) -> Result<()> {
        let messages = client.subscribe(self.subject.clone()).await;
        let mut messages = messages.map_err(Error::unavailable("cannot subscribe"))?;
        client
            .flush()
            .await
            .map_err(Error::unavailable("cannot subscribe"))?;
        output.set_connected();
        while let Some(message) = messages.next().await {
            let origin = format!("a message of subject '{}'", message.subject);
            output
                .send(self.chunk(
                    &message.subject,
                    message.reply.as_deref(),
                    &message.payload,
                    origin,
                ))
                .await;
        }
        Ok(())
    }
}
