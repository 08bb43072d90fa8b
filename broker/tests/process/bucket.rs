//! A small S3 server in this process: a bucket whose objects a test can look at, and that does what it should or does not.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use ring::digest::{SHA256, digest};

/// What the server does with requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mood {
    /// All that it should.
    #[default]
    Well,
    /// It takes nothing new, as one that is full, and gives what it has.
    Full,
    /// Its policy denies DELETE.
    DeniesDelete,
    /// It refuses everything.
    Refuses,
    /// It answers after a while.
    Slow(Duration),
    /// It says nothing until it is told otherwise.
    Silent,
    /// It hangs up.
    HangsUp,
    /// It is glad about everything and does nothing, as a page that asks for a login.
    Nonsense,
}

#[derive(Debug, Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    mood: Mood,
    /// Objects that were asked for.
    reads: usize,
    requests: usize,
}

/// The server; it ends with the process.
#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    state: Arc<Mutex<State>>,
    port: u16,
}

struct Request {
    method: String,
    path: String,
    query: String,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn receive(stream: &mut BufReader<TcpStream>) -> Option<Request> {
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
        let serving = bucket.clone();
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let serving = serving.clone();
                thread::spawn(move || serving.serve(stream));
            }
        });
        bucket
    }

    /// Settings of a node that keeps older records here.
    pub(crate) fn settings(&self) -> Vec<String> {
        vec![
            "remote.log.storage.system.enable=true".to_owned(),
            format!("thalweg.tiered.s3.endpoint=http://127.0.0.1:{}", self.port),
            "thalweg.tiered.s3.bucket=older".to_owned(),
            "thalweg.tiered.s3.prefix=kafka/".to_owned(),
            "thalweg.tiered.s3.access.key=someone".to_owned(),
            "thalweg.tiered.s3.secret.key=s3cr3t".to_owned(),
            "remote.log.manager.task.interval.ms=50".to_owned(),
            "log.retention.check.interval.ms=50".to_owned(),
        ]
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn set(&self, mood: Mood) {
        self.state().mood = mood;
    }

    /// Names of the objects that end so.
    pub(crate) fn names(&self, end: &str) -> Vec<String> {
        let state = self.state();
        let names = state.objects.keys().filter(|name| name.ends_with(end));
        names.cloned().collect()
    }

    /// Names of all objects.
    pub(crate) fn all(&self) -> Vec<String> {
        self.names("")
    }

    /// Changes the objects without the broker's knowledge.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>)) {
        change(&mut self.state().objects);
    }

    /// How often objects were asked for.
    pub(crate) fn reads(&self) -> usize {
        self.state().reads
    }

    /// How often it was asked for anything.
    pub(crate) fn requests(&self) -> usize {
        self.state().requests
    }

    /// Whether a partition's folder has one list and the objects that it names, and nothing else.
    pub(crate) fn is_tidy(&self) -> bool {
        const HEAD_BYTES: usize = 8;
        const ENTRY_BYTES: usize = 52;
        let state = self.state();
        let is_list = |name: &str| name.contains("/list.");
        let mut lists = state.objects.iter().filter(|(name, _)| is_list(name));
        let (Some((_, list)), None) = (lists.next(), lists.next()) else {
            return false;
        };
        let firsts = list[HEAD_BYTES..].chunks(ENTRY_BYTES);
        let firsts = firsts.map(|entry| i64::from_be_bytes(entry[..8].try_into().unwrap()));
        let named: Vec<String> = firsts.map(|first| format!("/{first:020}.")).collect();
        let mut others = state.objects.keys().filter(|name| !is_list(name));
        state.objects.len() == named.len() + 1
            && others.all(|name| named.iter().any(|first| name.contains(first)))
    }

    fn serve(&self, stream: TcpStream) {
        let mut out = stream.try_clone().unwrap();
        let mut stream = BufReader::new(stream);
        while let Some(request) = receive(&mut stream) {
            self.state().requests += 1;
            while self.state().mood == Mood::Silent {
                thread::sleep(Duration::from_millis(5));
            }
            let mood = self.state().mood;
            match mood {
                Mood::Slow(time) => thread::sleep(time),
                Mood::HangsUp => return,
                Mood::Well
                | Mood::DeniesDelete
                | Mood::Full
                | Mood::Refuses
                | Mood::Silent
                | Mood::Nonsense => {}
            }
            let (status, body) = self.answer(&request, mood);
            let head = format!(
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            if out.write_all(head.as_bytes()).is_err() || out.write_all(&body).is_err() {
                return;
            }
        }
    }

    fn answer(&self, request: &Request, mood: Mood) -> (&'static str, Vec<u8>) {
        if mood == Mood::Nonsense {
            return ("200 OK", b"<html>Who are you?</html>".to_vec());
        }
        let refusal = |code: &str| format!("<Error><Code>{code}</Code></Error>").into_bytes();
        let shown = request.headers.get("authorization");
        if !shown.is_some_and(|shown| shown.contains("Credential=someone/")) {
            return ("403 Forbidden", refusal("AccessDenied"));
        }
        let is_full = mood == Mood::Full && request.method == "PUT";
        if is_full || mood == Mood::Refuses {
            return ("503 Service Unavailable", refusal("SlowDown"));
        }
        let Some(name) = request.path.strip_prefix("/older/") else {
            return ("404 Not Found", refusal("NoSuchBucket"));
        };
        let mut state = self.state();
        match &*request.method {
            "PUT" => {
                let sum = hex(digest(&SHA256, &request.body).as_ref());
                if request.headers["x-amz-content-sha256"] != sum {
                    return ("400 Bad Request", refusal("XAmzContentSHA256Mismatch"));
                }
                state.objects.insert(name.to_owned(), request.body.clone());
                ("200 OK", Vec::new())
            }
            "DELETE" if mood == Mood::DeniesDelete => ("403 Forbidden", refusal("AccessDenied")),
            "DELETE" => {
                state.objects.remove(name);
                ("204 No Content", Vec::new())
            }
            "GET" if name.is_empty() => ("200 OK", listed(&state, &request.query)),
            "GET" => {
                state.reads += 1;
                let Some(object) = state.objects.get(name) else {
                    return ("404 Not Found", refusal("NoSuchKey"));
                };
                let range = request.headers["range"].strip_prefix("bytes=").unwrap();
                let (from, last) = range.split_once('-').unwrap();
                let (from, last): (usize, usize) = (from.parse().unwrap(), last.parse().unwrap());
                let part = &object[from..object.len().min(last + 1)];
                ("206 Partial Content", part.to_vec())
            }
            other => panic!("{other} is not what a bucket is asked"),
        }
    }
}

/// Two names at a time, so that lists have several parts.
fn listed(state: &State, query: &str) -> Vec<u8> {
    let parameter = |name: &str| {
        let all = query.split('&').filter_map(|one| one.split_once('='));
        let mut found = all.filter(|(key, _)| *key == name);
        found.next().map(|(_, value)| value.replace("%2F", "/"))
    };
    let begin = parameter("prefix").unwrap();
    let after = parameter("continuation-token").unwrap_or_default();
    let names = state.objects.keys();
    let mut names = names.filter(|name| name.starts_with(&begin) && **name > after);
    let page: Vec<&String> = names.by_ref().take(2).collect();
    let mut text = "<ListBucketResult>".to_owned();
    for name in &page {
        text.push_str(&format!("<Contents><Key>{name}</Key></Contents>"));
    }
    if names.next().is_some() {
        let last = page.last().unwrap();
        text.push_str(&format!(
            "<NextContinuationToken>{last}</NextContinuationToken>"
        ));
    }
    text.push_str("</ListBucketResult>");
    text.into_bytes()
}
