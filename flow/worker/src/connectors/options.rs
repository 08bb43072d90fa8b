//! Table options as numbers, durations and sizes.

use std::str::FromStr;
use std::time::Duration;

use flow_model::{Options, parse_duration_ms};

pub(super) trait TypedOptions {
    /// The parsed value; an error names the option.
    fn parsed<T>(
        &self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, String>;

    /// Allows options that tune Flink's runtime and do not change results.
    fn accept(&self, keys: &[&str]);

    fn number<T: FromStr>(&self, key: &str) -> Result<Option<T>, String> {
        self.parsed(key, |text| {
            text.trim()
                .parse()
                .map_err(|_| format!("'{text}' is not a number in the allowed range"))
        })
    }

    fn required_number<T: FromStr>(&self, key: &str) -> Result<T, String> {
        self.number(key)?
            .ok_or_else(|| format!("option '{key}' is required"))
    }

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
