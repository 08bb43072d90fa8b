//! A stand-in for a worker of `thalweg-flow`. The console's tests use a real one.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use thalweg_client::sql::{Event, Listener, Request, TunnelError};
use thalweg_client::{Client, Pool, Security, parse_bootstrap};

use super::SecuredBroker;

/// The script to which it responds as release 0.4.0 does, which asks for no rights.
pub(super) const UNPLANNED: &str = "SELECT 4";
/// The one script that uses topics.
const COPY: &str = "CREATE TABLE copy AS SELECT * FROM t";

/// Accepts every script, and responds to a query with the topics that it may read. Ends with the
/// broker.
pub(super) fn start(node: &SecuredBroker) {
    node.create("_flow-jobs", &[]);
    let properties = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", "admin"),
        ("sasl.password", "pw"),
    ];
    let security = Security::of(&properties.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let servers = parse_bootstrap(&format!("127.0.0.1:{}", node.sasl_port)).unwrap();
    let client = Client::new(servers, Duration::from_secs(10), security.unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    std::thread::spawn(move || runtime.unwrap().block_on(serve(Arc::new(client))));
}

fn checked(zone: String) -> Event {
    Event::Checked {
        exists: false,
        zone,
        is_paused: false,
    }
}

async fn serve(client: Arc<Client>) -> Result<(), TunnelError> {
    let mut listener = loop {
        match Listener::open(Arc::clone(&client), &Pool::default()).await? {
            Some(listener) => break listener,
            None => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    };
    while let Some((mut tunnel, request)) = listener.next().await?.accept().await? {
        let event = match serde_json::from_slice(&request).unwrap() {
            Request::Query { readable, .. } => {
                Event::Rows(vec![readable.into_iter().map(Some).collect()])
            }
            Request::Plan { sql, zone, .. } if sql == UNPLANNED => checked(zone),
            // These are the lines of release 0.6.0.
            Request::Plan { sql, zone, .. } => {
                if sql == COPY {
                    let needs = json!([[3, 2, "t"], [4, 2, "copy"], [5, 2, "copy"]]);
                    let line = json!({"authorize": {"action": "DeployJob", "name": "job", "needs": needs}});
                    tunnel.send(line.to_string().into_bytes()).await?;
                    if tunnel.receive().await?.is_none() {
                        continue;
                    }
                }
                let script = json!({"file": "job.sql", "text": sql, "zone": zone, "bundle": {}});
                let deployment = json!({"script": script, "revision": 1, "is_paused": false});
                for line in [
                    json!({"plan": {"steps": [], "requires": []}, "deployment": deployment}),
                    json!({"planned": {"tables": {}, "reads": [], "writes": []}}),
                ] {
                    tunnel.send(line.to_string().into_bytes()).await?;
                }
                checked(zone)
            }
        };
        tunnel.send(event.line()).await?;
        tunnel.close().await;
    }
    Ok(())
}
