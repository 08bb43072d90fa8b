//! `char(n)`, `json` and `jsonb`, which Arrow lacks. Each is a struct of a shape that no table has, so that
//! DataFusion moves such values but cannot take them for text.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, LargeStringArray, StructArray, UInt32Array,
};
use datafusion::arrow::datatypes::{DataType, Field, Fields, UInt32Type};

use crate::Result;

/// A text type of PostgreSQL that Arrow lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextType {
    Padded,
    Json,
    Jsonb,
}

impl TextType {
    fn name(self) -> &'static str {
        match self {
            Self::Padded => "bpchar",
            Self::Json => "json",
            Self::Jsonb => "jsonb",
        }
    }

    /// The blanks at the end are kept apart, so that they count last in the order.
    fn fields(self) -> Fields {
        Fields::from(vec![
            Field::new(self.name(), DataType::LargeUtf8, true),
            Field::new("blanks", DataType::UInt32, true),
        ])
    }

    pub(super) fn data_type(self) -> DataType {
        DataType::Struct(self.fields())
    }

    pub(crate) fn of(data_type: &DataType) -> Option<Self> {
        let DataType::Struct(fields) = data_type else {
            return None;
        };
        let [text, blanks] = &fields[..] else {
            return None;
        };
        let has_shape =
            *text.data_type() == DataType::LargeUtf8 && *blanks.data_type() == DataType::UInt32;
        let mut all = [Self::Padded, Self::Json, Self::Jsonb].into_iter();
        all.find(|it| has_shape && text.name() == it.name())
    }

    pub(super) fn collect(self, texts: &[Option<String>]) -> Result<ArrayRef> {
        let trimmed = || (texts.iter()).map(|it| Some(it.as_ref()?.trim_end_matches(' ')));
        let blanks = (texts.iter().zip(trimmed()))
            .map(|(whole, trimmed)| Some((whole.as_ref()?.len() - trimmed?.len()) as u32));
        let blanks = UInt32Array::from_iter(blanks);
        let nulls = blanks.nulls().cloned();
        let columns: Vec<ArrayRef> = vec![
            Arc::new(LargeStringArray::from_iter(trimmed())),
            Arc::new(blanks),
        ];
        Ok(Arc::new(StructArray::try_new(
            self.fields(),
            columns,
            nulls,
        )?))
    }

    /// The values of a column of any of these types.
    pub(super) fn texts(array: &dyn Array) -> impl Iterator<Item = Option<String>> {
        let parts = array.as_struct().columns();
        let (texts, blanks) = (
            parts[0].as_string::<i64>(),
            parts[1].as_primitive::<UInt32Type>(),
        );
        let text = |row| texts.value(row).to_owned() + &" ".repeat(blanks.value(row) as usize);
        (0..array.len()).map(move |row| array.is_valid(row).then(|| text(row)))
    }
}
