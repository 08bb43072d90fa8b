//! A stand-in for a worker of `thalweg-flow`. The console's tests use a real one.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::sql::{Event, Listener, Request, TunnelError};
use thalweg_client::{Client, Security, parse_bootstrap};

use super::Secured;

/// Accepts every script, and responds to a query with the topics that it may read. Ends with the broker.
pub(super) fn start(node: &Secured) {
    node.create("_flow-jobs", &[]);
    let login = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "admin"),
        ("sasl.password", "pw"),
    ];
    let security = Security::of(&login.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let servers = parse_bootstrap(&format!("127.0.0.1:{}", node.sasl_port)).unwrap();
    let client = Client::new(servers, Duration::from_secs(10), security.unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    std::thread::spawn(move || runtime.unwrap().block_on(serve(Arc::new(client))));
}

async fn serve(client: Arc<Client>) -> Result<(), TunnelError> {
    let mut listener = loop {
        match Listener::open(Arc::clone(&client)).await? {
            Some(listener) => break listener,
            None => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    };
    while let Some((mut tunnel, request)) = listener.next().await?.accept().await? {
        let event = match serde_json::from_slice(&request).unwrap() {
            Request::Query { readable, .. } => {
                Event::Rows(vec![readable.into_iter().map(Some).collect()])
            }
            Request::Check { zone, .. } => Event::Checked {
                exists: false,
                zone,
                is_paused: false,
            },
        };
        tunnel.send(event.line()).await?;
        tunnel.close().await;
    }
    Ok(())
}
