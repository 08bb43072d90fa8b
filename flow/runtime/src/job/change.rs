//! The flags that say how a job is changed, and the progress of such a change.

use clap::{Args, ValueEnum};
use flow_model::{Zone, time};
use flow_state::clock;
use serde::{Deserialize, Serialize};
use thalweg_text::duration;

/// What the user allows or asks for with one `run` or `deploy`. A job applies it once.
#[derive(Args, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[command(next_help_heading = "Changing a job")]
#[serde(default)]
pub struct ChangeFlags {
    /// Identifies the command; zero if it need not be remembered.
    #[arg(skip)]
    pub id: u64,
    /// Let the script drop state, replace a source, or replace all sinks.
    #[arg(long)]
    pub allow_drop: bool,
    /// Apply the script to new rows only. Changed state starts empty, and sinks are not corrected.
    #[arg(long, conflicts_with_all = ["rebuild", "rewind"])]
    pub no_replay: bool,
    /// Compute all state and all updating sinks again, even if the script is unchanged.
    #[arg(long, conflicts_with = "reset")]
    pub rebuild: bool,
    /// What to do with the rows of an updating sink that the script does not produce.
    #[arg(long, value_name = "ACTION")]
    pub other_rows: Option<OtherRows>,
    /// Take the state, the offsets and the rows of updating sinks from a savepoint.
    #[arg(long, value_name = "[JOB/]NAME", conflicts_with_all = ["reset", "rebuild", "rewind", "set_watermark", "take_over"])]
    pub from_savepoint: Option<String>,
    /// Go back to the first records at this time, such as 2026-11-22T10:30:00Z, or 1h for an hour
    /// ago. Append-only sinks get the later results again.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with_all = ["reset", "set_watermark"])]
    pub rewind: Option<i64>,
    /// Set each watermark that is later than this time back to it.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "reset")]
    pub set_watermark: Option<i64>,
}

/// What to do with rows that another writer may have put into a sink.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OtherRows {
    /// Delete no row, not even an outdated one of this job.
    Keep,
    /// Delete them, including those of other writers.
    Delete,
}

impl ChangeFlags {
    /// Gives the flags an id, which JavaScript can hold too.
    pub fn identified(self) -> Self {
        Self {
            id: fastrand::u64(1..1 << 53),
            ..self
        }
    }

    /// Returns only the flags that say how to treat an edit.
    pub fn for_edits(&self) -> Self {
        Self {
            allow_drop: self.allow_drop,
            no_replay: self.no_replay,
            other_rows: self.other_rows,
            ..Self::default()
        }
    }

    /// Whether the flags change a job whose script is the same.
    pub fn acts_without_edit(&self) -> bool {
        self.rebuild
            || self.from_savepoint.is_some()
            || self.rewind.is_some()
            || self.set_watermark.is_some()
    }
}

/// Returns milliseconds since 1970. A time without a zone is in UTC.
fn parse_time(text: &str) -> Result<i64, &'static str> {
    const EXPECTED: &str =
        "use 2026-11-22T10:30:00Z, milliseconds since 1970, or 90m for 90 minutes ago";
    /// A smaller number is more likely seconds or a year.
    const MILLIS_MIN: i64 = 100_000_000_000;
    if let Ok(millis) = text.parse() {
        return Some(millis)
            .filter(|it| *it == 0 || *it >= MILLIS_MIN)
            .ok_or(EXPECTED);
    } else if let Some(ago) = duration::parse_ms(&text.to_ascii_lowercase()) {
        return Ok(clock::now_ms().saturating_sub(ago));
    }
    let (local, zone) = match text.rfind(['+', '-']).filter(|at| *at > "2026-11-22".len()) {
        Some(at) => (
            &text[..at],
            Zone::parse(&format!("GMT{}", &text[at..])).ok_or(EXPECTED)?,
        ),
        None => (text.trim_end_matches('Z'), Zone::UTC),
    };
    let omitted = "2026-11-22 00:00:00"
        .get(local.len().max(10)..)
        .unwrap_or_default();
    let local = time::parse_timestamp((local.replace('T', " ") + omitted).as_bytes(), b' ');
    Ok(zone.to_instant(local.ok_or(EXPECTED)?).millis)
}

/// How far a job is with a change that it prepares beside its previous version.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UpgradeStatus {
    /// The records that the replay has read.
    pub replayed: u64,
    /// The records that it has yet to read, as far as that is known.
    pub remaining: u64,
    /// Why the change has failed. The previous version then goes on.
    pub error: Option<String>,
}

impl std::fmt::Display for UpgradeStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.error {
            Some(error) => write!(f, "failed, and the previous version goes on: {error}"),
            None => write!(
                f,
                "{} records replayed, {} left",
                self.replayed, self.remaining
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_absolute_or_before_now() {
        for text in [
            "2024-01-02",
            "2024-01-02T00:00",
            "2024-01-02 00:00:00.000Z",
            "2024-01-01T19:00:00-05:00",
            "1704153600000",
        ] {
            assert_eq!(parse_time(text), Ok(1_704_153_600_000), "{text}");
        }
        assert!(parse_time("1h").unwrap() <= clock::now_ms() - 3_600_000);
        for text in ["", "2024", "1704153600", "yesterday", "2024-13-01"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
