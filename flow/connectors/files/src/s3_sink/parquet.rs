//! JSON objects as Parquet files, with a column for each top-level member.
//!
//! A column keeps the type that it has in its first file. Readers take the types of a set of files
//! from one of them, and round or refuse the values of the others.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use flow_format::columnar;
use flow_format::columnar::packed::Item;
use flow_transforms::json::{self, Members};
use parquet::basic::{Compression, ConvertedType, Repetition, Type as Physical};
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use serde::Deserialize;
use serde_json::value::RawValue;

/// A file costs rows times columns.
const COLUMNS_MAX: usize = 2_000;

type Failure = Box<dyn std::error::Error>;

/// The type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Boolean,
    Integer,
    Double,
    /// Strings, and the JSON text of everything that fits no other type.
    Text,
}

/// The values of one member in a batch, each with the index of its row.
struct Column<'a> {
    name: &'a str,
    kind: Kind,
    /// The values that are not null, with their rows.
    values: Vec<(usize, &'a RawValue)>,
}

/// The columns of a connector's files.
#[derive(Default)]
pub(super) struct Schema {
    columns: Vec<(String, Kind)>,
    indexes: HashMap<String, usize>,
}

/// A JSON number as an integer, also if it is written as `10.0`.
fn integer(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_whole = fraction.bytes().all(|digit| digit == b'0');
    whole.parse().ok().filter(|_| is_whole)
}

impl Kind {
    /// All types, in the order in which a new column tries them.
    const ALL: [Self; 4] = [Self::Boolean, Self::Integer, Self::Double, Self::Text];

    fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Double => "double",
            Self::Text => "text",
        }
    }

    /// Whether a column of this type holds a JSON value without changing it.
    fn holds(self, text: &str) -> bool {
        match self {
            Self::Boolean => matches!(text, "true" | "false"),
            Self::Integer => integer(text).is_some(),
            Self::Double if text.contains(['.', 'e', 'E']) => {
                text.parse().is_ok_and(f64::is_finite)
            }
            Self::Double => text
                .parse()
                .is_ok_and(|it: i64| it as f64 as i128 == it.into()),
            Self::Text => true,
        }
    }

    /// The type of a new column with these values.
    fn of(values: &[&str]) -> Self {
        // Whoever writes `10.0` will write `10.5` too.
        let has_point = values.iter().any(|text| text.contains('.'));
        let fits = |kind: &Self| {
            !values.is_empty()
                && (*kind != Self::Integer || !has_point)
                && values.iter().all(|text| kind.holds(text))
        };
        Self::ALL.into_iter().find(fits).unwrap_or(Self::Text)
    }
}

impl Schema {
    pub(super) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Adds a column unless it is known, and returns its type.
    fn add(&mut self, name: &str, kind: Kind) -> Kind {
        let index = *self.indexes.entry(name.to_owned()).or_insert_with(|| {
            self.columns.push((name.to_owned(), kind));
            self.columns.len() - 1
        });
        self.columns[index].1
    }

    /// Adds the columns in the metadata of an earlier file.
    pub(super) fn adopt(&mut self, footer: &[u8]) -> Result<(), String> {
        let schema = ParquetMetaDataReader::decode_schema(footer).map_err(|it| it.to_string())?;
        for column in schema.columns() {
            let kind = match column.physical_type() {
                Physical::BOOLEAN => Kind::Boolean,
                Physical::INT64 => Kind::Integer,
                Physical::DOUBLE => Kind::Double,
                _ => Kind::Text,
            };
            self.add(column.name(), kind);
        }
        Ok(())
    }

    /// Adds the columns of the connector file.
    pub(super) fn declare(&mut self, columns: &BTreeMap<String, Kind>) -> Result<(), String> {
        for (name, kind) in columns {
            let known = self.add(name, *kind);
            if known != *kind {
                return Err(format!(
                    "column '{name}' is {} in the files that exist; write {} under another `prefix`",
                    known.name(),
                    kind.name()
                ));
            }
        }
        Ok(())
    }

    /// Refuses a record that could not be written.
    pub(super) fn check(&self, row: &Members<'_>) -> Result<(), String> {
        let added = row
            .0
            .iter()
            .filter(|(name, _)| !self.indexes.contains_key(&**name));
        if row.0.is_empty() || self.columns.len() + added.count() > COLUMNS_MAX {
            return Err(format!("Parquet files need 1 to {COLUMNS_MAX} columns"));
        }

        for (name, value) in &row.0 {
            json::scalar(value)?;
            let (text, index) = (value.get(), self.indexes.get(&**name));
            if let Some(kind) = index.map(|index| self.columns[*index].1)
                && text != "null"
                && !kind.holds(text)
            {
                return Err(format!(
                    "column '{name}' has the type {} and cannot hold {text}; \
                     declare another type in `columns`, with a new `prefix`",
                    kind.name()
                ));
            }
        }
        Ok(())
    }

