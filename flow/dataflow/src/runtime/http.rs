//! HTTP requests of operators, to the hosts that the process allows.

use flow_udf::Policy;
use reqwest::Url;
use serde::Deserialize;

use crate::http_client::HttpClient;
use crate::json::put;

/// The URL, method and headers of an operator's request.
#[derive(Deserialize)]
struct Head {
    url: String,
    method: String,
    headers: Vec<(String, String)>,
}

/// The HTTP client of operators, with the hosts that they may reach.
pub(crate) struct Http {
    client: HttpClient,
    hosts: Vec<String>,
}

/// An entry without a port allows the default port of the scheme.
fn allows(entry: &str, host: &str, port: u16, default_port: u16) -> bool {
    let with_port = entry
        .rsplit_once(':')
        .and_then(|(name, port)| Some((name, port.parse().ok()?)));
    let (name, allowed_port) = with_port.unwrap_or((entry, default_port));
    let (name, host) = (name.to_ascii_lowercase(), host.to_ascii_lowercase());
    let suffix = name
        .strip_prefix('*')
        .filter(|suffix| suffix.starts_with('.'));
    port == allowed_port && suffix.map_or(name == host, |suffix| host.ends_with(suffix))
}

impl Http {
    pub(crate) fn new(policy: &Policy) -> Self {
        Self {
            // Leaves the operator time to handle the error.
            client: HttpClient::new(policy.timeout / 2),
            hosts: policy.http_hosts.clone(),
        }
    }

    /// Appends the head as JSON, a line feed and the body. Errors name only the host, since a URL
    /// may hold a secret.
    pub(crate) fn send(&self, head: &[u8], body: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        let head: Head = serde_json::from_slice(head)
            .map_err(|_| "a URL, a method and headers must be strings")?;
        let url: Url = head
            .url
            .parse()
            .map_err(|cause| format!("not a valid URL: {cause}"))?;
        let (host, default_port) = match (url.host_str(), url.scheme()) {
            (Some(host), "http") => (host, 80),
            (Some(host), "https") => (host, 443),
            _ => return Err("a URL must start with http:// or https://".to_owned()),
        };
        let port = url.port().unwrap_or(default_port);
        let name = if port == default_port {
            host.to_owned()
        } else {
            format!("{host}:{port}")
        };
        if !self
            .hosts
            .iter()
            .any(|entry| allows(entry, host, port, default_port))
        {
            return Err(format!(
                "HTTP calls to {name} are not allowed; start the process with --allow-http {name}"
            ));
        }
        let method = head.method.to_uppercase();
        let response = self
            .client
            .send(&method, url.as_str(), &head.headers, body)
            .map_err(|cause| format!("the request to {name} failed: {cause}"))?;
        let headers = response
            .headers
            .iter()
            .map(|(name, it)| (name.as_str(), String::from_utf8_lossy(it.as_bytes())));
        put(
            out,
            &serde_json::json!({"status": response.status.as_u16(), "headers": Vec::from_iter(headers)}),
        );
        out.push(b'\n');
        out.extend(response.body);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::allows;

    #[test]
    fn an_entry_allows_one_port_of_one_host_or_of_its_subdomains() {
        for (entry, host, port, expected) in [
            ("api.example", "API.example", 443, true),
            ("api.example", "api.example", 8443, false),
            ("api.example:8443", "api.example", 8443, true),
            ("api.example", "api.example.test", 443, false),
            ("*.example", "a.b.example", 443, true),
            ("*.example", "notexample", 443, false),
            ("*", "api.example", 443, false),
            ("[::1]:8080", "[::1]", 8080, true),
        ] {
            assert_eq!(
                allows(entry, host, port, 443),
                expected,
                "{entry} {host}:{port}"
            );
        }
    }
}
