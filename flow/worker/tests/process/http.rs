//! HTTP requests to the servers of a test.

/// Returns the status and the body of the response, if there is one. No proxy is used.
pub(crate) fn request(
    method: &str,
    url: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Option<(u16, String)> {
    let client = thalweg_client::http::client_builder(None)
        .no_proxy()
        .build()
        .unwrap();
    let mut request = client
        .request(method.parse().unwrap(), url)
        .body(body.to_owned());
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let response = request.send().await.ok()?;
        let status = response.status().as_u16();
        let body = response.bytes().await.ok()?;
        Some((status, String::from_utf8_lossy(&body).into_owned()))
    })
}

pub(crate) const JSON: (&str, &str) = ("content-type", "application/json");

/// Returns the body of the response to a request that must succeed.
#[track_caller]
pub(crate) fn succeeds(method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> String {
    let (status, body) = request(method, url, headers, body).unwrap();
    assert!((200..300).contains(&status), "{status}: {body}");
    body
}

#[track_caller]
pub(crate) fn get(url: &str) -> String {
    succeeds("GET", url, &[], "")
}