    /// Adds a column for each new member of the rows, and returns their names.
    pub(super) fn extend<'a>(&mut self, rows: &'a [Members<'_>]) -> Result<Vec<&'a str>, String> {
        let (mut names, mut values) = (Vec::new(), HashMap::<&str, Vec<&str>>::new());
        let members = rows.iter().flat_map(|row| &row.0);
        for (name, value) in members.filter(|(name, _)| !self.indexes.contains_key(&**name)) {
            let known = values.entry(name).or_insert_with(|| {
                names.push(&**name);
                Vec::new()
            });
            known.extend(Some(value.get()).filter(|text| *text != "null"));
        }
        if self.columns.len() + names.len() > COLUMNS_MAX {
            return Err(format!(
                "the records have more than {COLUMNS_MAX} different members"
            ));
        }

        for name in &names {
            self.add(name, Kind::of(&values[name]));
        }
        Ok(names)
    }

    /// Writes a file. The schema must have been extended by its rows.
    pub(super) fn write(&self, out: &mut Vec<u8>, rows: &[Members<'_>]) -> Result<(), String> {
        let columns = self.columns.iter().map(|(name, kind)| Column {
            name,
            kind: *kind,
            values: Vec::new(),
        });
        let mut columns = Vec::from_iter(columns);
        for (row, members) in rows.iter().enumerate() {
            for (name, value) in &members.0 {
                let column = &mut columns[self.indexes[&**name]];
                // The last of equal names wins.
                column.values.pop_if(|(last, _)| *last == row);
                if value.get() != "null" {
                    column.values.push((row, value));
                }
            }
        }
        write_columns(out, &columns, rows.len())
            .map_err(|cause| format!("cannot write Parquet: {cause}"))
    }
}

fn write_columns(out: &mut Vec<u8>, columns: &[Column<'_>], rows: usize) -> Result<(), Failure> {
    let fields = columns.iter().map(|column| {
        let (physical, converted) = match column.kind {
            Kind::Boolean => (Physical::BOOLEAN, ConvertedType::NONE),
            Kind::Integer => (Physical::INT64, ConvertedType::NONE),
            Kind::Double => (Physical::DOUBLE, ConvertedType::NONE),
            Kind::Text => (Physical::BYTE_ARRAY, ConvertedType::UTF8),
        };
        let field = Type::primitive_type_builder(column.name, physical);
        let field = field.with_repetition(Repetition::OPTIONAL);
        field.with_converted_type(converted).build().map(Arc::new)
    });
    let fields = fields.collect::<Result<Vec<_>, _>>()?;
    let schema = Type::group_type_builder("record").with_fields(fields.clone());
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
    let mut file =
        SerializedFileWriter::new(out, schema.build()?.into(), properties.build().into())?;
    let mut group = file.next_row_group()?;
    // Rows can be sparse, so only one column is buffered at a time.
    for (column, field) in columns.iter().zip(&fields) {
        column.buffer(field, rows)?.write_to(&mut group)?;
    }
    group.close()?;
    file.close()?;
    Ok(())
}

impl Column<'_> {
    /// Converts the values, with NULL in each of the `rows` that has none.
    fn buffer(&self, field: &Type, rows: usize) -> Result<columnar::Column, Failure> {
        let (mut buffer, mut values) =
            (columnar::Column::new(field), self.values.iter().peekable());
        for row in 0..rows {
            let Some((_, value)) = values.next_if(|(at, _)| *at == row) else {
                buffer.push_optional(Item::Null);
                continue;
            };
            let text;
            buffer.push_optional(match self.kind {
                Kind::Boolean => Item::Word((value.get() == "true").into()),
                Kind::Integer => Item::Word(integer(value.get()).ok_or("not an integer")?),
                Kind::Double => Item::Word(value.get().parse::<f64>()?.to_bits().cast_signed()),
                Kind::Text => {
                    text = json::scalar(value)?.unwrap_or_default();
                    Item::Bytes(text.as_bytes())
                }
            });
        }
        Ok(buffer)
    }
}
