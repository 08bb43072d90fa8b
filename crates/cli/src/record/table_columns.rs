//! The columns of a table of `CREATE TABLE`, from the definition that the brokers store. A value that
//! does not fit its column would fail the table's readers, so each cell is exact or refused.

use std::collections::BTreeMap;

use base64ct::{Base64, Encoding};
use serde::Deserialize;
use serde::de::IgnoredAny;
use time::Time;

use super::cell_time::Moment;
use super::cells::{CellType, Form, Typing, number, quoted};
use crate::source::{InputError, shortened};

#[derive(Deserialize)]
struct Definition {
    /// The job whose result the table is.
    writer: Option<IgnoredAny>,
    table: Table,
}

#[derive(Deserialize)]
struct Table {
    columns: Vec<SqlColumn>,
    primary_key: Vec<String>,
    options: BTreeMap<String, String>,
    #[serde(default)]
    source_types: BTreeMap<String, String>,
}

/// One column.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct SqlColumn {
    name: String,
    /// Such as `DECIMAL(10, 2)`.
    #[serde(rename = "type")]
    data_type: String,
    pub(super) nullable: bool,
    metadata: Option<String>,
    /// Such as `varchar(3)` or `bpchar(padded to 3)`.
    #[serde(skip)]
    source_type: String,
    /// Whether the table is stored as JSON, and not as Avro.
    #[serde(skip)]
    is_json: bool,
}

impl Typing {
    /// Returns the columns in a topic's definition, if `CREATE TABLE` has stored it.
    pub(crate) fn of_table(definition: &str) -> Option<Self> {
        let Ok(Definition {
            writer: None,
            table,
        }) = serde_json::from_str(definition)
        else {
            return None;
        };
        let stored = table.columns.into_iter().filter(|it| it.metadata.is_none());
        let value: Vec<_> = stored
            .map(|column| {
                let source_type = table.source_types.get(&column.name);
                let column = SqlColumn {
                    source_type: source_type.cloned().unwrap_or_default(),
                    is_json: table
                        .options
                        .get("value.format")
                        .is_some_and(|it| it == "json"),
                    ..column
                };
                (column.name.clone(), CellType::Sql(column))
            })
            .collect();
        let column = |name: &String| value.iter().find(|it| it.0 == *name).cloned();
        let key = table.primary_key.iter().filter_map(column).collect();
        Some(Self::Table([key, value]))
    }
}

/// The numbers in the name of a type.
fn modifiers(name: &str) -> impl Iterator<Item = usize> {
    let words = name.split(|it: char| !it.is_ascii_digit());
    words.filter_map(|it| it.parse().ok())
}

/// Whether a JSON number has at most so many digits before and after its point.
fn fits_digits(number: &str, before: usize, after: usize) -> Option<bool> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let shift = isize::from(exponent.parse::<i16>().ok()?);
    let whole = whole.trim_start_matches(['-', '0']).len();
    let places = fraction.trim_end_matches('0').len();
    Some(
        whole.saturating_add_signed(shift) <= before
            && places.saturating_add_signed(-shift) <= after,
    )
}

impl SqlColumn {
    /// Returns the JSON that the table's format has for a cell.
    pub(super) fn json(&self, cell: &str, is_quoted: bool) -> Result<String, InputError> {
        let (name, is_text) = (&self.name, self.data_type == "STRING");
        let is_null = if is_text {
            cell.is_empty() && !is_quoted
        } else {
            cell.trim().is_empty()
        };
        if is_null && !self.nullable {
            let reason = format!("column '{name}' is NOT NULL, but its cell is empty");
            return Err(InputError::new(reason));
        } else if is_null {
            return Ok("null".to_owned());
        }
        let (json, data_type) = if is_text {
            (
                self.text(cell),
                self.source_type.replace("bpchar(padded to ", "char("),
            )
        } else {
            (self.value(cell.trim()), self.data_type.clone())
        };
        json.ok_or_else(|| {
            let cell = shortened(cell);
            InputError::new(format!("column '{name}': '{cell}' does not fit {data_type}")).fix(
                "write numbers as 1204.25, times as 2026-01-31 12:00:00 and bytes as \\x00ff; psql's \\copy \
                 also rounds values and reads arrays",
            )
        })
    }

    /// As in PostgreSQL, blanks beyond the length are dropped.
    fn text(&self, cell: &str) -> Option<String> {
        let Some(length) = modifiers(&self.source_type).next() else {
            return Some(quoted(cell));
        };
        let (mut characters, pads) = (cell.chars(), self.source_type.starts_with("bpchar"));
        let padding = std::iter::repeat(' ').take_while(|_| pads);
        let text: String = characters.by_ref().chain(padding).take(length).collect();
        characters.all(|it| it == ' ').then(|| quoted(&text))
    }

    fn value(&self, text: &str) -> Option<String> {
        let mut modifiers = modifiers(&self.data_type);
        let integer = |bits: u32| {
            let whole: i64 = text.strip_suffix(".0").unwrap_or(text).parse().ok()?;
            matches!(whole >> (bits - 1), 0 | -1).then(|| whole.to_string())
        };
        match self.data_type.split('(').next()? {
            "BOOLEAN" => Form::Boolean.json(text),
            "TINYINT" => integer(8),
            "SMALLINT" => integer(16),
            "INT" => integer(32),
            "BIGINT" => integer(64),
            "FLOAT" | "DOUBLE" if matches!(text, "NaN" | "Infinity" | "-Infinity") => {
                Some(quoted(text))
            }
            "FLOAT" => number(text).filter(|it| it.parse().is_ok_and(f32::is_finite)),
            "DOUBLE" => number(text).filter(|it| it.parse().is_ok_and(f64::is_finite)),
            "DECIMAL" => {
                let (precision, scale, json) =
                    (modifiers.next()?, modifiers.next()?, number(text)?);
                fits_digits(&json, precision.checked_sub(scale)?, scale)?.then_some(json)
            }
            "BYTES" => self.bytes(text.strip_prefix("\\x")?),
            name => Self::moment(name, modifiers.next().unwrap_or(0), text),
        }
    }

    fn bytes(&self, digits: &str) -> Option<String> {
        let digit = |at: usize| char::from(*digits.as_bytes().get(at)?).to_digit(16);
        let byte = |at: usize| u8::try_from(digit(at)? * 16 + digit(at + 1)?).ok();
        let bytes: Vec<u8> = (0..digits.len())
            .step_by(2)
            .map(byte)
            .collect::<Option<_>>()?;
        Some(quoted(&if self.is_json {
            Base64::encode_string(&bytes)
        } else {
            bytes.into_iter().map(char::from).collect()
        }))
    }

    /// A time without a zone is in UTC, as in a session that has set none.
    fn moment(data_type: &str, places: usize, text: &str) -> Option<String> {
        let mut moment = Moment::parse(text).filter(|it| it.fraction().len() <= places)?;
        match (data_type, moment.date, moment.time, moment.is_instant) {
            ("DATE", Some(_), None, _) | ("TIME", None, Some(_), _) => {}
            ("TIMESTAMP", Some(_), _, false) | ("TIMESTAMP_LTZ", Some(_), _, _) => {
                moment.time.get_or_insert(Time::MIDNIGHT);
                moment.is_instant = data_type == "TIMESTAMP_LTZ";
            }
            _ => return None,
        }
        Some(moment.json(" "))
    }
}
