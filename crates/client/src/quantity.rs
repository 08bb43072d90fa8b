//! Config values with units, as the command line and the HTTP API take them: `7d` for milliseconds,
//! `10GiB` for bytes.

use thalweg_text::duration;
use thalweg_text::size::{self, Units};

/// Converts a value to the unit that the config's name ends in. Returns `None` for a bare number,
/// and for a value that cannot be converted.
#[must_use]
pub fn in_unit_of(name: &str, value: &str) -> Option<String> {
    if value.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let unit = name.rsplit('.').next()?;
    if value == "unlimited" && ["ms", "bytes"].contains(&unit) {
        // Only retention has a value for it.
        let base = name.trim_start_matches("log.").trim_start_matches("local.");
        let is_retention = ["retention.ms", "retention.bytes"].contains(&base);
        return Some(if is_retention { -1 } else { i64::MAX }.to_string());
    }
    let per_unit = match unit {
        "ms" => 1,
        "seconds" => 1000,
        "minutes" => 60 * 1000,
        "hours" => 60 * 60 * 1000,
        "bytes" => return size(value).map(|bytes| bytes.to_string()),
        _ => return None,
    };
    let millis = duration::parse_ms(value)?;
    (millis % per_unit == 0).then(|| (millis / per_unit).to_string())
}

/// Parses a size into bytes.
#[must_use]
pub fn size(text: &str) -> Option<u64> {
    size::parse(text, Units::Broker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_converted_to_the_unit_of_the_config() {
        let convert = |name, value| in_unit_of(name, value);
        assert_eq!(convert("retention.ms", "7d").unwrap(), "604800000");
        assert_eq!(convert("retention.ms", "unlimited").unwrap(), "-1");
        assert_eq!(
            convert("flush.ms", "unlimited").unwrap(),
            i64::MAX.to_string()
        );
        assert_eq!(convert("log.retention.hours", "7d").unwrap(), "168");
        assert_eq!(convert("retention.bytes", "10 GiB").unwrap(), "10737418240");
        assert_eq!(convert("segment.bytes", "100MB").unwrap(), "100000000");
        assert_eq!(convert("segment.bytes", "512m").unwrap(), "536870912");
        assert_eq!(convert("segment.bytes", "1.5MiB").unwrap(), "1572864");
    }

    #[test]
    fn other_values_are_left_to_the_broker() {
        for (name, value) in [
            ("retention.ms", "604800000"),
            ("retention.ms", "-1"),
            ("retention.ms", "soon"),
            ("log.retention.hours", "90m"),
            ("cleanup.policy", "delete"),
            ("retention.bytes", "many"),
            ("retention.bytes", "1.000MB"),
            ("retention.bytes", "1.5"),
            ("retention.ms", "30M"),
            ("retention.ms", "1.000d"),
        ] {
            assert_eq!(in_unit_of(name, value), None, "{name}={value}");
        }
    }
}
