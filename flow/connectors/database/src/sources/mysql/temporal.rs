//! MySQL's dates and times. They have values that no calendar has, such as `2026-00-00`.

use flow_model::{Timestamp, time};

use super::binary::big_endian;

const MICROS: i64 = 1_000_000;

/// The server's own form, which sorts like the values. From the top, its bits are 13 times the year
/// plus the month, the day, the hour, the minute, the second and the microseconds. In a TIME, the
/// hours go on into the bits of the date, and the whole is negated for a negative one.
#[derive(Clone, Copy)]
pub(super) struct Packed(pub(super) i64);

/// The microseconds in one unit of a fraction with this many bytes.
fn fraction_unit(bytes: usize) -> Option<i64> {
    [0, 10_000, 100, 1].get(bytes).copied()
}

impl Packed {
    pub(super) fn new(
        [year, month, day]: [i64; 3],
        [hour, minute, second]: [i64; 3],
        micros: i64,
    ) -> Self {
        let date = (year * 13 + month) << 5 | day;
        Self((date << 17 | hour << 12 | minute << 6 | second) << 24 | micros)
    }

    /// Reads a TIME or DATETIME of the log, which has `whole_bytes` before its fraction.
    pub(super) fn from_log(bytes: &[u8], whole_bytes: usize) -> Option<Self> {
        let fraction_bytes = bytes.len().checked_sub(whole_bytes)?;
        let unit = fraction_unit(fraction_bytes)?;
        let value = big_endian(bytes)
            .wrapping_sub(1 << (8 * bytes.len() - 1))
            .cast_signed();

        let (size, bits) = (value.checked_abs()?, 8 * fraction_bytes);
        let micros = (size & ((1 << bits) - 1)) * unit;
        ((size >> bits) << 24 | micros)
            .checked_mul(value.signum())
            .map(Self)
    }

    fn date(self) -> [i64; 3] {
        let months = self.0 >> 46;
        [months / 13, months % 13, self.0 >> 41 & 31]
    }

    fn time_of_day(self) -> Self {
        Self(self.0 & ((1 << 41) - 1))
    }

    /// The length of a TIME.
    pub(super) fn micros(self) -> i64 {
        let size = self.0.saturating_abs();
        let seconds = (size >> 36) * 3600 + (size >> 30 & 63) * 60 + (size >> 24 & 63);
        (seconds * MICROS + (size & 0xff_ffff)) * self.0.signum()
    }

    /// The microseconds since 1970, if the calendar has such a day.
    pub(super) fn epoch_micros(self) -> Option<i64> {
        let [year, month, day] = self.date();
        let days = time::days_of(year as i32, month as u32, day as u32)?;
        Some(days * 86_400 * MICROS + self.time_of_day().micros())
    }

    pub(super) fn date_text(self) -> String {
        let [year, month, day] = self.date();
        format!("{year:04}-{month:02}-{day:02}")
    }

    pub(super) fn text(self) -> String {
        format!(
            "{} {}",
            self.date_text(),
            time_text(self.time_of_day().micros())
        )
    }
}

/// Reads a TIMESTAMP of the log, as microseconds since 1970.
pub(super) fn instant_from_log(bytes: &[u8]) -> Option<i64> {
    let (seconds, fraction) = bytes.split_at_checked(4)?;
    let micros = fraction_unit(fraction.len())? * big_endian(fraction) as i64;
    Some(big_endian(seconds) as i64 * MICROS + micros)
}

pub(super) fn timestamp(micros: i64) -> Timestamp {
    Timestamp {
        millis: micros.div_euclid(1000),
        nanos: micros.rem_euclid(1000) as u32 * 1000,
    }
}

pub(super) fn time_text(micros: i64) -> String {
    let sign = if micros < 0 { "-" } else { "" };
    let (seconds, fraction) = (micros.abs() / MICROS, micros.abs() % MICROS);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{sign}{hour:02}:{minute:02}:{second:02}.{fraction:06}")
}
