//! An in-process mock S3 server. Tests can inspect its objects and make it fail in several ways.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use ring::digest::{SHA256, digest};

/// An owner renews its object all the time, so the counts of requests and the lists of names leave these out.
const CLAIMS: &str = "claims/";

/// How the server handles requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// Serves every request.
    #[default]
    Healthy,
    /// Rejects uploads, as a full store does, but serves reads.
    Full,
    /// Its policy denies DELETE.
    DeniesDelete,
    /// It rejects checksum headers, which it otherwise requires.
    RejectsChecksums,
    /// Responds to every request with 503.
    Unavailable,
    /// Responds after a delay.
    Slow(Duration),
    /// Does not respond until the behavior changes.
    Hangs,
    /// Closes the connection.
    Disconnects,
    /// Responds with 200 and does nothing, like a login page.
    CaptivePortal,
    /// Another node counts right after the next read of a claim. Then it is healthy.
    CountsAfterRead,
}

#[derive(Debug, Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    /// The parts of open multipart uploads, by key.
    uploads: BTreeMap<String, BTreeMap<String, Vec<u8>>>,
    access_key: String,
    behavior: Behavior,
    /// The number of GetObject requests.
    reads: usize,
    requests: usize,
}

/// The mock server. It runs until the test process exits.
#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    state: Arc<Mutex<State>>,
    port: u16,
}

pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) query: String,
    pub(crate) headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

pub(crate) fn receive(stream: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut line = String::new();
    stream.read_line(&mut line).ok()?;
    let mut words = line.split(' ');
    let (method, target) = (words.next()?.to_owned(), words.next()?.to_owned());
    let mut headers = BTreeMap::new();

    loop {
        let mut line = String::new();
        stream.read_line(&mut line).ok()?;
        let Some((name, value)) = line.trim_end().split_once(':') else {
            break;
        };
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }

    let length = headers.get("content-length");
    let length = length.map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).ok()?;
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    // A request to a proxy has an absolute URL.
    let path = match path.strip_prefix("http://") {
        Some(rest) => &rest[rest.find('/')?..],
        None => path,
    };
    Some(Request {
        method,
        path: path.to_owned(),
        query: query.to_owned(),
        headers,
        body,
    })
}

