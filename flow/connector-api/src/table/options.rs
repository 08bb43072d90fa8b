//! Table options as numbers, durations and sizes.

use std::str::FromStr;
use std::time::Duration;

use flow_model::{Options, Zone, parse_duration_ms};

/// Parses table options, and marks them as read.
pub trait TypedOptions {
    /// The parsed value; an error names the option.
    fn parsed<T>(
        &self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, String>;

    /// Allows options that tune Flink's runtime and do not change results.
    fn accept(&self, keys: &[&str]);

    /// Parses a number.
    fn number<T: FromStr>(&self, key: &str) -> Result<Option<T>, String> {
        self.parsed(key, |text| {
            text.trim()
                .parse()
                .map_err(|_| format!("'{text}' is not a number in the allowed range"))
        })
    }

    /// Parses a number that must be set.
    fn required_number<T: FromStr>(&self, key: &str) -> Result<T, String> {
        self.number(key)?
            .ok_or_else(|| format!("option '{key}' is required"))
    }

    /// Parses a duration such as `10 s`.
    fn duration(&self, key: &str) -> Result<Option<Duration>, String> {
        self.parsed(key, |text| {
            Ok(Duration::from_millis(parse_duration_ms(text)? as u64))
        })
    }
}

impl TypedOptions for Options {
    fn parsed<T>(
        &self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        self.get(key)
            .map(parse)
            .transpose()
            .map_err(|cause| format!("option '{key}': {cause}"))
    }

    fn accept(&self, keys: &[&str]) {
        for key in keys {
            self.get(key);
        }
    }
}

/// The option that carries the time zone of the machine on which the script was read.
pub const MACHINE_ZONE: &str = "thalweg.machine-time-zone";
/// The setting for Flink's checkpoint interval, which some tables get as an option.
pub const CHECKPOINT_INTERVAL: &str = "execution.checkpointing.interval";

/// The JVM's default time zone, which `table.local-time-zone` does not change.
pub fn machine_zone(options: &Options) -> Zone {
    options
        .get(MACHINE_ZONE)
        .and_then(Zone::parse)
        .unwrap_or(Zone::UTC)
}
