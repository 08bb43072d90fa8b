//! The document of a row.
//!
//! Flink's connector for Elasticsearch 8 differs from the others, and the mappings of existing
//! indexes depend on it: it writes local times in whole seconds, and instants as seconds since
//! 1970.

use flow_format::{Encoder, Format};
use flow_model::{DataType, Kind, Row, Value};
use flow_plan::{Column, Table};
use flow_state::Result;

use crate::bulk::Operation;

/// Encodes rows as JSON documents.
pub(super) struct Documents {
    encoder: Encoder,
    is_version_8: bool,
    has_key: bool,
    types: Vec<DataType>,
    text: Vec<u8>,
}

impl Documents {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let is_version_8 = table.options.get("connector") == Some("elasticsearch-8");
        let mut fields = Vec::from_iter(table.columns.iter().map(Column::field));
        for field in &mut fields {
            if is_version_8 && matches!(field.data_type, DataType::TimestampLtz(_)) {
                field.data_type = DataType::Decimal(38, 9);
            }
        }

        let name = table.options.choice("format", &["json"])?;
        let mut format = Format::new(name, "", &table.options, fields.clone())?;
        if is_version_8 {
            let mut options = table.options.clone();
            options.set("json.encode.decimal-as-plain-number", "true");
            format = Format::new(name, "", &options, fields)?;
        }
        Ok(Self {
            encoder: format.encoder(),
            is_version_8,
            has_key: !table.primary_key.is_empty(),
            types: table
                .columns
                .iter()
                .map(|it| it.data_type.clone())
                .collect(),
            text: Vec::new(),
        })
    }

    pub(super) fn operation(&mut self, mut row: Row) -> Result<Operation<'_>> {
        if !row.kind.adds() {
            return Ok(Operation::Delete);
        }
        if self.is_version_8 {
            for (value, data_type) in row.values.iter_mut().zip(&self.types) {
                convert_time(value, data_type);
            }
        }

        self.text.clear();
        self.encoder.encode(row.kind, &row.values, &mut self.text)?;
        let replaces = !self.has_key || (self.is_version_8 && row.kind == Kind::Insert);
        Ok(match replaces {
            true => Operation::Index(&self.text),
            false => Operation::Merge(&self.text),
        })
    }
}

fn convert_time(value: &mut Value, data_type: &DataType) {
    *value = match (&*value, data_type) {
        (Value::Int(millis), DataType::Time(_)) => Value::Int(millis / 1000 * 1000),
        (Value::Timestamp(time), DataType::Timestamp(_)) => Value::Timestamp(time.truncate(0)),
        (Value::Timestamp(time), _) => {
            Value::Decimal(i128::from(time.millis) * 1_000_000 + i128::from(time.nanos))
        }
        _ => return,
    };
}
