//! The sources, each with its section of a connector file.

mod http;
mod mqtt;
mod nats;
mod webhook;

pub use http::Http;
pub use mqtt::Mqtt;
pub use nats::Nats;
pub use webhook::Webhook;
