//! Gives the records of a file the columns and types of a table.

use std::collections::BTreeMap;

use flow_format::{Decoder, Format};
use flow_model::{Changelog, DataType, Kind, Need, Row, SOURCE_TYPE, Value, Zone};
use flow_plan::{Column, Table};
use serde_json::value::RawValue;

use super::fixture::{Cell, Fixture, Record};

/// The column that says whether a row is added or removed, as the shell prints it.
pub(super) const OP: &str = "op";

/// Whether a column's text is JSON.
pub(super) fn is_jsonb(table: &Table, column: &Column) -> bool {
    let source_type = table.options.get(&format!("{SOURCE_TYPE}{}", column.name));
    column.data_type == DataType::String && source_type == Some("jsonb")
}

fn is_in_value(column: &Column) -> bool {
    column.metadata.is_none() && column.name != flow_sql::KEY_COLUMN
}

/// Reads one file for one table.
pub(super) struct Reader<'a> {
    fixture: &'a Fixture,
    table: &'a Table,
    /// The file's name for each column that it has.
    pub(super) names: Vec<Option<&'a String>>,
    zone: Zone,
    /// Whether it is a topic of JSON, whose values the decoder of jobs reads.
    is_inferred: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(fixture: &'a Fixture, table: &'a Table, zone: Zone) -> Self {
        let name = |column: &Column| {
            let is_similar = |it: &&String| {
                it.replace(' ', "_").eq_ignore_ascii_case(&column.name)
                    && table.columns.iter().all(|other| other.name != **it)
            };
            let similar = fixture
                .names
                .iter()
                .find(is_similar)
                .filter(|_| fixture.delimiter.is_some());
            fixture
                .names
                .iter()
                .find(|it| **it == column.name)
                .or(similar)
        };
        Self {
            fixture,
            table,
            names: table.columns.iter().map(name).collect(),
            zone,
            is_inferred: flow_sql::documents::is_inferred(table),
        }
    }

    /// Returns the names in the file that are no columns.
    pub(super) fn others(&self) -> impl Iterator<Item = &'a String> {
        self.fixture
            .names
            .iter()
            .filter(|it| !self.names.contains(&Some(it)))
    }

    fn of_text(&self, text: &str, to: &DataType) -> Option<Value> {
        match to {
            DataType::String => Some(Value::string(text)),
            _ if text.is_empty() => Some(Value::Null),
            DataType::Array(_) | DataType::Row(_) | DataType::Map(..) | DataType::Multiset(_) => {
                self.of_json(
                    serde_json::from_str(text)
                        .ok()
                        .filter(|_| text.starts_with(['[', '{']))?,
                    to,
                )
            }
            _ if to.is_numeric() => {
                let text = self.fixture.number(text.trim());
                // Spreadsheets write `7.0`, but `7.000` may be seven thousand.
                let whole = text.strip_suffix(".0").or(text.strip_suffix(".00"));
                let text = whole.unwrap_or(&text);
                flow_sql::value_of_text(text, to, self.zone)
                    .filter(|_| !to.is_integer() || !text.contains('.'))
            }
            _ => flow_sql::value_of_text(text.trim(), to, self.zone),
        }
    }

    fn of_json(&self, raw: &RawValue, to: &DataType) -> Option<Value> {
        let text = raw.get();
        let members = || serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok();
        let map = |key: &DataType, item: &DataType| {
            let entries = members()?
                .into_iter()
                .map(|it| self.of_text(&it.0, key).zip(self.of_json(it.1, item)));
            entries.collect::<Option<_>>().map(Value::map)
        };
        match to {
            _ if text == "null" => Some(Value::Null),
            _ if let Ok(text) = serde_json::from_str::<String>(text) => self.of_text(&text, to),
            DataType::Array(element) => {
                let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
                items.iter().map(|it| self.of_json(it, element)).collect()
            }
            DataType::Row(fields) => {
                let members = members()?;
                fields
                    .iter()
                    .map(|field| {
                        members
                            .get(&field.name)
                            .map_or(Some(Value::Null), |it| self.of_json(it, &field.data_type))
                    })
                    .collect()
            }
            DataType::Map(key, item) => map(key, item),
            DataType::Multiset(element) => map(element, &DataType::Int),
            _ => self.of_text(text, to),
        }
    }

    /// Returns a value for each column, which is NULL if the file has none.
    pub(super) fn values(&self, record: &Record) -> Result<Vec<Value>, String> {
        let value = |(column, name): (&Column, &Option<&String>)| {
            let to = &column.data_type;
            let (value, text) = match name.and_then(|it| record.cells.get(it)) {
                None => return Ok(Value::Null),
                Some(_) if self.is_inferred && is_in_value(column) => return Ok(Value::Null),
                Some(Cell::Json(raw)) if is_jsonb(self.table, column) && raw.get() != "null" => {
                    return Ok(Value::string(raw.get()));
                }
                Some(Cell::Text(text)) => (self.of_text(text, to), text.as_str()),
                Some(Cell::Json(raw)) => (self.of_json(raw, to), raw.get()),
            };
            let advice = match to {
                DataType::Date => "; write it as 2025-01-31",
                _ if to.is_timestamp() => "; write it as 2025-01-31 12:00:00",
                _ if to.is_numeric() => {
                    "; write a number without units or separators of thousands, and nothing for NULL"
                }
                _ => "",
            };
            value.ok_or_else(|| {
                format!(
                    "column `{}`: {text:.100} is not a valid {to}{advice}",
                    column.name
                )
            })
        };
        self.table
            .columns
            .iter()
            .zip(&self.names)
            .map(value)
            .collect()
    }

    /// Returns the table's format, if the file has its change events in place of rows.
    pub(super) fn events(&self) -> Option<Format> {
        let options = &self.table.options;
        let (scope, name) = ["", "value."]
            .into_iter()
            .find_map(|it| Some((it, options.get(&format!("{it}format"))?)))?;
        self.others()
            .find(|it| ["after", "before", "payload", "data"].contains(&it.as_str()))?;
        let format = Format::new(
            name,
            scope,
            options,
            self.table.columns.iter().map(Column::field).collect(),
        )
        .ok()?;
        let key = self
            .table
            .primary_key
            .iter()
            .map(|at| self.table.columns[*at].name.clone());
        (format.changelog() != Changelog::Append).then(|| format.with_primary_key(key))
    }

    /// Returns the decoder that a job has for the values of a topic of JSON.
    pub(super) fn documents(&self, needs: &[Need]) -> Result<Option<Decoder>, String> {
        if !self.is_inferred {
            return Ok(None);
        }
        let columns = self.table.columns.iter().zip(needs);
        let columns = columns.filter(|it| is_in_value(it.0));
        let (fields, needs) = columns.map(|it| (it.0.field(), it.1.clone())).unzip();
        let format = Format::new("json-strict", "value.", &self.table.options, fields)?;
        Ok(Some(format.decoder(needs)))
    }

    /// Sets the columns that come from a record's value.
    fn decode(&self, record: &Record, decoder: &Decoder, row: &mut [Value]) -> Result<(), String> {
        let field = |name: &str| {
            let mut columns = self.table.columns.iter().zip(&self.names);
            let (column, _) = columns.find(|it| it.1.is_some_and(|own| own == name))?;
            is_in_value(column).then(|| column.name.clone())
        };
        let (document, mut rows) = (self.fixture.document(Some(record), field), Vec::new());
        let decoded = decoder.decode(Some(document.as_bytes()), &mut rows);
        decoded.map_err(|it| it.to_string())?;
        let mut values = rows.into_iter().flat_map(|it| it.values);
        for (column, value) in self.table.columns.iter().zip(row) {
            if is_in_value(column) {
                *value = values.next().unwrap_or(Value::Null);
            } else if column.metadata.as_deref() == Some("value-text") && value.is_null() {
                *value = Value::string(&document);
            }
        }
        Ok(())
    }

    /// Returns the changes that a record of an input stands for.
    pub(super) fn changes(
        &self,
        record: &Record,
        events: Option<&Format>,
        documents: Option<&Decoder>,
    ) -> Result<Vec<Row>, String> {
        let text = |cell: &Cell| match cell {
            Cell::Text(text) => serde_json::Value::from(text.as_str()).to_string(),
            Cell::Json(raw) => raw.get().to_owned(),
        };
        if let Some(format) = events {
            let members = record.cells.iter().map(|(name, it)| {
                format!("{}:{}", serde_json::Value::from(name.as_str()), text(it))
            });
            let (event, mut rows) = (
                format!("{{{}}}", Vec::from_iter(members).join(",")),
                Vec::new(),
            );
            let decoder = format.decoder(vec![Need::All; self.names.len()]);
            decoder
                .decode(Some(event.as_bytes()), &mut rows)
                .map_err(|it| it.to_string())?;
            return Ok(rows);
        }
        let kind = match record
            .cells
            .get(OP)
            .filter(|_| self.others().any(|it| it == OP))
        {
            None => Kind::Insert,
            Some(op) => kind(op)
                .ok_or_else(|| format!("`{OP}` is {}, but must be +I, -U, +U or -D", text(op)))?,
        };
        let mut values = self.values(record)?;
        if let Some(decoder) = documents {
            self.decode(record, decoder, &mut values)?;
        }
        Ok(vec![Row { kind, values }])
    }
}

/// Parses a value of [`OP`].
pub(super) fn kind(cell: &Cell) -> Option<Kind> {
    let symbol = match cell {
        Cell::Text(text) => text,
        Cell::Json(raw) => raw.get().trim_matches('"'),
    };
    [
        Kind::Insert,
        Kind::UpdateBefore,
        Kind::UpdateAfter,
        Kind::Delete,
    ]
    .into_iter()
    .find(|it| it.symbol() == symbol)
}
