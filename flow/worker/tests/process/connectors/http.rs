//! The HTTP source, the webhook and the HTTP sink.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tiny_http::{Header, Response};
use tokio_tungstenite::tungstenite;

use super::rig::{self, Counterpart, DEAD_LETTERS, PASSWORD, Rig, gzip, logs, numbered};
use crate::harness::{free_port, wait_until};

const ROUND: usize = 50;

/// Serves until the process ends. `respond` gets a request's path, headers and body.
pub(super) fn serve(
    respond: impl Fn(&str, &str, &str) -> (u16, Vec<u8>) + Send + 'static,
) -> String {
    let server = tiny_http::Server::http("127.0.0.1:0").unwrap();
    let url = format!("http://{}", server.server_addr());
    std::thread::spawn(move || {
        for mut request in server.incoming_requests() {
            // A killed connector leaves a request incomplete, or its response unread.
            let body = std::io::read_to_string(request.as_reader()).unwrap_or_default();
            let headers: Vec<_> = request
                .headers()
                .iter()
                .map(|h| h.to_string().to_lowercase())
                .collect();
            if body.len() == request.body_length().unwrap_or(0) {
                let (status, body) = respond(request.url(), &headers.join("\n"), &body);
                let header: Header = "Content-Type: text/plain; charset=ISO-8859-1"
                    .parse()
                    .unwrap();
                let _ = request.respond(
                    Response::from_data(body)
                        .with_status_code(status)
                        .with_header(header),
                );
            }
        }
    });
    url
}

#[test]
fn endpoints_are_polled_streamed_and_followed_as_websockets() {
    let rig = Rig::new();
    let url = serve(|path, headers, body| match path {
        "/csv" if headers.contains(&format!("x-key: {PASSWORD}")) && body == "q" => {
            (200, b"A b;c\r\n1;2\r\n3;4".into())
        }
        "/latin" => (200, b"caf\xe9".into()),
        "/stream" => (200, b"one\n\ntwo\n\nthree".into()),
        _ => (403, PASSWORD.into()),
    });
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let socket_url = format!("ws://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().take(2) {
            let mut socket = tungstenite::accept(stream.unwrap()).unwrap();
            let subscription = socket.read().unwrap();
            socket.send(subscription).unwrap();
        }
    });
    let steps = "transforms: [{uses: infinyon-labs/csv-json@0.1.0, with: {header_case: snake}}, {uses: array-map-json}]";
    let sections = [
        (
            "csv",
            format!(
                "{{endpoint: '{url}/csv', method: post, body: q, headers: ['X-Key: ${{{{ secrets.PASSWORD }}}}'], interval: 20ms}}\n{steps}"
            ),
        ),
        (
            "full",
            format!("{{endpoint: '{url}/latin', output_parts: full, output_type: json}}"),
        ),
        (
            "stream",
            format!("{{endpoint: '{url}/stream', stream: true, delimiter: \"\\n\\n\"}}"),
        ),
        (
            "socket",
            format!(
                "{{endpoint: '{socket_url}', websocket_config: {{subscription_message: hello}}}}"
            ),
        ),
        (
            "denied",
            format!("{{endpoint: '{url}/?key=${{{{ secrets.PASSWORD }}}}'}}"),
        ),
    ];
    let mut running = sections.map(|(name, section)| {
        rig.file(name, ["http-source", name], "", &format!("http: {section}"));
        rig.spawn(name)
    });
    let rows = [r#"{"a_b":"1","c":"2"}"#, r#"{"a_b":"3","c":"4"}"#];
    assert_eq!(rig.values("csv", 4)[..4], rows.repeat(2));
    let full: Value = serde_json::from_str(&rig.values("full", 1)[0]).unwrap();
    assert_eq!(
        full["status"],
        json!({"version": "HTTP/1.1", "code": 200, "string": "OK"})
    );
    assert_eq!(
        [&full["body"], &full["header"]["content-length"]],
        ["café", "4"]
    );
    assert_eq!(rig.values("stream", 3)[..3], ["one", "two", "three"]);
    assert_eq!(rig.values("socket", 2), ["hello", "hello"]);
    logs(&mut running[4], "responded with 403 Forbidden; retrying");
}

fn post(url: &str, body: &str) -> Option<u16> {
    let token = format!("Basic {PASSWORD}");
    crate::http::request("POST", url, &[("Authorization", &token)], body).map(|it| it.0)
}

