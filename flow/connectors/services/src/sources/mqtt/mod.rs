//! `mqtt-source`: a persistent MQTT 3.1.1 session whose messages are acknowledged after their
//! commit.

mod dropped;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::source::{Chunk, Output, Positions, Source, position};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::{Span, Text, host_of, parse_url, percent_decode};
use flow_connector_api::{Context, Endpoint, Error, RECORD_BYTES_MAX, Result, external_name};
use rumqttc::{
    AsyncClient, ConnectReturnCode, ConnectionError, Event, MqttOptions, Packet, Publish, QoS,
    SubscribeReasonCode, TlsConfiguration, Transport,
};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use url::Url;

use crate::payload::PayloadType;
use dropped::{COUNT_TOPIC, DroppedCount, OnDropped};

/// The position that holds the subscription. The session would keep it after the file has changed.
const FILTER: &str = "filter";
/// The position that holds a [`Session`], unless the session is known to have the subscription.
const SESSION: &str = "session";
/// The limit of the protocol. A lower one would fail the connection instead of the one message.
const PACKET_BYTES_MAX: usize = 256 << 20;
/// Room to acknowledge every packet id, so that none has to wait.
const REQUESTS_MAX: usize = 1 << 16;

/// The section `mqtt` of an `mqtt-source`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mqtt {
    url: Text,
    topic: Text,
    client_id: Option<Text>,
    timeout: Option<Span>,
    #[serde(default)]
    payload_output_type: PayloadType,
    #[serde(default)]
    on_dropped: OnDropped,
    /// Whether a subscription to [`COUNT_TOPIC`] is unanswered. Some brokers close the connection
    /// instead of refusing one, so it is not tried again then.
    #[serde(skip)]
    awaits_count: AtomicBool,
}

/// Connecting replaces a lost session with an empty one, which the next connection finds present.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Session {
    /// A connection was attempted, and its outcome is unknown.
    Unconfirmed,
    Lost,
}

fn parse_broker(text: &str) -> Result<Url, String> {
    parse_url("url", text, &["mqtt", "mqtts", "tcp", "ssl"])
}

fn check_filter(filter: &str) -> Result<(), String> {
    if rumqttc::valid_filter(filter) {
        return Ok(());
    }
    Err("`topic` must be an MQTT filter such as sensors/+/temperature or sensors/#".to_owned())
}

impl Endpoint for Mqtt {
    fn guarantee(&self) -> &'static str {
        "at least once for messages with QoS 1 or 2 that fit into the MQTT broker's queue for the \
         session; the broker drops others without telling its client"
    }

    fn check(&self) -> Result<(), String> {
        self.url.check(parse_broker)?;
        self.topic.check(check_filter)
    }
}

impl Mqtt {
    fn options(&self, context: &Context, url: &Url) -> Result<MqttOptions> {
        let in_url = url.query_pairs().find(|(name, _)| name == "client_id");
        let id = match (&self.client_id, in_url) {
            (Some(id), _) => context.resolve(id)?,
            (None, Some((_, id))) => id.into_owned(),
            (None, None) => format!("thalweg-flow-{}", external_name(&context.name)),
        };
        if id.is_empty() {
            return Err("`client_id` is empty".into());
        }
        let has_tls = matches!(url.scheme(), "mqtts" | "ssl");
        let port = url.port().unwrap_or(if has_tls { 8883 } else { 1883 });
        let mut options = MqttOptions::new(id, url.host_str().unwrap_or_default(), port);
        let keep_alive = Span::or_seconds(self.timeout, 60).as_secs();
        options
            .set_clean_session(false)
            .set_manual_acks(true)
            .set_keep_alive(Duration::from_secs(keep_alive.clamp(1, u16::MAX.into())))
            .set_max_packet_size(PACKET_BYTES_MAX, RECORD_BYTES_MAX);
        if !url.username().is_empty() {
            let password = percent_decode(url.password().unwrap_or_default());
            options.set_credentials(percent_decode(url.username()), password);
        }
        if has_tls {
            let trust = TlsConfiguration::Rustls(thalweg_client::trust(&[])?);
            options.set_transport(Transport::tls_with_config(trust));
        }
        Ok(options)
    }

    fn chunk(&self, message: &Publish) -> Chunk {
        let origin = format!("a message of MQTT topic {:?}", message.topic);
        if message.payload.len() > RECORD_BYTES_MAX {
            return Chunk::single(origin, b"", Err("it is larger than 16 MiB".to_owned()));
        }
        let members = [("mqtt_topic", message.topic.as_str().into())];
        let value = self
            .payload_output_type
            .wrap(&members, "payload", &message.payload);
        Chunk::single(origin, &message.payload, value)
    }

