//! The index and the id of a row's document. They must equal Flink's, or a job that has moved
//! would write each document a second time.

use flow_expr::DatePattern;
use flow_model::decimal::{self, Notation};
use flow_model::time::DAY_MS;
use flow_model::{DataType, Timestamp, Value, Zone, print_value};
use flow_plan::Table;
use flow_state::clock;

/// Java's `toString` of the value as Flink holds it.
fn write_value(out: &mut Vec<u8>, value: &Value, data_type: &DataType) {
    match (value, data_type) {
        (Value::Decimal(digits), _) => {
            decimal::write(out, (*digits, data_type.scale()), Notation::Plain)
        }
        (Value::Timestamp(_), _) => print_value(out, value, &DataType::Timestamp(9)),
        (Value::Int(months), DataType::IntervalMonths) => out.extend(format!("P{months}D").bytes()),
        _ => print_value(out, value, data_type),
    }
}

/// The values of the primary key, with a delimiter between them.
pub(super) struct DocumentId {
    columns: Vec<usize>,
    types: Vec<DataType>,
    delimiter: String,
}

impl DocumentId {
    pub(super) fn parse(table: &Table) -> Result<Option<Self>, String> {
        let delimiter = table
            .options
            .get("document-id.key-delimiter")
            .unwrap_or("_");
        let mut types = Vec::new();
        for column in table.primary_key.iter().map(|at| &table.columns[*at]) {
            let (name, data_type) = (&column.name, &column.data_type);
            if data_type.entry().is_some()
                || matches!(
                    data_type,
                    DataType::Bytes | DataType::Array(_) | DataType::Row(_)
                )
            {
                return Err(format!(
                    "key column `{name}` is {data_type}, which cannot be part of a document id"
                ));
            }
            types.push(data_type.clone());
        }
        Ok((!types.is_empty()).then(|| Self {
            columns: table.primary_key.clone(),
            types,
            delimiter: delimiter.to_owned(),
        }))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>, values: &[Value]) {
        for (column, data_type) in self.columns.iter().zip(&self.types) {
            write_value(out, &values[*column], data_type);
            out.extend_from_slice(self.delimiter.as_bytes());
        }
        out.truncate(out.len() - self.delimiter.len());
    }
}

/// What stands between the braces of an index's name.
enum Placeholder {
    /// `{column}`
    Plain(usize),
    /// `{column|pattern}`
    Time {
        column: usize,
        data_type: DataType,
        pattern: DatePattern,
    },
    /// `{now()|pattern}`
    Clock(DatePattern),
}

/// The option `index`.
pub(super) struct IndexName {
    prefix: String,
    placeholder: Option<Placeholder>,
    suffix: String,
}

impl IndexName {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let text = table.options.required("index")?;
        let (prefix, placeholder, suffix) =
            match text.split(['{', '}']).collect::<Vec<_>>()[..] {
                [name] if !name.is_empty() => (name, None, ""),
                [prefix, inner, suffix] if text.contains(&format!("{{{inner}}}")) => {
                    (prefix, Some(inner), suffix)
                }
                _ => return Err(
                    "option 'index' must be a name with at most one {column} or {column|pattern}"
                        .to_owned(),
                ),
            };
        let placeholder = placeholder
            .map(|inner| Placeholder::parse(inner, table))
            .transpose();
        Ok(Self {
            prefix: prefix.to_owned(),
            placeholder: placeholder.map_err(|cause| format!("option 'index': {cause}"))?,
            suffix: suffix.to_owned(),
        })
    }

    pub(super) fn uses_clock(&self) -> bool {
        matches!(self.placeholder, Some(Placeholder::Clock(_)))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>, values: &[Value], zone: Zone) {
        out.extend_from_slice(self.prefix.as_bytes());
        if let Some(placeholder) = &self.placeholder {
            // Without a pattern, a DATE or a TIME is its number.
            write_value(out, &placeholder.value(values, zone), &DataType::BigInt);
        }
        out.extend_from_slice(self.suffix.as_bytes());
    }
}

impl Placeholder {
    fn parse(text: &str, table: &Table) -> Result<Self, String> {
        let (name, pattern) = text.split_once('|').unzip();
        let name = name.unwrap_or(text);
        if let Some(pattern) = pattern
            && matches!(
                &*name.replace(' ', "").to_lowercase(),
                "now()" | "current_timestamp"
            )
        {
            return date_pattern(pattern, &DataType::TimestampLtz(3)).map(Self::Clock);
        }

        let column = table.columns.iter().position(|it| it.name == name);
        let column = column.ok_or_else(|| format!("the table has no column `{name}`"))?;
        let data_type = table.columns[column].data_type.clone();
        match pattern {
            Some(pattern) => Ok(Self::Time {
                column,
                pattern: date_pattern(pattern, &data_type)?,
                data_type,
            }),
            None if data_type == DataType::String
                || data_type.is_integer()
                || data_type.is_temporal() =>
            {
                Ok(Self::Plain(column))
            }
            None => Err(format!(
                "column `{name}` is {data_type}; use a string, an integer or a time"
            )),
        }
    }

    fn value(&self, values: &[Value], zone: Zone) -> Value {
        match self {
            Self::Plain(column) => values[*column].clone(),
            Self::Clock(pattern) => pattern.format(Timestamp::from_millis(clock::now_ms()), zone),
            Self::Time {
                column,
                data_type,
                pattern,
            } => match (&values[*column], data_type) {
                (Value::Timestamp(time), DataType::TimestampLtz(_)) => pattern.format(*time, zone),
                (Value::Timestamp(time), _) => pattern.format(*time, Zone::UTC),
                (Value::Int(days), DataType::Date) => {
                    pattern.format(Timestamp::from_millis(days * DAY_MS), Zone::UTC)
                }
                (Value::Int(millis), _) => {
                    pattern.format(Timestamp::from_millis(*millis), Zone::UTC)
                }
                _ => Value::Null,
            },
        }
    }
}

fn date_pattern(text: &str, data_type: &DataType) -> Result<DatePattern, String> {
    let default = match data_type {
        DataType::Date => "yyyy_MM_dd",
        DataType::Time(_) => "HH_mm_ss",
        DataType::Timestamp(_) => "yyyy_MM_dd_HH_mm_ss",
        DataType::TimestampLtz(_) => "yyyy_MM_dd_HH_mm_ssX",
        _ => return Err(format!("a pattern needs a date or a time, not {data_type}")),
    };
    DatePattern::new(if text.is_empty() { default } else { text })
}

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;

    use super::*;

    #[test]
    fn a_row_names_its_index_and_its_document() {
        let columns = [("id", DataType::Int), ("day", DataType::Date)];
        let mut table = declare(&columns, &[("index", "sales-{day|yyyy.MM}")]);
        table.primary_key = vec![0, 1];
        let (row, mut index, mut id) = ([Value::Int(7), Value::Int(31)], Vec::new(), Vec::new());
        IndexName::parse(&table)
            .unwrap()
            .write(&mut index, &row, Zone::UTC);
        DocumentId::parse(&table)
            .unwrap()
            .unwrap()
            .write(&mut id, &row);
        assert_eq!(index, b"sales-1970.02");
        assert_eq!(id, b"7_1970-02-01");
    }
}
