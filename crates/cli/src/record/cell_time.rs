//! Reads the dates and times in CSV cells, as databases and spreadsheets export them.

use std::sync::LazyLock;

use regex_lite::Regex;
use time::{Date, Duration, Month, PrimitiveDateTime, Time};

static PATTERN: LazyLock<Regex> = LazyLock::new(|| {
    let date = r"(?:(\d{4})-(\d\d)-(\d\d)[T ]?)?";
    let time = r"(?:(\d\d?):(\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)? ?(Z|UTC|([+-])(\d\d):?(\d\d)?)?)?";
    Regex::new(&format!("^{date}{time}$")).expect("the pattern is valid")
});

/// A date, a time of day, or both.
pub(super) struct Moment {
    pub(super) date: Option<Date>,
    pub(super) time: Option<Time>,
    /// Whether the cell has a zone. The date and the time are then those of UTC.
    pub(super) is_instant: bool,
}

impl Moment {
    /// Reads forms such as `2026-01-31`, `9:05` and `2026-01-31 09:05:00.25+01`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let parts = PATTERN.captures(text).filter(|_| !text.is_empty())?;
        let part = |at| parts.get(at).map_or("", |it| it.as_str());
        let small = |at| part(at).parse::<u8>().unwrap_or(0);
        let (mut date, mut time) = (None, None);
        if let Ok(year) = part(1).parse() {
            let month = Month::try_from(small(2)).ok()?;
            date = Some(Date::from_calendar_date(year, month, small(3)).ok()?);
        }
        if !part(4).is_empty() {
            let nanos = format!("{:0<9}", part(7)).parse().ok()?;
            time = Some(Time::from_hms_nano(small(4), small(5), small(6), nanos).ok()?);
        }
        let is_instant = !part(8).is_empty();
        if is_instant {
            let ahead = Duration::hours(small(10).into()) + Duration::minutes(small(11).into());
            let ahead = if part(9) == "-" { -ahead } else { ahead };
            let utc = PrimitiveDateTime::new(date?, time?).checked_sub(ahead)?;
            (date, time) = (Some(utc.date()), Some(utc.time()));
        }
        Some(Self {
            date,
            time,
            is_instant,
        })
    }

    /// The digits of the fraction of a second, without trailing zeros.
    pub(super) fn fraction(&self) -> String {
        let nanos = format!("{:09}", self.time.map_or(0, Time::nanosecond));
        nanos.trim_end_matches('0').to_owned()
    }

    /// Writes it as a JSON string, in ISO 8601 with this text between the date and the time.
    pub(super) fn json(&self, separator: &str) -> String {
        let date = self.date.map(|date| {
            let (year, month, day) = date.to_calendar_date();
            format!("{year:04}-{:02}-{day:02}", u8::from(month))
        });
        let time = self.time.map(|time| {
            let ((hour, minute, second), fraction) = (time.as_hms(), self.fraction());
            let point = if fraction.is_empty() { "" } else { "." };
            format!("{hour:02}:{minute:02}:{second:02}{point}{fraction}")
        });
        let parts: Vec<String> = date.into_iter().chain(time).collect();
        let zone = if self.is_instant { "Z" } else { "" };
        format!("\"{}{zone}\"", parts.join(separator))
    }
}
