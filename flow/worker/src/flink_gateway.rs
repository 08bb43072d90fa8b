//! A session with Flink's SQL Gateway, over its REST API.

use std::time::Duration;

use flow_dataflow::HttpClient;
use serde_json::{Value, json};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Closed when dropped. The jobs that it submitted keep running.
pub(crate) struct Session {
    client: HttpClient,
    url: String,
}

impl Session {
    pub(crate) fn open(gateway: &str, properties: &Value) -> Result<Self, String> {
        // Scripts hold credentials, so they go to the given address only.
        let client = HttpClient::new(REQUEST_TIMEOUT);
        let scheme = if gateway.contains("://") {
            ""
        } else {
            "http://"
        };
        let sessions = format!("{scheme}{}/v2/sessions", gateway.trim_end_matches('/'));
        // Without a user and password.
        let gateway = gateway.rsplit('@').next().unwrap_or_default();
        let handle = call(&client, "POST", &sessions, Some(json!({ "properties": properties })))
            .and_then(|response| handle(&response, "sessionHandle"))
            .map_err(|cause| format!("cannot open a session at {gateway}: {cause}. The address must be Flink's SQL Gateway (usually port 8083), not its web UI"))?;
        Ok(Self {
            client,
            url: format!("{sessions}/{handle}"),
        })
    }

    /// Executes one statement, and returns the id of the job that it started, if any.
    pub(crate) fn execute(&self, statement: &str) -> Result<Option<String>, String> {
        let (url, body) = (
            format!("{}/statements", self.url),
            json!({ "statement": statement }),
        );
        let accepted = call(&self.client, "POST", &url, Some(body))?;
        let url = format!(
            "{}/operations/{}/result/0",
            self.url,
            handle(&accepted, "operationHandle")?
        );
        loop {
            let result = call(&self.client, "GET", &url, None)?;
            if result["resultType"] != "NOT_READY" {
                return Ok(result["jobID"].as_str().map(str::to_owned));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // The gateway also closes idle sessions by itself.
        let _ = call(&self.client, "DELETE", &self.url, None);
    }
}

fn handle(response: &Value, name: &str) -> Result<String, String> {
    response[name]
        .as_str()
        .map(str::to_owned)
        .ok_or_else(|| format!("the response has no {name}"))
}

fn call(
    client: &HttpClient,
    method: &str,
    url: &str,
    body: Option<Value>,
) -> Result<Value, String> {
    let headers = [("content-type".to_owned(), "application/json".to_owned())];
    let body = body.map(|it| it.to_string()).unwrap_or_default();
    let response = client.send(method, url, &headers, body.as_bytes())?;
    let json = serde_json::from_slice::<Value>(&response.body);
    if response.status.is_success() {
        return json.map_err(|cause| cause.to_string());
    }
    // The last error is a Java stack trace, whose last cause says what is wrong.
    let json = json.unwrap_or_default();
    let trace = json["errors"]
        .as_array()
        .and_then(|errors| errors.last()?.as_str());
    let cause = trace.and_then(|trace| trace.rsplit("Caused by: ").next()?.split("\n\t").next());
    Err(cause.map_or_else(|| format!("HTTP status {}", response.status), str::to_owned))
}
