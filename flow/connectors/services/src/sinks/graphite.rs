//! `graphite-sink`: carbon's plaintext protocol, which is one line for each value and has no
//! acknowledgements.

use std::io::ErrorKind;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::sink::{Batch, Sink, Writer};
use flow_connector_api::values::Text;
use flow_connector_api::{Context, Endpoint, Error, Record, Result};
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The section `graphite` of a `graphite-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Graphite {
    addr: Text,
    metric_path: String,
}

/// The writer that sends lines over a connection to carbon.
struct Carbon<'a> {
    socket: TcpStream,
    name: String,
    path: &'a str,
}

impl Endpoint for Graphite {
    fn guarantee(&self) -> &'static str {
        "best effort: carbon acknowledges nothing; a repeated value overwrites itself"
    }

    fn check(&self) -> Result<(), String> {
        if self.metric_path.is_empty() || self.metric_path.contains(char::is_whitespace) {
            return Err("`metric-path` must not be empty or contain spaces".to_owned());
        }
        self.addr.check(|text| {
            let port = text
                .rsplit_once(':')
                .and_then(|(_, port)| port.parse::<u16>().ok());
            port.ok_or_else(|| "`addr` must have the form host:port".to_owned())
        })
    }
}

#[async_trait(?Send)]
impl Sink for Graphite {
    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let address = context.resolve(&self.addr)?;
        let name = format!("carbon at {address}");
        let socket = timeout(TIMEOUT, TcpStream::connect(address)).await;
        let socket = socket.map_err(Error::unavailable(&name))?;
        Ok(Box::new(Carbon {
            socket: socket.map_err(Error::unavailable(&name))?,
            name,
            path: &self.metric_path,
        }))
    }
}

/// Returns the number in a record, or `None` for a tombstone.
fn number(record: &Record) -> Result<Option<f64>, String> {
    let parse = |bytes: &Vec<u8>| {
        let number = str::from_utf8(bytes)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        let number = number.filter(|number: &f64| number.is_finite());
        number.ok_or_else(|| "the value is not a number".to_owned())
    };
    record.value.as_ref().map(parse).transpose()
}

#[async_trait(?Send)]
impl Writer for Carbon<'_> {
    fn check(&self, record: &Record) -> Result<(), String> {
        number(record).map(drop)
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        // The first write to a connection that the server has closed would succeed, and be lost.
        if !self
            .socket
            .try_read(&mut [0])
            .is_err_and(|e| e.kind() == ErrorKind::WouldBlock)
        {
            return Err(Error::Unavailable(format!(
                "{} closed the connection",
                self.name
            )));
        }
        let mut lines = String::new();
        for record in batch.records {
            if let Some(value) = number(record)? {
                let seconds = record.timestamp.unwrap_or_default() / 1000;
                lines += &format!("{} {value:?} {seconds}\n", self.path);
            }
        }
        let written = timeout(TIMEOUT, self.socket.write_all(lines.as_bytes())).await;
        let written = written.map_err(Error::unavailable(&self.name))?;
        written.map_err(Error::unavailable(&self.name))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_address_and_the_path_are_checked() {
        let check = |addr, path| {
            let section = json!({ "addr": addr, "metric-path": path });
            Graphite::deserialize(section).unwrap().check()
        };
        assert_eq!(check("carbon:2003", "a.b"), Ok(()));
        assert!(check("carbon", "a.b").unwrap_err().contains("host:port"));
        assert!(check("carbon:2003", "a b").unwrap_err().contains("spaces"));
    }

    #[test]
    fn only_finite_numbers_are_values() {
        assert_eq!(number(&Record::new(" 1.5 ")), Ok(Some(1.5)));
        assert_eq!(number(&Record::default()), Ok(None));
        assert!(number(&Record::new("NaN")).is_err());
    }
}
