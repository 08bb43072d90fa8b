//! HTTP requests of code that is not asynchronous.

use std::error::Error;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use reqwest::header::{CONTENT_LENGTH, HeaderMap};
use reqwest::{Client, Method, Request, StatusCode};
use thalweg_client::http::{client_builder, root_cause};
use tokio::runtime::{Builder, Runtime};

const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// A whole response, with any status.
pub struct HttpResponse {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Vec<u8>,
}

/// A client that trusts the machine's CA certificates. It follows no redirects, which could lead to
/// any host. Its requests run on a thread of its own, so any thread may wait for them.
pub struct HttpClient {
    timeout: Duration,
    /// Most jobs send no request, so the first one starts the thread.
    started: OnceLock<Result<Started, String>>,
}

struct Started {
    runtime: Runtime,
    client: Client,
    /// Why HTTPS cannot be used.
    distrust: Option<String>,
}

fn cause(error: impl Error + 'static) -> String {
    root_cause(&error)
}

impl HttpClient {
    /// `timeout` limits each request, up to the end of its response.
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            started: OnceLock::new(),
        }
    }

    fn start(&self) -> Result<Started, String> {
        let trust = thalweg_client::trust(&[]);
        let client = client_builder(trust.as_deref().ok()).timeout(self.timeout);
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(1).thread_name("http").enable_all();
        Ok(Started {
            client: client.build().map_err(cause)?,
            runtime: runtime.build().map_err(cause)?,
            distrust: trust.err(),
        })
    }

    /// Sends a request and waits for its response. No error has the URL, which may hold a secret.
    pub fn send(
        &self,
        method: &str,
        url: &str,
        headers: &[(String, String)],
        body: &[u8],
    ) -> Result<HttpResponse, String> {
        let started = self.started.get_or_init(|| self.start()).as_ref()?;
        let method: Method = method.parse().map_err(cause)?;
        let mut request = started.client.request(method, url).body(body.to_vec());
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let mut request = request.build().map_err(|it| cause(it.without_url()))?;
        if let (Some(distrust), "https") = (&started.distrust, request.url().scheme()) {
            return Err(distrust.clone());
        }
        // Some servers refuse a POST without a length, even if it is empty.
        if body.is_empty() && !request.method().is_safe() {
            request.headers_mut().insert(CONTENT_LENGTH, 0.into());
        }

        let (client, (sender, response)) = (started.client.clone(), mpsc::channel());
        started
            .runtime
            .spawn(async move { drop(sender.send(exchange(client, request).await)) });
        response.recv().map_err(cause)?
    }
}

async fn exchange(client: Client, request: Request) -> Result<HttpResponse, String> {
    let failed = |error: reqwest::Error| cause(error.without_url());
    let (mut response, mut body) = (client.execute(request).await.map_err(failed)?, Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(format!("the response exceeds {RESPONSE_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(HttpResponse {
        status: response.status(),
        headers: response.headers().clone(),
        body,
    })
}

impl Drop for HttpClient {
    fn drop(&mut self) {
        // A runtime that is merely dropped panics inside another one.
        if let Some(Ok(started)) = self.started.take() {
            started.runtime.shutdown_background();
        }
    }
}
