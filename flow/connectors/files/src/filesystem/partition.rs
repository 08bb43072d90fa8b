//! Columns whose values are directory names, as in `day=2026-11-22/`.

use std::borrow::Cow;
use std::path::Path;

use flow_model::time::{self, Fraction};
use flow_model::{DataType, Row, Value, number};
use flow_plan::Table;
use percent_encoding::{percent_decode_str, percent_encode_byte};

/// What Hive and Flink escape, besides control characters.
const ESCAPED: &str = "\"#%'*/:=?\\{}[]^";

/// Maps the partition columns of a table to and from directory names.
pub(super) struct Partitioning {
    /// Column, name and type.
    keys: Vec<(usize, String, DataType)>,
    /// Stands for NULL and for the empty string.
    default_name: String,
}

impl Partitioning {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let mut keys = Vec::new();
        for &index in &table.partition_keys {
            let (name, data_type) = (&table.columns[index].name, &table.columns[index].data_type);
            if !data_type.is_integer()
                && !matches!(
                    data_type,
                    DataType::String | DataType::Boolean | DataType::Date | DataType::Timestamp(_)
                )
            {
                return Err(format!(
                    "partition column `{name}` is {data_type}; use a string, integer, BOOLEAN, DATE or TIMESTAMP"
                ));
            }
            keys.push((index, name.clone(), data_type.clone()));
        }
        Ok(Self {
            keys,
            default_name: table
                .options
                .get("partition.default-name")
                .unwrap_or("__DEFAULT_PARTITION__")
                .to_owned(),
        })
    }

    /// Whether two rows have the same directory because their values are equal.
    pub(super) fn are_together(&self, a: &Row, b: &Row) -> bool {
        let mut columns = self.keys.iter().map(|(column, ..)| *column);
        columns.all(|column| a.values[column] == b.values[column])
    }

    /// Appends the relative directory of a row.
    pub(super) fn write_directory(&self, row: &Row, out: &mut String) {
        for (column, name, data_type) in &self.keys {
            let mut text = Vec::new();
            match &row.values[*column] {
                Value::Bool(value) => text.extend(value.to_string().bytes()),
                Value::Int(days) if *data_type == DataType::Date => {
                    time::write_date(&mut text, *days)
                }
                Value::Int(value) => number::write_int(&mut text, *value),
                Value::Timestamp(value) => {
                    time::write_timestamp(&mut text, *value, b'T', Fraction::Groups)
                }
                other => text.extend(other.as_bytes()),
            }
            let text = String::from_utf8_lossy(&text);
            escape(name, out);
            out.push('=');
            escape(
                if text.is_empty() {
                    &self.default_name
                } else {
                    &text
                },
                out,
            );
            out.push('/');
        }
    }

    /// The columns and values that a file's directories give.
    pub(super) fn values(&self, file: &Path) -> Result<Vec<(usize, Value)>, String> {
        let value = |(column, name, data_type): &(usize, String, DataType)| {
            let mut directories = file
                .iter()
                .rev()
                .skip(1)
                .filter_map(|part| part.to_str()?.split_once('='));
            let (_, text) = directories
                .find(|(key, _)| unescape(key) == *name)
                .ok_or_else(|| format!("it is in no directory '{name}=…'"))?;
            let text = unescape(text);
            let value = match data_type {
                _ if text == self.default_name => Some(Value::Null),
                DataType::String => Some(Value::string(&text)),
                DataType::Boolean => text.to_lowercase().parse().ok().map(Value::Bool),
                DataType::Date => time::parse_date(text.as_bytes()).map(Value::Int),
                DataType::Timestamp(_) => {
                    time::parse_timestamp(text.replace(' ', "T").as_bytes(), b'T')
                        .map(Value::Timestamp)
                }
                _ => number::parse_int(&text, data_type).map(Value::Int),
            };
            Ok((
                *column,
                value.ok_or_else(|| format!("directory '{name}={text}' is not a {data_type}"))?,
            ))
        };
        self.keys.iter().map(value).collect()
    }
}

pub(super) fn unescape(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

fn escape(text: &str, out: &mut String) {
    for c in text.chars() {
        if c.is_ascii_control() || ESCAPED.contains(c) {
            out.push_str(percent_encode_byte(c as u8))
        } else {
            out.push(c)
        }
    }
}

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;

    use super::*;

    #[test]
    fn values_return_from_their_directories() {
        let mut table = declare(&[("day", DataType::Date), ("city", DataType::String)], &[]);
        table.partition_keys = vec![0, 1];
        let partitioning = Partitioning::parse(&table).unwrap();
        for (city, expected) in [
            ("a/b".into(), "day=1970-01-02/city=a%2Fb/"),
            (Value::Null, "day=1970-01-02/city=__DEFAULT_PARTITION__/"),
        ] {
            let (row, mut directory) = (Row::insert(vec![Value::Int(1), city]), String::new());
            partitioning.write_directory(&row, &mut directory);
            assert_eq!(directory, expected);
            let read = partitioning.values(&Path::new(expected).join("part-0"));
            assert_eq!(read, Ok(row.values.into_iter().enumerate().collect()));
        }
    }
}
