//! Time zones. A plan has instants in UTC, and a column gets the session's zone only where its
//! values are read.

use std::sync::Arc;

use chrono::{Datelike, NaiveDate, NaiveDateTime, Offset, TimeDelta, TimeZone};
use chrono_tz::Tz;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::config::ConfigOptions;

use super::datetime::{SECOND_MICROS, civil};
use super::datum::strict_cast;
use super::unsupported;
use crate::Result;

/// The table of transitions ends with this year.
const LAST_YEAR: i32 = 2099;

fn find(name: &str) -> Option<Tz> {
    let mut zones = chrono_tz::TZ_VARIANTS.into_iter();
    let exact = name.parse().ok();
    exact.or_else(|| zones.find(|it| it.name().eq_ignore_ascii_case(name)))
}

fn unknown(name: &str) -> crate::Error {
    unsupported(format!("the time zone '{name}', unlike 'Europe/Paris',"))
}

/// The zone of a session: a name, or whole hours west of Greenwich as in `GMT-01:00`.
pub(crate) fn session_zone(name: &str) -> Result<Tz> {
    let fixed = || {
        let offset = name.strip_prefix("GMT").or(name.strip_prefix("UTC"));
        let hours = match (offset, name.strip_suffix(":00")) {
            (Some(offset), _) => offset.strip_suffix(":00").unwrap_or(offset),
            (None, hours) => hours?,
        };
        match hours.parse::<i8>().ok()? {
            0 => Some(Tz::UTC),
            hours => find(&format!("Etc/GMT{hours:+}")),
        }
    };
    match find(name).or_else(fixed) {
        Some(Tz::Etc__UTC | Tz::GMT) => Ok(Tz::UTC),
        zone => zone.ok_or_else(|| unknown(name)),
    }
}

/// The zone that `table.local-time-zone` names.
pub(crate) fn zone_of_job(zone: flow_model::Zone) -> Result<Tz> {
    const HOUR_MS: i64 = 3_600_000;
    let found = match zone {
        flow_model::Zone::Region(region) => find(region.name()),
        // The signs of these names are reversed.
        flow_model::Zone::Fixed(east) => {
            find(&format!("Etc/GMT{:+}", -east / HOUR_MS)).filter(|_| east % HOUR_MS == 0)
        }
    };
    found.ok_or_else(|| unsupported("a time zone without a name like 'Asia/Kolkata'"))
}

/// A zone within a query. PostgreSQL takes `CET` for a fixed offset there.
pub(super) fn named_zone(name: &str) -> Result<Tz> {
    match name.to_uppercase().as_str() {
        "UTC" | "GMT" | "Z" => Ok(Tz::UTC),
        "WET" => Ok(Tz::UTC),
        "CET" | "MET" => Ok(Tz::Etc__GMTMinus1),
        "EET" => Ok(Tz::Etc__GMTMinus2),
        "EST" => Ok(Tz::Etc__GMTPlus5),
        "MST" => Ok(Tz::Etc__GMTPlus7),
        "HST" => Ok(Tz::Etc__GMTPlus10),
        _ => session_zone(name),
    }
}

pub(super) fn zone_of(options: &ConfigOptions) -> Tz {
    let zone = options.execution.time_zone.as_ref();
    zone.and_then(|it| it.as_str().parse().ok())
        .unwrap_or(Tz::UTC)
}

/// Returns the same day in a year that the table has, and whose calendar is the same.
fn within_table(time: NaiveDateTime) -> NaiveDateTime {
    if time.year() <= LAST_YEAR {
        return time;
    }
    let calendar = |year| NaiveDate::from_yo_opt(year, 1).map(|it| (it.weekday(), it.leap_year()));
    let year = (LAST_YEAR - 28..=LAST_YEAR).find(|it| calendar(*it) == calendar(time.year()));
    year.and_then(|it| time.with_year(it)).unwrap_or(time)
}

/// Seconds east of Greenwich at an instant.
pub(super) fn offset_at(micros: i64, zone: Tz) -> Result<i64> {
    let offset = zone.offset_from_utc_datetime(&within_table(civil(micros)?));
    Ok(offset.fix().local_minus_utc().into())
}

/// The instant of a local time. A repeated hour has the offset after the change, and a skipped one
/// that before it.
pub(super) fn instant_of(local_micros: i64, zone: Tz) -> Result<i64> {
    let time = within_table(civil(local_micros)?);
    let offset = zone.offset_from_local_datetime(&time).latest();
    let offset =
        offset.unwrap_or_else(|| zone.offset_from_utc_datetime(&(time - TimeDelta::days(1))));
    Ok(local_micros - i64::from(offset.fix().local_minus_utc()) * SECOND_MICROS)
}

/// Formats an offset, as in `+05:30`.
pub(super) fn offset_text(seconds: i64) -> String {
    let (sign, size) = (if seconds < 0 { '-' } else { '+' }, seconds.abs());
    let (hours, minutes, seconds) = (size / 3600, size / 60 % 60, size % 60);
    let text = format!("{sign}{hours:02}:{minutes:02}:{seconds:02}");
    text.trim_end_matches(":00").to_owned()
}

pub(crate) fn type_in_zone(data_type: &DataType, zone: Tz) -> DataType {
    match data_type {
        DataType::Timestamp(_, Some(_)) => {
            DataType::Timestamp(TimeUnit::Microsecond, Some(zone.name().into()))
        }
        DataType::List(element) => {
            let element_type = type_in_zone(element.data_type(), zone);
            DataType::List(Arc::new((**element).clone().with_data_type(element_type)))
        }
        other => other.clone(),
    }
}

/// Returns a column whose instants are shown in `zone`.
pub(crate) fn column_in_zone(column: &ArrayRef, zone: Tz) -> Result<ArrayRef> {
    match type_in_zone(column.data_type(), zone) {
        same if same == *column.data_type() => Ok(Arc::clone(column)),
        zoned => strict_cast(column, &zoned),
    }
}
