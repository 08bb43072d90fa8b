//! Parses durations. Flink's options have a notation of their own, which `flow-model` parses.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

/// Parses a duration as Fluvio's files write it, where `1M` is a month. It has at most `i64::MAX`
/// milliseconds.
#[must_use]
pub fn parse_fluvio(text: &str) -> Option<Duration> {
    let duration = humantime::parse_duration(text.trim()).ok();
    duration.filter(|it| i64::try_from(it.as_millis()).is_ok())
}

/// Parses a duration with units, such as `500ms`, `7 days` or `1h30m`. It refuses `30M`, which may
/// mean minutes or months, and `1.000d`, whose point may separate thousands.
#[must_use]
pub fn parse(text: &str) -> Option<Duration> {
    let places = |fraction: &str| fraction.bytes().take_while(u8::is_ascii_digit).count();
    if text.contains('M') || text.split('.').skip(1).any(|it| places(it) == 3) {
        return None;
    }
    // The library knows only the short names of this unit.
    parse_fluvio(
        &text
            .replace("milliseconds", "ms")
            .replace("millisecond", "ms"),
    )
}

/// As [`parse`], for an option in which a bare number counts the `unit`, such as `s`.
#[must_use]
pub fn parse_with_unit(text: &str, unit: &str) -> Option<Duration> {
    match text.trim().parse::<u64>() {
        Ok(count) => parse(&format!("{count}{unit}")),
        Err(_) => parse(text),
    }
}

/// As [`parse`], in whole milliseconds. It refuses `500us`, which would become 0.
#[must_use]
pub fn parse_ms(text: &str) -> Option<i64> {
    let whole = parse(text).filter(|it| it.subsec_nanos().is_multiple_of(1_000_000))?;
    whole.as_millis().try_into().ok()
}

/// Parses `PnDTnHnMn.nS` of ISO 8601, as Kafka does: in any case, not negative, and without weeks,
/// months or years.
#[must_use]
pub fn parse_iso(text: &str) -> Option<Duration> {
    let span = SpanParser::new().parse_span(text.trim()).ok();
    let span = span.filter(|span| span.get_weeks() == 0)?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        for (text, ms) in [
            ("500ms", 500),
            ("500 milliseconds", 500),
            (" 5 s", 5_000),
            ("1.5s", 1_500),
            ("90 minutes", 5_400_000),
            ("1h30m", 5_400_000),
            ("1d", 86_400_000),
            ("1w1d2h3m4s5ms", 698_584_005),
        ] {
            assert_eq!(parse_ms(text), Some(ms), "{text}");
        }
        for wrong in ["", "s", "7", "-1s", "1x", "500us", "99999999999999999s"] {
            assert_eq!(parse_ms(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_the_files_of_fluvio_define_ambiguous_durations() {
        for (text, seconds) in [("1M", 2_630_016), ("1.000d", 86_400)] {
            assert_eq!(parse(text), None, "{text}");
            assert_eq!(parse_fluvio(text), Some(Duration::from_secs(seconds)));
        }
    }

    #[test]
    fn a_bare_number_has_the_unit_of_its_option() {
        assert_eq!(parse_with_unit("7", "s"), Some(Duration::from_secs(7)));
        assert_eq!(parse_with_unit("7", "ms"), Some(Duration::from_millis(7)));
        assert_eq!(parse_with_unit("2m", "ms"), Some(Duration::from_mins(2)));
    }

    #[test]
    fn iso_durations_are_those_of_kafka() {
        for (text, ms) in [
            ("P7D", 604_800_000),
            ("PT1H30M", 5_400_000),
            ("p1dt1s", 86_401_000),
            ("P1DT2H3M4.5S", 93_784_500),
        ] {
            assert_eq!(parse_iso(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for wrong in ["", "P", "7D", "1h", "PT5", "P1H", "P1W", "P1M", "-PT1S"] {
            assert_eq!(parse_iso(wrong), None, "{wrong}");
        }
    }
}