impl Bucket {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let bucket = Self {
            state: Arc::default(),
            port,
        };
        bucket.accept_only("someone");
        let server = bucket.clone();
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let server = server.clone();
                thread::spawn(move || server.serve(stream));
            }
        });
        bucket
    }

    /// The settings of a node that uses this bucket for tiered storage.
    pub(crate) fn settings(&self) -> Vec<String> {
        vec![
            "remote.log.storage.system.enable=true".to_owned(),
            format!("thalweg.tiered.s3.endpoint={}", self.url()),
            "thalweg.tiered.s3.bucket=older".to_owned(),
            "thalweg.tiered.s3.prefix=kafka/".to_owned(),
            "thalweg.tiered.s3.access.key=someone".to_owned(),
            "thalweg.tiered.s3.secret.key=s3cr3t".to_owned(),
            "remote.log.manager.task.interval.ms=50".to_owned(),
            "log.retention.check.interval.ms=50".to_owned(),
        ]
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Replaces the valid access key; an empty one stands for unsigned requests.
    pub(crate) fn accept_only(&self, access_key: &str) {
        self.state().access_key = access_key.to_owned();
    }

    pub(crate) fn access_key(&self) -> String {
        self.state().access_key.clone()
    }

    pub(crate) fn open_uploads(&self) -> usize {
        self.state().uploads.len()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn set_behavior(&self, behavior: Behavior) {
        self.state().behavior = behavior;
    }

    /// The names of the objects with this suffix.
    pub(crate) fn names(&self, suffix: &str) -> Vec<String> {
        let state = self.state();
        let names = state.objects.keys().filter(|name| name.ends_with(suffix));
        names
            .filter(|name| !name.contains(CLAIMS))
            .cloned()
            .collect()
    }

    /// The content of the only claim, if there is one.
    pub(crate) fn claim(&self) -> Option<Vec<u8>> {
        let state = self.state();
        let found = state.objects.iter().find(|it| it.0.contains(CLAIMS));
        found.map(|it| it.1.clone())
    }

    /// Names of all objects.
    pub(crate) fn all(&self) -> Vec<String> {
        self.names("")
    }

    /// Changes the objects without the broker's knowledge.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>)) {
        change(&mut self.state().objects);
    }

    /// The number of GetObject requests so far.
    pub(crate) fn reads(&self) -> usize {
        self.state().reads
    }

    /// The number of all requests so far.
    pub(crate) fn requests(&self) -> usize {
        self.state().requests
    }

    /// Whether the bucket holds exactly one partition manifest and the objects that it lists.
    pub(crate) fn matches_manifest(&self) -> bool {
        const HEAD_BYTES: usize = 8;
        const ENTRY_BYTES: usize = 52;
        let state = self.state();
        let is_list = |name: &str| name.contains("/list.");
        let mut lists = state.objects.iter().filter(|(name, _)| is_list(name));
        let (Some((_, list)), None) = (lists.next(), lists.next()) else {
            return false;
        };
        let base_offsets = list[HEAD_BYTES..].chunks(ENTRY_BYTES);
        let base_offsets =
            base_offsets.map(|entry| i64::from_be_bytes(entry[..8].try_into().unwrap()));
        let named: Vec<String> = base_offsets.map(|first| format!("/{first:020}.")).collect();
        let others = state.objects.keys();
        let mut others = others.filter(|name| !is_list(name) && !name.contains(CLAIMS));
        others.clone().count() == named.len()
            && others.all(|name| named.iter().any(|first| name.contains(first)))
    }

    fn serve(&self, stream: TcpStream) {
        let mut out = stream.try_clone().unwrap();
        let mut stream = BufReader::new(stream);
        while let Some(request) = receive(&mut stream) {
            self.state().requests += usize::from(!request.path.contains(CLAIMS));
            while self.state().behavior == Behavior::Hangs {
                thread::sleep(Duration::from_millis(5));
            }
            let behavior = self.state().behavior;
            match behavior {
                Behavior::Slow(time) => thread::sleep(time),
                Behavior::Disconnects => return,
                Behavior::Healthy
                | Behavior::DeniesDelete
                | Behavior::Full
                | Behavior::RejectsChecksums
                | Behavior::Unavailable
                | Behavior::Hangs
                | Behavior::CountsAfterRead
                | Behavior::CaptivePortal => {}
            }
            let mut headers = "etag: \"0\"\r\n".to_owned();
            let (status, body) = self.respond(&request, behavior, &mut headers);
            let head = format!(
                "HTTP/1.1 {status}\r\n{headers}content-length: {}\r\n\r\n",
                body.len()
            );
            if out.write_all(head.as_bytes()).is_err() || out.write_all(&body).is_err() {
                return;
            }
        }
    }

    fn respond(
        &self,
        request: &Request,
        behavior: Behavior,
        headers: &mut String,
    ) -> (&'static str, Vec<u8>) {
        if behavior == Behavior::CaptivePortal {
            return ("200 OK", b"<html>Who are you?</html>".to_vec());
        }

        let error_body = |code: &str| format!("<Error><Code>{code}</Code></Error>").into_bytes();
        let authorization = request.headers.get("authorization");
        let key = self.access_key();
        let credential = format!("Credential={key}/");
        if !authorization.map_or(key.is_empty(), |authorization| {
            !key.is_empty() && authorization.contains(&credential)
        }) {
            return ("403 Forbidden", error_body("AccessDenied"));
        }

        let is_full = behavior == Behavior::Full && request.method == "PUT";
        if is_full || behavior == Behavior::Unavailable {
            return ("503 Service Unavailable", error_body("SlowDown"));
        }

        if request.path == "/older" {
            return ("200 OK", list_objects(&self.state(), &request.query));
        }
        let Some(name) = request.path.strip_prefix("/older/") else {
            return ("404 Not Found", error_body("NoSuchBucket"));
        };

        let mut state = self.state();
        match &*request.method {
            "PUT" => {
                let sum = digest(&SHA256, &request.body);
                if authorization.is_some()
                    && request.headers["x-amz-content-sha256"] != hex::encode(sum)
                {
                    return ("400 Bad Request", error_body("XAmzContentSHA256Mismatch"));
                }
                // A bucket with Object Lock requires a checksum.
                let checksum = request.headers.get("x-amz-checksum-sha256");
                if behavior == Behavior::RejectsChecksums {
                    if checksum.is_some() {
                        return ("400 Bad Request", error_body("InvalidArgument"));
                    }
                } else if checksum != Some(&Base64::encode_string(sum.as_ref())) {
                    return ("400 Bad Request", error_body("InvalidRequest"));
                }
                match state.uploads.get_mut(name) {
                    Some(parts) => parts.insert(request.query.clone(), request.body.clone()),
                    None => state.objects.insert(name.to_owned(), request.body.clone()),
                };
                ("200 OK", Vec::new())
            }
            "POST" if request.query.starts_with("uploads") => {
                state.uploads.insert(name.to_owned(), BTreeMap::new());
                ("200 OK", b"<R><UploadId>1</UploadId></R>".to_vec())
            }
            "POST" => {
                let parts: Vec<_> = state.uploads.remove(name).unwrap().into_values().collect();
                state.objects.insert(name.to_owned(), parts.concat());
                ("200 OK", b"<R><ETag>0</ETag></R>".to_vec())
            }
            "DELETE" if request.query.starts_with("uploadId") => {
                state.uploads.remove(name);
                ("204 No Content", Vec::new())
            }
            "DELETE" if behavior == Behavior::DeniesDelete => {
                ("403 Forbidden", error_body("AccessDenied"))
            }
            "DELETE" => {
                state.objects.remove(name);
                ("204 No Content", Vec::new())
            }
            "GET" if behavior == Behavior::CountsAfterRead && name.contains(CLAIMS) => {
                state.behavior = Behavior::Healthy;
                let claim = state.objects.get_mut(name).unwrap();
                let next = u64::from_be_bytes(claim[..].try_into().unwrap()) + 1;
                (
                    "200 OK",
                    std::mem::replace(claim, next.to_be_bytes().into()),
                )
            }
            "GET" => {
                state.reads += usize::from(!name.contains(CLAIMS));
                let Some(object) = state.objects.get(name) else {
                    return ("404 Not Found", error_body("NoSuchKey"));
                };
                let range = request.headers["range"].strip_prefix("bytes=").unwrap();
                let (from, last) = range.split_once('-').unwrap();
                let (from, last): (usize, usize) = (from.parse().unwrap(), last.parse().unwrap());
                let part = &object[from..object.len().min(last + 1)];
                let (last, size) = (from + part.len() - 1, object.len());
                // Some servers do so when the range covers the whole object.
                if part.len() == size {
                    return ("200 OK", part.to_vec());
                }
                headers.push_str(&format!("content-range: bytes {from}-{last}/{size}\r\n"));
                ("206 Partial Content", part.to_vec())
            }
            other => panic!("unexpected method {other}"),
        }
    }
}

/// Lists two objects per page, so that clients must paginate.
fn list_objects(state: &State, query: &str) -> Vec<u8> {
    let parameter = |name: &str| {
        let all = query.split('&').filter_map(|one| one.split_once('='));
        let mut found = all.filter(|(key, _)| *key == name);
        found.next().map(|(_, value)| value.replace("%2F", "/"))
    };

    let prefix = parameter("prefix").unwrap();
    let after = parameter("continuation-token").unwrap_or_default();
    let names = state.objects.keys();
    let mut names = names.filter(|name| name.starts_with(&prefix) && **name > after);
    let page: Vec<&String> = names.by_ref().take(2).collect();
    let mut text = "<ListBucketResult>".to_owned();
    for name in &page {
        let size = state.objects[*name].len();
        text.push_str(&format!(
            "<Contents><Key>{name}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        ));
    }

    // The last page has an empty token, as some servers send it.
    let token = page
        .last()
        .filter(|_| names.next().is_some())
        .map_or("", |last| last);
    text.push_str(&format!(
        "<NextContinuationToken>{token}</NextContinuationToken>"
    ));
    text.push_str("</ListBucketResult>");
    text.into_bytes()
}
