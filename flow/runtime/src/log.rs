//! Writes the worker's `tracing` events to standard error.

use std::fmt::{self, Write as _};
use std::io::{IsTerminal, Write};

use flow_state::log::{RELAYED, WARNING};
use flow_state::{Result, clock};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

const LEVEL_VARIABLE: &str = "THALWEG_FLOW_LOG";

/// Installs the subscriber, unless the process already has one.
pub fn start() -> Result<()> {
    let level = match std::env::var(LEVEL_VARIABLE) {
        Ok(text) if !text.is_empty() => text
            .parse()
            .map_err(|_| format!("{LEVEL_VARIABLE} is '{text}'; use info, warn, error or off"))?,
        _ => LevelFilter::INFO,
    };

    // The events of libraries stay off, because they can quote URLs with credentials.
    let filter = Targets::new().with_target("flow_", level);
    let is_json =
        std::env::var("THALWEG_LOG_FORMAT").is_ok_and(|it| it.eq_ignore_ascii_case("json"));
    let subscriber = tracing_subscriber::registry()
        .with(Lines { is_json })
        .with(filter);
    let _ = tracing::subscriber::set_global_default(subscriber);
    Ok(())
}

/// Writes a line for each event. On a terminal it replaces the progress line, which is then drawn
/// again below.
struct Lines {
    is_json: bool,
}

impl<S: Subscriber> Layer<S> for Lines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut stderr = std::io::stderr().lock();
        let mut line = if stderr.is_terminal() {
            "\r\x1b[2K".to_owned()
        } else {
            clock::format_ms(clock::now_ms()) + " "
        };

        let (metadata, start) = (event.metadata(), line.len());
        if *metadata.level() == Level::WARN && metadata.target() != RELAYED {
            line += WARNING;
        }
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(line, "{value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        line = flow_state::quoting::plain(&line);
        if self.is_json {
            let (time, level) = (clock::format_ms(clock::now_ms()), metadata.level().as_str());
            line = serde_json::json!({"time": time, "level": level, "message": &line[start..]})
                .to_string();
        }
        line.push('\n');

        // A job keeps running when its log is closed.
        let _ = stderr.write_all(line.as_bytes());
    }
}
