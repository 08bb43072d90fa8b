//! One question over HTTP/1.1: to those who make tokens, and who say by which keys these are known.
//!
//! A connection for each question. Nobody is sent elsewhere: only the address that a setting names is asked.

use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::limits::CONNECT_TIMEOUT;

/// Longest answer: providers with many keys send some 20 KiB.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Longest part of it before the content.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Behind the head, and behind the last piece of a content that comes in pieces.
const END: &[u8] = b"\r\n\r\n";

/// Whom to ask, and by what it is known if that is through TLS.
#[derive(Clone)]
pub struct Server {
    url: Url,
    trust: Option<Arc<ClientConfig>>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.url.fmt(f)
    }
}

/// An address that begins with `http://` or `https://`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Url {
    has_tls: bool,
    host: String,
    port: u16,
    /// With what follows a question mark.
    path: String,
}

/// Why a text is no such address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// Another way to get there.
    #[error("it begins with neither https:// nor http://")]
    Scheme,
    /// What follows is no host, or no port.
    #[error("it names no host, or a port that cannot be")]
    Host,
    /// Nothing says whom to trust there.
    #[error("{0}")]
    Trust(String),
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// Nobody was reached.
    #[error("it cannot be reached: {0}")]
    Io(#[from] io::Error),
    /// Nothing came for too long.
    #[error("it did not answer in time")]
    Timeout,
    /// It knows another place.
    #[error("it sends to another address (status {0}), which is not followed: set that one")]
    Elsewhere(u16),
    /// It has something else to say.
    #[error("it answered with status {0}{1}")]
    Status(u16, String),
    /// It speaks something else.
    #[error("its answer is no HTTP, or longer than 1 MiB")]
    Malformed,
}

impl Url {
    fn read(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").ok_or(UrlError::Scheme)?;
        let has_tls = match scheme.to_ascii_lowercase().as_str() {
            "https" => true,
            "http" => false,
            _ => return Err(UrlError::Scheme),
        };
        let rest = rest.split('#').next().unwrap_or_default();
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (place, path) = rest.split_at(end);
        let port = if has_tls { 443 } else { 80 };
        let (host, port) = match place.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => {
                (host, port.parse().map_err(|_error| UrlError::Host)?)
            }
            Some(_) | None => (place, port),
        };
        let is_odd = |letter: char| letter.is_whitespace() || letter.is_control() || letter == '@';
        if host.is_empty() || text.contains(is_odd) {
            return Err(UrlError::Host);
        }
        let slash = if path.starts_with('/') { "" } else { "/" };
        Ok(Self {
            has_tls,
            host: host.to_owned(),
            port,
            path: format!("{slash}{path}"),
        })
    }

    /// The host as the system finds it: an address of version 6 has brackets only among other text.
    fn found(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }
}

impl Server {
    /// The one at an address; `trust` is asked for if that is to be reached through TLS.
    ///
    /// # Errors
    /// It is no address, or nobody there could be trusted.
    pub fn at(
        address: &str,
        trust: impl FnOnce() -> Result<Arc<ClientConfig>, String>,
    ) -> Result<Self, UrlError> {
        let url = Url::read(address)?;
        let trust = url.has_tls.then(trust).transpose();
        let trust = trust.map_err(UrlError::Trust)?;
        Ok(Self { url, trust })
    }

