//! The HTTP API, with curl as the client.

mod access;
mod admin;
mod limits;
mod lists;
mod memory;
mod records;
mod registry;
mod rest_proxy;
mod validation;
mod whole_input;

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::harness::Broker;

/// A response.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Reply {
    /// The body of a successful response.
    pub(crate) fn ok(&self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    /// Asserts the status, and a text in the body.
    pub(crate) fn assert(&self, status: u16, text: &str) {
        assert!(
            self.status == status && self.body.contains(text),
            "{self:?}"
        );
    }
}

pub(crate) fn curl(url: &str, options: &[&str], body: Option<&[u8]>) -> Reply {
    let mut command = Command::new("curl");
    command.args([
        "--silent",
        "--include",
        "--globoff",
        "--noproxy",
        "*",
        "-H",
        "Expect:",
        url,
    ]);
    command
        .args(options)
        .args(body.map(|_| ["--data-binary", "@-"]).into_iter().flatten());

    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("this test needs curl; run `scripts/setup.sh test`");
    child
        .stdin
        .take()
        .unwrap()
        .write_all(body.unwrap_or_default())
        .unwrap();

    let output = child.wait_with_output().unwrap().stdout;
    let output = String::from_utf8_lossy(&output);
    let (head, body) = output.split_once("\r\n\r\n").unwrap_or_default();
    Reply {
        status: head.get(9..12).map_or(0, |status| status.parse().unwrap()),
        head: head.to_owned(),
        body: body.to_owned(),
    }
}

pub(crate) fn url(broker: &Broker, path: &str) -> String {
    let address = broker
        .metrics
        .as_ref()
        .unwrap()
        .replace("0.0.0.0", "127.0.0.1");
    format!("http://{address}{path}")
}

/// Sends `METHOD /path`, with a JSON body unless that is empty.
pub(crate) fn send(broker: &Broker, request: &str, json: &str, options: &[&str]) -> Reply {
    let (method, path) = request.split_once(' ').unwrap();
    let mut own = vec!["-X", method];
    if !options
        .iter()
        .any(|option| option.starts_with("Content-Type"))
    {
        own.extend(["-H", "Content-Type: application/json"]);
    }
    let body = (!json.is_empty()).then_some(json.as_bytes());
    curl(&url(broker, path), &[&own, options].concat(), body)
}

pub(crate) fn get(broker: &Broker, path: &str) -> Reply {
    curl(&url(broker, path), &[], None)
}