#[test]
fn the_webhook_checks_its_token_and_tells_senders_of_bad_requests() {
    let (rig, address) = (Rig::new(), format!("127.0.0.1:{}", free_port()));
    let file = format!(
        "meta: {{name: hook, topic: hook, secrets: [{{name: PASSWORD}}]}}
webhook: {{listen: '{address}', token: '${{{{ secrets.PASSWORD }}}}', outputParts: full, outputType: json, outputUri: full}}"
    );
    rig.workspace.write("hook.yaml", file);
    let (_running, url) = (
        rig.run("hook"),
        format!("http://{address}/a?x=1&token={PASSWORD}"),
    );
    assert_eq!(
        post(&format!("http://{address}/?token=wrong"), "{}"),
        Some(401)
    );
    assert_eq!(post(&url, "{broken"), Some(400));
    // The second is more than the sockets' buffers hold.
    for bytes in [3 << 20, 40 << 20] {
        assert_eq!(post(&url, &"1".repeat(bytes)), Some(413));
    }
    assert_eq!(post(&url, "{\n\"n\": 1.10}"), Some(200));
    let values = rig.broker.values("hook");
    assert!(values.len() == 1 && !values[0].contains(PASSWORD));
    assert!(
        values[0].starts_with(r#"{"body":{"n":1.10},"headers":{"#),
        "{values:?}"
    );
    assert!(
        values[0].ends_with(r#""path":"/a","query":{"x":"1"}}"#),
        "{values:?}"
    );
}

/// Posts to a webhook, and receives the requests of a sink.
struct Peer {
    webhook: String,
    /// Each request's key and body.
    received: Arc<Mutex<BTreeSet<(String, String)>>>,
    is_down: Arc<Mutex<bool>>,
}

impl Counterpart for Peer {
    fn feed(&mut self, _: &Rig, round: usize) {
        let (url, values) = (self.webhook.clone(), numbered(round, ROUND));
        std::thread::spawn(move || {
            for value in values {
                wait_until("the webhook accepts", || post(&url, &value) == Some(200));
            }
        });
    }

    fn progress(&mut self, _: &Rig) -> usize {
        self.received.lock().unwrap().len()
    }

    fn crash(&mut self) {
        *self.is_down.lock().unwrap() = true;
    }
}

#[test]
fn requests_pass_a_webhook_and_an_http_sink_at_least_once() {
    let (mut rig, address) = (Rig::new(), format!("127.0.0.1:{}", free_port()));
    let mut peer = Peer {
        webhook: format!("http://{address}"),
        received: Arc::default(),
        is_down: Arc::default(),
    };
    let (received, is_down) = (Arc::clone(&peer.received), Arc::clone(&peer.is_down));
    let url = serve(move |path, headers, body| {
        let key = headers
            .lines()
            .find(|line| line.starts_with("idempotency-key"));
        let status = match body {
            _ if path != "/" => 401,
            _ if std::mem::take(&mut *is_down.lock().unwrap()) => 503,
            "bad" => 422,
            _ => 200,
        };
        received
            .lock()
            .unwrap()
            .extend((status == 200).then(|| (key.unwrap().to_owned(), body.to_owned())));
        (status, Vec::new())
    });
    rig.file(
        "hook",
        ["webhook", "in"],
        "",
        &format!("webhook: {{listen: '{address}'}}"),
    );
    rig.file(
        "sink",
        ["http-sink", "in"],
        DEAD_LETTERS,
        &format!("http: {{endpoint: '{url}', backoff_min: 10ms}}"),
    );
    let (_running, rounds) = rig.disturb(&["hook", "sink"], &mut peer);
    let bodies = || {
        BTreeSet::from_iter(
            peer.received
                .lock()
                .unwrap()
                .iter()
                .map(|(_, body)| body.clone()),
        )
    };
    wait_until("all requests have arrived", || {
        bodies().len() == rounds * ROUND
    });
    rig.broker.produce("in", &["bad"]);
    assert_eq!(rig.values("dead", 1), ["bad"]);
    // A repeated request has the key of the first.
    wait_until("each record has one key", || {
        peer.progress(&rig) == rig.broker.values("in").len() - 1
    });

    rig.file(
        "denied",
        ["http-sink", "in"],
        DEAD_LETTERS,
        &format!("http: {{endpoint: '{url}/${{{{ secrets.PASSWORD }}}}'}}"),
    );
    rig::logs(
        &mut rig.spawn("denied"),
        "responded with 401 Unauthorized\n",
    );
}

#[test]
fn content_encoding_is_decoded_and_retry_after_is_obeyed() {
    let server = tiny_http::Server::http("127.0.0.1:0").unwrap();
    let url = format!("http://{}", server.server_addr());
    std::thread::spawn(move || {
        for request in server.incoming_requests() {
            let (status, header) = match request.url() {
                "/gzip" => (200, "Content-Encoding: gzip"),
                "/br" => (200, "Content-Encoding: br"),
                _ => (429, "Retry-After: 120"),
            };
            let response = Response::from_data(gzip(b"a\nb")).with_status_code(status);
            let _ = request.respond(response.with_header(header.parse::<Header>().unwrap()));
        }
    });
    let rig = Rig::new();
    let start = |name, kind, keys: &str| {
        rig.file(
            name,
            [kind, name],
            "",
            &format!("http: {{endpoint: {url}/{keys}}}"),
        );
        rig.spawn(name)
    };

    let _polled = start("polled", "http-source", "gzip");
    let _streamed = start("streamed", "http-source", "gzip, stream: true");
    assert_eq!(rig.values("polled", 1)[0], "a\nb");
    assert_eq!(rig.values("streamed", 2)[..2], ["a", "b"]);
    start("brotli", "http-source", "br").fails_with("Content-Encoding 'br' is not supported");

    rig.broker.produce("sink", &["x"]);
    logs(&mut start("sink", "http-sink", "busy"), "retrying in 120s");
    logs(
        &mut start("source", "http-source", "busy"),
        "retrying in 120s",
    );
}