    /// Whether nobody on the way can change what it says.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.trust.is_some()
    }

    /// Fetches what is there.
    ///
    /// # Errors
    /// Why there is nothing.
    pub async fn get(&self) -> Result<Vec<u8>, HttpError> {
        self.ask("GET", "").await
    }

    /// Sends a form; the answer. `authorization` says who asks.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn post_form(&self, authorization: &str, form: &str) -> Result<Vec<u8>, HttpError> {
        let rest = format!(
            "Authorization: {authorization}\r\nContent-Type: application/x-www-form-urlencoded\r\n\
             Content-Length: {}\r\n\r\n{form}",
            form.len()
        );
        self.ask("POST", &rest).await
    }

    async fn ask(&self, method: &str, rest: &str) -> Result<Vec<u8>, HttpError> {
        let Url {
            host, port, path, ..
        } = &self.url;
        let rest = if rest.is_empty() { "\r\n" } else { rest };
        let question = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}:{port}\r\nAccept: application/json\r\n\
             Connection: close\r\n{rest}"
        );
        let answered = async {
            let stream = TcpStream::connect((self.url.found(), *port)).await?;
            if let Some(trust) = &self.trust {
                let name = ServerName::try_from(self.url.found().to_owned());
                let name = name.map_err(io::Error::other)?;
                let connector = TlsConnector::from(Arc::clone(trust));
                exchange(connector.connect(name, stream).await?, &question).await
            } else {
                exchange(stream, &question).await
            }
        };
        let answered = timeout(CONNECT_TIMEOUT, answered).await;
        answered.unwrap_or(Err(HttpError::Timeout))
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    question: &str,
) -> Result<Vec<u8>, HttpError> {
    stream.write_all(question.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    loop {
        let read = match stream.read_buf(&mut answer).await {
            Ok(read) => read,
            // Many servers end a connection with TLS without saying so; what came says whether it is whole.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            Err(error) => return Err(error.into()),
        };
        if let Some((status, body)) = split(&answer, read == 0).ok_or(HttpError::Malformed)? {
            return match status {
                200..300 => Ok(body),
                300..400 => Err(HttpError::Elsewhere(status)),
                _ => Err(HttpError::Status(status, excerpt(&body))),
            };
        }
        if read == 0 || answer.len() > ANSWER_BYTES_MAX {
            return Err(HttpError::Malformed);
        }
    }
}

/// The beginning of what a refusal says, for a person.
fn excerpt(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(&body[..body.len().min(200)]).into_owned();
    let text = text.replace(|letter: char| letter.is_control(), " ");
    if text.trim().is_empty() {
        text
    } else {
        format!(": {}", text.trim())
    }
}

/// Status and content of an answer; twice nothing if it is none, once if more is to come.
#[expect(clippy::option_option, reason = "documented")]
fn split(answer: &[u8], is_end: bool) -> Option<Option<(u16, Vec<u8>)>> {
    let mut places = answer.windows(END.len()).take(HEAD_BYTES_MAX);
    let Some(end) = places.position(|place| place == END) else {
        return (answer.len() < HEAD_BYTES_MAX).then_some(None);
    };
    let head = std::str::from_utf8(&answer[..end]).ok()?;
    let body = &answer[end + END.len()..];
    let mut lines = head.split("\r\n");
    let status = lines.next()?.strip_prefix("HTTP/1.")?.split(' ').nth(1)?;
    let status = status.parse().ok()?;
    let (mut length, mut is_chunked) = (None, false);
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        match name.to_ascii_lowercase().as_str() {
            "content-length" => length = Some(value.trim().parse::<usize>().ok()?),
            "transfer-encoding" => is_chunked = value.trim().eq_ignore_ascii_case("chunked"),
            _ => {}
        }
    }
    let body = match length {
        _ if is_chunked && answer.ends_with(END) => joined(body)?,
        _ if is_chunked => None,
        Some(length) => body.get(..length).map(<[u8]>::to_vec),
        None => is_end.then(|| body.to_vec()),
    };
    Some(body.map(|body| (status, body)))
}

/// The pieces of a content in one; twice nothing if they are none, once if more is to come.
#[expect(clippy::option_option, reason = "documented")]
fn joined(mut rest: &[u8]) -> Option<Option<Vec<u8>>> {
    let mut all = Vec::new();
    loop {
        let Some(end) = rest.windows(2).position(|two| two == b"\r\n") else {
            return Some(None);
        };
        let length = std::str::from_utf8(&rest[..end]).ok()?.split(';').next()?;
        let length = usize::from_str_radix(length.trim(), 16).ok()?;
        if length == 0 {
            return Some(Some(all));
        }
        let from = end + 2;
        let to = from.checked_add(length)?;
        let Some(piece) = rest.get(from..to).filter(|_| rest.len() >= to + 2) else {
            return Some(None);
        };
        all.extend_from_slice(piece);
        rest = &rest[to + 2..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_providers_give_them() {
        for (text, has_tls, host, port, path) in [
            (
                "https://id.example.org/keys",
                true,
                "id.example.org",
                443,
                "/keys",
            ),
            ("http://127.0.0.1:8080", false, "127.0.0.1", 8080, "/"),
            ("HTTPS://[::1]:1?a=b#c", true, "[::1]", 1, "/?a=b"),
            ("http://[::1]/x", false, "[::1]", 80, "/x"),
        ] {
            let url = Url::read(text).unwrap();
            let read = (url.has_tls, &*url.host, url.port, &*url.path);
            assert_eq!(read, (has_tls, host, port, path), "{text}");
        }
        for text in ["", "file:///etc/keys", "ftp://a/b", "id.example.org/keys"] {
            assert_eq!(Url::read(text), Err(UrlError::Scheme), "{text}");
        }
        for text in [
            "https://",
            "https:///a",
            "http://a:b",
            "http://u@h/",
            "http://a/b c",
        ] {
            assert_eq!(Url::read(text), Err(UrlError::Host), "{text}");
        }
    }

    #[test]
    fn an_answer_is_whole_when_it_says_so_or_ends() {
        let whole = |text: &str, is_end| split(text.as_bytes(), is_end);
        let found = |status, body: &str| Some(Some((status, body.as_bytes().to_vec())));
        let sized = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nabc";
        assert_eq!(whole(sized, false), found(200, "abc"));
        assert_eq!(whole(&sized[..sized.len() - 1], false), Some(None));
        assert_eq!(whole("HTTP/1.1 200", false), Some(None));
        let open = "HTTP/1.0 404 Not Found\r\nServer: x\r\n\r\nabc";
        assert_eq!(whole(open, false), Some(None));
        assert_eq!(whole(open, true), found(404, "abc"));
        let pieces = "HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n2;x=y\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
        assert_eq!(whole(pieces, false), found(200, "abc"));
        let cut = &pieces[..pieces.len() - 8];
        assert_eq!(whole(cut, false), Some(None));
        for text in [
            "SSH-2.0\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nno number\r\n\r\n",
            &"x".repeat(HEAD_BYTES_MAX),
        ] {
            assert_eq!(whole(text, true), None, "{text}");
        }
    }
}