    /// Notes that the session has the subscription. Returns whether it has then subscribed to the
    /// count of dropped messages.
    async fn confirm(&self, client: &AsyncClient, output: &Output) -> Result<bool> {
        let mut chunk = Chunk::default().at(FILTER, &self.topic.0);
        chunk.positions.push((SESSION.to_owned(), None));
        output.send(chunk).await;
        output.set_connected();

        if self.on_dropped == OnDropped::Ignore || self.awaits_count.swap(true, Relaxed) {
            return Ok(false);
        }
        let sent = client.try_subscribe(COUNT_TOPIC, QoS::AtMostOnce);
        sent.map_err(Error::unavailable("cannot subscribe"))?;
        Ok(true)
    }
}

#[async_trait(?Send)]
impl Source for Mqtt {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        positions: Positions,
        output: &Output,
    ) -> Result<()> {
        let url = parse_broker(&context.resolve(&self.url)?)?;
        let (filter, host) = (context.resolve(&self.topic)?, host_of(&url));
        check_filter(&filter)?;
        let (client, mut events) = AsyncClient::new(self.options(context, &url)?, REQUESTS_MAX);
        events.network_options.set_tcp_nodelay(true);
        let failure = |cause| match cause {
            ConnectionError::ConnectionRefused(code)
                if code != ConnectReturnCode::ServiceUnavailable =>
            {
                Error::Failed(format!(
                    "MQTT broker {host} refused the connection: {code:?}"
                ))
            }
            other => Error::unavailable(format!("MQTT broker {host}"))(other),
        };

        let earlier = position(&positions, FILTER)?.map(Text);
        let (has_subscribed, session) = (earlier.is_some(), position(&positions, SESSION)?);
        let earlier = earlier.and_then(|text| context.resolve(&text).ok());
        if has_subscribed && session.is_none() {
            let (sender, committed) = oneshot::channel();
            let chunk = Chunk::default().at(SESSION, Session::Unconfirmed);
            output
                .send(chunk.then(|refusal| drop(sender.send(refusal))))
                .await;
            committed
                .await
                .map_err(Error::unavailable("cannot commit"))?;
        }

        // A second subscription would repeat the messages of a filter that includes the count.
        let reads_count =
            rumqttc::matches(&COUNT_TOPIC[1..], filter.strip_prefix('$').unwrap_or(""));
        self.awaits_count.fetch_or(reads_count, Relaxed);
        let mut dropped = DroppedCount::new(self.on_dropped, &positions)?;
        let mut has_asked_for_count = false;

        // The broker answers each SUBSCRIBE with the retained messages, however old they are.
        let mut has_read_retained = false;
        loop {
            let Event::Incoming(packet) = events.poll().await.map_err(failure)? else {
                continue;
            };
            match packet {
                Packet::ConnAck(ack) => {
                    context.log(format_args!("delivery is {}", self.guarantee()));
                    let is_kept = ack.session_present && session != Some(Session::Lost);
                    if has_subscribed && !is_kept {
                        output
                            .send(Chunk::default().at(SESSION, Session::Lost))
                            .await;
                        context.gap(format_args!(
                            "MQTT broker {host} no longer has the session of this client id, \
                             nor the messages that were published while it was away"
                        ))?;
                    }

                    has_read_retained = is_kept && earlier.as_ref() == Some(&filter);
                    // A filter with a secret in it may have had another value.
                    if has_read_retained && session.is_none() && self.topic.0 == filter {
                        has_read_retained = false;
                        has_asked_for_count = self.confirm(&client, output).await?;
                        continue;
                    }
                    if let Some(earlier) = earlier.as_ref().filter(|it| **it != filter) {
                        let sent = client.try_unsubscribe(earlier);
                        sent.map_err(Error::unavailable("cannot unsubscribe"))?;
                    }
                    let sent = client.try_subscribe(&filter, QoS::AtLeastOnce);
                    sent.map_err(Error::unavailable("cannot subscribe"))?;
                }
                Packet::SubAck(_) if has_asked_for_count => self.awaits_count.store(false, Relaxed),
                Packet::SubAck(ack) if ack.return_codes.contains(&SubscribeReasonCode::Failure) => {
                    return Err(format!("MQTT broker {host} refused the subscription").into());
                }
                Packet::SubAck(ack) => {
                    if ack
                        .return_codes
                        .contains(&SubscribeReasonCode::Success(QoS::AtMostOnce))
                    {
                        context.gap(format_args!(
                            "MQTT broker {host} grants only QoS 0, so it may drop any message"
                        ))?;
                    }
                    has_asked_for_count = self.confirm(&client, output).await?;
                }
                Packet::Publish(message) if message.topic == COUNT_TOPIC && !reads_count => {
                    let chunk = dropped.note(context, &host, &message.payload)?;
                    output.send(chunk).await;
                }
                Packet::Publish(mut message) => {
                    let chunk = match has_read_retained && message.retain && !message.dup {
                        true => Chunk::default(),
                        false => self.chunk(&message),
                    };
                    let client = client.clone();
                    message.payload = bytes::Bytes::new();
                    // If the connection is gone, the broker sends the message again.
                    output
                        .send(chunk.then(move |_| drop(client.try_ack(&message))))
                        .await;
                }
                _ => {}
            }
        }
    }
}
