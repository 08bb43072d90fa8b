//! A proxy before a REST catalog that leaves the outcome of commits unknown, or lets another
//! commit go first.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tiny_http::{Method, Response, Server};

pub(super) struct LossyProxy {
    pub(super) uri: String,
    server: Arc<Server>,
    commits: Arc<AtomicUsize>,
}

impl LossyProxy {
    /// Of five commits, one loses its response. One fails, and arrives just before the next.
    pub(super) fn before(catalog: String) -> Self {
        let mut delayed = None;
        Self::start(catalog, move |call, number| {
            delayed.take().and_then(Call::forward);
            match number % 5 {
                1 => call.forward().and(None),
                3 => delayed.replace(call).and(None),
                _ => call.forward(),
            }
        })
    }

    /// `commit` gets each commit with its number, and returns the status and body of the response.
    pub(super) fn start(
        catalog: String,
        mut commit: impl FnMut(Call, usize) -> Option<(u16, String)> + Send + 'static,
    ) -> Self {
        let server = Arc::new(Server::http("127.0.0.1:0").unwrap());
        let commits = Arc::new(AtomicUsize::new(0));
        let proxy = Self {
            uri: format!("http://{}", server.server_addr()),
            server: Arc::clone(&server),
            commits: Arc::clone(&commits),
        };

        std::thread::spawn(move || {
            for mut request in server.incoming_requests() {
                let mut body = String::new();
                if request.as_reader().read_to_string(&mut body).is_err() {
                    continue;
                }
                let turn = body
                    .contains("\"requirements\"")
                    .then(|| commits.fetch_add(1, Relaxed));
                let call = Call {
                    url: format!("{catalog}{}", request.url()),
                    body: (*request.method() == Method::Post).then_some(body),
                };

                let response = match turn {
                    Some(number) => commit(call, number),
                    None => call.forward(),
                };
                let (status, text) = response.unwrap_or((504, String::new()));
                drop(request.respond(Response::from_string(text).with_status_code(status)));
            }
        });
        proxy
    }

    pub(super) fn commits(&self) -> usize {
        self.commits.load(Relaxed)
    }
}

impl Drop for LossyProxy {
    fn drop(&mut self) {
        self.server.unblock();
    }
}

pub(super) struct Call {
    pub(super) url: String,
    pub(super) body: Option<String>,
}

impl Call {
    pub(super) fn forward(self) -> Option<(u16, String)> {
        match self.body {
            Some(body) => crate::http::request("POST", &self.url, &[crate::http::JSON], &body),
            None => crate::http::request("GET", &self.url, &[], ""),
        }
    }
}
