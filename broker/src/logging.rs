//! Logging to standard error, with levels that can change at run time (KIP-412).

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::{Mutex, OnceLock, PoisonError};

use thalweg_cli::escape_controls;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{FmtSpan, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

/// The logger that covers everything, including libraries.
pub(crate) const ROOT: &str = "root";

/// The other loggers. Each covers the events whose target starts with its name.
const LOGGERS: &[&str] = &[
    "thalweg",
    "thalweg::broker",
    "thalweg::cluster",
    "thalweg::coordinators",
    "thalweg::edge",
    "thalweg::fluvio",
    "thalweg::http",
    "thalweg::kafka",
    "thalweg::links",
    "thalweg::net",
    "thalweg::partition",
    "thalweg::peers",
    "thalweg::records",
    "thalweg::security",
    "thalweg::shares",
    "thalweg::storage",
    "thalweg::telemetry",
    "thalweg::tiered",
    "thalweg::transform",
];

/// Kafka's names of the levels. Nothing is logged as fatal.
pub(crate) const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// The subscriber belongs to the process, and so does its filter.
static FILTER: OnceLock<Filter> = OnceLock::new();

struct Filter {
    directives: Mutex<Directives>,
    handle: reload::Handle<EnvFilter, Registry>,
}

/// The parts of a filter.
#[derive(Default)]
struct Directives {
    /// By target. The root's is empty.
    levels: BTreeMap<String, LevelFilter>,
    /// Those of `THALWEG_LOG` that select spans or fields. They never change.
    others: Vec<String>,
}

impl Directives {
    fn of(filter: &EnvFilter) -> Self {
        let mut directives = Self::default();
        for text in filter.to_string().split_terminator(',') {
            let (target, level) = text.rsplit_once('=').unwrap_or(("", text));
            match level.parse() {
                Ok(level) if !target.contains(['[', ']']) => {
                    directives.levels.insert(target.to_owned(), level);
                }
                Ok(_) | Err(_) => directives.others.push(text.to_owned()),
            }
        }
        directives
    }

    fn to_filter(&self) -> EnvFilter {
        let levels = self
            .levels
            .iter()
            .map(|(target, level)| match target.as_str() {
                "" => level.to_string(),
                target => format!("{target}={level}"),
            });
        EnvFilter::new(Vec::from_iter(levels.chain(self.others.clone())).join(","))
    }

    /// The name of the level of the longest prefix of `target`.
    fn level_name(&self, target: &str) -> &'static str {
        let nearest = self
            .levels
            .iter()
            .rfind(|(prefix, _)| target.starts_with(*prefix));
        let level = nearest.map_or(LevelFilter::OFF, |(_, level)| *level);
        let named = LEVELS.iter().find(|(_, known)| *known == level);
        named.expect("every level has a name").0
    }
}

/// Standard error, one line for each event. Events quote names that clients choose, which must not
/// forge a line or control the operator's terminal.
#[derive(Debug)]
struct LogWriter;

impl Write for LogWriter {
    /// The subscriber writes each event with one call.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = format!("{}\n", escape_controls(text.trim_end_matches('\n')));
        io::stderr().write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Writes each event to standard error as a JSON object.
struct JsonLines;

impl<S: Subscriber> Layer<S> for JsonLines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (mut line, mut time) = (serde_json::json!({}), String::new());
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            line[field.name()] = format!("{value:?}").into();
        });
        let _infallible = SystemTime.format_time(&mut Writer::new(&mut time));
        line["time"] = time.into();
        line["level"] = event.metadata().level().as_str().into();
        line["target"] = event.metadata().target().into();
        let _closed = io::stderr().write_all(format!("{line}\n").as_bytes());
    }
}

/// Installs the subscriber, with the filter in `THALWEG_LOG`.
pub(crate) fn start() {
    FILTER.get_or_init(|| {
        let filter =
            EnvFilter::try_from_env("THALWEG_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
        let directives = Mutex::new(Directives::of(&filter));
        let (filter, handle) = reload::Layer::new(filter);
        let is_json =
            std::env::var("THALWEG_LOG_FORMAT").is_ok_and(|it| it.eq_ignore_ascii_case("json"));
        let text = fmt::layer()
            .with_span_events(FmtSpan::CLOSE)
            .with_writer(|| LogWriter);
        let outputs = Registry::default()
            .with(filter)
            .with((!is_json).then_some(text));
        outputs.with(is_json.then_some(JsonLines)).init();
        Filter { directives, handle }
    });
}

/// Every logger with the name of its effective level. The targets of `THALWEG_LOG` are loggers too.
/// Names have dots in place of `::`, because `kafka-configs` refuses colons.
pub(crate) fn levels() -> BTreeMap<String, &'static str> {
    let filter = FILTER.get().expect("logging starts first");
    let directives = filter
        .directives
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let targets = directives
        .levels
        .keys()
        .map(String::as_str)
        .chain(LOGGERS.iter().copied());
    let named = targets.chain([""]).map(|target| {
        let name = if target.is_empty() { ROOT } else { target };
        (name.replace("::", "."), directives.level_name(target))
    });
    named.collect()
}

/// Sets the levels of loggers. One without a level follows its parent again.
pub(crate) fn set_levels(changes: &BTreeMap<&str, Option<LevelFilter>>) {
    let filter = FILTER.get().expect("logging starts first");
    let mut directives = filter
        .directives
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    for (&logger, &level) in changes {
        tracing::info!(
            logger,
            level = level.map(tracing::field::display),
            "log level changed"
        );
        let target = if logger == ROOT {
            String::new()
        } else {
            logger.replace('.', "::")
        };
        match level {
            Some(level) => directives.levels.insert(target, level),
            None => directives.levels.remove(&target),
        };
    }
    filter
        .handle
        .reload(directives.to_filter())
        .expect("the subscriber is never dropped");
}
