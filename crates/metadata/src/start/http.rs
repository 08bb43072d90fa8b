//! The settings of the HTTP API.

use super::problem::Problem;
use super::settings::Settings;

pub(super) const ANONYMOUS: &str = "thalweg.http.anonymous";
pub(super) const HOSTS: &str = "thalweg.http.hosts";
pub(super) const LISTENERS: &str = "thalweg.http.listeners";

/// An HTTP listener beside the metrics listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
    /// A host or an address.
    pub host: String,
    /// A port; 0 lets the system choose.
    pub port: u16,
    /// Whether it is HTTPS.
    pub has_tls: bool,
}

/// Where requests need no credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AnonymousHttp {
    /// Nowhere.
    Never,
    /// On loopback addresses, if no Kafka listener requires authentication.
    #[default]
    Auto,
    /// Everywhere if the Kafka listeners are open to anyone, and otherwise as [`Self::Auto`].
    IfOpen,
    /// Everywhere.
    Always,
}

/// The `thalweg.http.*` settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpSettings {
    /// Further listeners.
    pub listeners: Vec<HttpListener>,
    /// Where requests need no credentials.
    pub anonymous_access: AnonymousHttp,
    /// Public host names, in lower case.
    pub hosts: Vec<String>,
}

/// Reads the settings.
///
/// # Errors
/// One of them is malformed.
pub fn http_settings(settings: &Settings) -> Result<HttpSettings, Problem> {
    let anonymous = settings.get(ANONYMOUS).unwrap_or_default().trim();
    let anonymous = match anonymous.to_ascii_lowercase().as_str() {
        "auto" | "" => AnonymousHttp::Auto,
        "if-open" => AnonymousHttp::IfOpen,
        "true" => AnonymousHttp::Always,
        "false" => AnonymousHttp::Never,
        _ => {
            let reason = format!("{anonymous} is not auto, if-open, true or false");
            return Err(settings.problem(ANONYMOUS, reason, "use one of these values"));
        }
    };

    let listeners = settings.list(LISTENERS).into_iter().map(|url| {
        listener(&url).ok_or_else(|| {
            let reason = format!("{url} is not a valid listener");
            settings.problem(
                LISTENERS,
                reason,
                "write http://HOST:PORT or https://HOST:PORT",
            )
        })
    });

    let hosts = settings.list(HOSTS).into_iter();
    Ok(HttpSettings {
        listeners: listeners.collect::<Result<_, _>>()?,
        anonymous_access: anonymous,
        hosts: hosts.map(|host| host.to_ascii_lowercase()).collect(),
    })
}

fn listener(url: &str) -> Option<HttpListener> {
    let (scheme, address) = url.split_once("://")?;
    let has_tls = scheme.eq_ignore_ascii_case("https");
    let (host, port) = address.trim_end_matches('/').rsplit_once(':')?;
    let host = Some(host.trim_matches(['[', ']'])).filter(|host| !host.is_empty());
    (has_tls || scheme.eq_ignore_ascii_case("http")).then_some(HttpListener {
        host: host.unwrap_or("0.0.0.0").to_owned(),
        port: port.parse().ok()?,
        has_tls,
    })
}
