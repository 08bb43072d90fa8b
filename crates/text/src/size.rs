//! Parses numbers of bytes, such as `1024`, `64 kb` or `1.5GiB`.

/// What the prefixes mean. Each option follows the system that it comes from, and `KiB` has 1,024
/// bytes in all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Units {
    /// The broker's: `1KB` has 1,000 bytes, and `1k` has 1,024, as in Java's options.
    Broker,
    /// Flink's, and those of the worker's memory: both have 1,024.
    Flink,
    /// Those of Fluvio's connector files: both have 1,000.
    Fluvio,
}

/// Parses a size in any case. A bare number counts bytes, and a fraction of a byte is dropped.
#[must_use]
pub fn parse(text: &str, units: Units) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number = &text[..text.len() - unit.len()];
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let unit_bytes = bytes_in(unit.trim_start(), units)?;
    // In `1.000MB` the point may separate thousands, and `1.5` has lost its unit. Only Fluvio's
    // files define what both mean.
    let is_doubtful = fraction.len() == 3 || (unit_bytes == 1 && number.contains('.'));
    if is_doubtful && units != Units::Fluvio {
        return None;
    }
    let scaled: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let bytes = scaled.checked_mul(unit_bytes)? / scale;
    bytes.try_into().ok()
}

fn bytes_in(unit: &str, units: Units) -> Option<u128> {
    if matches!(unit, "" | "b" | "byte" | "bytes") {
        return Some(1);
    }
    let mut prefixes = ['k', 'm', 'g', 't'].into_iter().zip(1..);
    let (rest, power) = prefixes.find_map(|(it, power)| Some((unit.strip_prefix(it)?, power)))?;
    let base: u128 = match (rest, units) {
        ("i" | "ib", _) | ("", Units::Broker) | ("" | "b", Units::Flink) => 1024,
        ("" | "b", _) => 1000,
        _ => return None,
    };
    Some(base.pow(power))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Units; 3] = [Units::Broker, Units::Flink, Units::Fluvio];

    #[test]
    fn prefixes_mean_what_the_option_says() {
        for (text, sizes) in [
            ("5", [5; 3]),
            ("5 bytes", [5; 3]),
            ("1MB", [1_000_000, 1 << 20, 1_000_000]),
            ("2k", [2048, 2048, 2000]),
            (" 1.5 MiB ", [1_572_864; 3]),
            ("9223372036854775807", [u64::MAX / 2; 3]),
        ] {
            assert_eq!(ALL.map(|it| parse(text, it)), sizes.map(Some), "{text}");
        }
        assert_eq!(ALL.map(|it| parse("1.000kb", it)), [None, None, Some(1000)]);
        for text in ["1.5", "1.5b", "1."] {
            assert_eq!(
                ALL.map(|it| parse(text, it)),
                [None, None, Some(1)],
                "{text}"
            );
        }
    }

    #[test]
    fn other_text_is_no_size() {
        for text in ["", "MB", "-1", "1,5MB", "1.2.3k", "1 mbit", "99999999TiB"] {
            assert_eq!(ALL.map(|it| parse(text, it)), [None; 3], "{text}");
        }
    }
}
