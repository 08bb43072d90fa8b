//! Guesses the intent behind an invalid value, for the advice at the end of an error message.

use thalweg_text::duration;
use thalweg_text::size::{self, Units};

use crate::config::{ConfigKey, ConfigType};

use super::settings::Origin;

/// Suggests a fix for a value that failed validation.
pub(super) fn remedy(key: &ConfigKey, value: &str, origin: &Origin) -> String {
    let name = key.name;
    let value = value.trim();
    if let Some((intended, _)) = split_comment(value, origin) {
        let intended = match key.parse(intended) {
            Ok(_) => intended.to_owned(),
            Err(_) => {
                guess_value(key, intended).map_or_else(|| intended.to_owned(), |(number, _)| number)
            }
        };
        let name = written_name(name, origin);
        return format!("{}: write {name}={intended}", comment_hint(origin));
    }
    match guess_value(key, value) {
        Some((intended, hint)) if key.parse(&intended).is_ok() => format!("write {intended}{hint}"),
        Some(_) | None => format!("correct the value or remove {name}"),
    }
}

/// Explains why a trailing comment is part of the value.
pub(super) fn comment_hint(origin: &Origin) -> &'static str {
    match origin {
        Origin::Environment(_) => "a variable's value has no comments",
        Origin::Default | Origin::File(..) | Origin::CommandLine(_) => {
            "in a properties file a comment needs a line of its own"
        }
    }
}

/// The setting's name as it is spelled at its origin.
pub(super) fn written_name<'n>(name: &'n str, origin: &'n Origin) -> &'n str {
    match origin {
        Origin::Environment(variable) => variable,
        Origin::Default | Origin::File(..) | Origin::CommandLine(_) => name,
    }
}

/// Splits a value from a file or variable at a `#` that was probably meant to start a comment.
pub(super) fn split_comment<'v>(value: &'v str, origin: &Origin) -> Option<(&'v str, &'v str)> {
    let (Origin::File(..) | Origin::Environment(_)) = origin else {
        return None;
    };
    let at = value
        .match_indices('#')
        .map(|(at, _)| at)
        .find(|&at| value[..at].ends_with([' ', '\t']))?;
    Some((value[..at].trim_end(), &value[at..]))
}

/// The text within quotation marks that enclose all of it.
pub(super) fn unquoted(value: &str) -> Option<&str> {
    let value = value.trim();
    let inner = ['"', '\'']
        .iter()
        .find_map(|&mark| value.strip_prefix(mark)?.strip_suffix(mark))?;
    (!inner.contains(['"', '\''])).then_some(inner)
}

/// The likely intended value in the key's format, and an explanatory suffix.
fn guess_value(key: &ConfigKey, value: &str) -> Option<(String, &'static str)> {
    if let Some(inner) = unquoted(value) {
        return Some((inner.trim().to_owned(), ", without quotation marks"));
    }
    match key.kind {
        ConfigType::Boolean => guess_boolean(value).map(|flag| (flag.to_owned(), "")),
        ConfigType::Int | ConfigType::Long | ConfigType::Short => {
            let (number, hint) = guess_number(key.name, value)?;
            Some((number.to_string(), hint))
        }
        ConfigType::Double
        | ConfigType::List
        | ConfigType::String
        | ConfigType::Class
        | ConfigType::Password => None,
    }
}

fn guess_boolean(value: &str) -> Option<&'static str> {
    match value.to_ascii_lowercase().as_str() {
        "yes" | "y" | "on" | "1" | "t" | "enable" | "enabled" => Some("true"),
        "no" | "n" | "off" | "0" | "f" | "disable" | "disabled" => Some("false"),
        _ => None,
    }
}

/// A number as people write it: `1,000`, `3.0`, `2MB`, `7d`.
fn guess_number(key: &str, value: &str) -> Option<(i64, &'static str)> {
    let end = value.find(|c: char| c.is_ascii_alphabetic());
    let (digits, unit) = value.split_at(end.unwrap_or(value.len()));
    let count = parse_digits(digits.trim())?;
    if unit.is_empty() {
        return Some((count, ""));
    }

    let quantity = format!("{count}{}", unit.to_ascii_lowercase());
    if key.split('.').any(|word| word == "bytes") {
        let bytes = size::parse(&quantity, Units::Broker)?;
        return Some((bytes.try_into().ok()?, ": it is in bytes"));
    }

    let (unit_ms, hint) = match key.rsplit('.').next()? {
        "ms" => (1, ": it is in milliseconds"),
        "seconds" => (1000, ": it is in seconds"),
        "minutes" => (60_000, ": it is in minutes"),
        "hours" => (3_600_000, ": it is in hours"),
        _ => return None,
    };
    let ms = duration::parse_ms(&quantity)?;
    (ms % unit_ms == 0).then_some((ms / unit_ms, hint))
}

/// Parses digits with thousands separators or an all-zero fraction. `1.000` is ambiguous and is
/// rejected.
fn parse_digits(digits: &str) -> Option<i64> {
    if let Some((whole, fraction)) = digits.split_once('.')
        && fraction.len() != 3
        && fraction.bytes().all(|digit| digit == b'0')
    {
        return parse_digits(whole);
    }
    let mut groups = digits.split([',', '_', '\'', ' ']);
    let first = groups.next()?;
    let mut all = first.to_owned();
    for group in groups {
        (group.len() == 3).then_some(())?;
        all.push_str(group);
    }
    all.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker_keys;

    #[test]
    fn remedy_suggests_the_intended_value() {
        let file = Origin::File("f".into(), 1);
        for (name, value, advice) in [
            ("log.retention.hours", "1,000", "write 1000"),
            ("num.partitions", "3.0", "write 3"),
            ("message.max.bytes", "2MB", "write 2000000: it is in bytes"),
            (
                "log.segment.bytes",
                "1 GiB",
                "write 1073741824: it is in bytes",
            ),
            ("log.retention.hours", "7d", "write 168: it is in hours"),
            (
                "log.retention.ms",
                "7 days",
                "write 604800000: it is in milliseconds",
            ),
            ("auto.create.topics.enable", "yes", "write true"),
            ("delete.topic.enable", "Off", "write false"),
            ("num.partitions", "'6'", "write 6, without quotation marks"),
            (
                "log.retention.hours",
                "48   # two days",
                "in a properties file a comment needs a line of its own: write log.retention.hours=48",
            ),
            (
                "log.retention.ms",
                "2h # two hours",
                "in a properties file a comment needs a line of its own: write log.retention.ms=7200000",
            ),
            // No suggestion: the first is ambiguous, the second is not a whole hour, the third is
            // out of range.
            (
                "num.partitions",
                "1.000",
                "correct the value or remove num.partitions",
            ),
            (
                "log.retention.hours",
                "90s",
                "correct the value or remove log.retention.hours",
            ),
            (
                "message.max.bytes",
                "9TB",
                "correct the value or remove message.max.bytes",
            ),
        ] {
            let key = broker_keys().get(name).unwrap();
            assert!(key.parse(value).is_err(), "{name}={value} is fine");
            assert_eq!(remedy(key, value, &file), advice, "{name}={value}");
        }

        let hours = broker_keys().get("log.retention.hours").unwrap();
        let variable = Origin::Environment("KAFKA_LOG_RETENTION_HOURS".to_owned());
        assert_eq!(
            remedy(hours, "48 # two days", &variable),
            "a variable's value has no comments: write KAFKA_LOG_RETENTION_HOURS=48"
        );
    }
}
