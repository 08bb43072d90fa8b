//! Parses type names.

use flow_model::DataType;

use super::Parser;
use super::cursor::Class;
use crate::ast::Declared;
use crate::length::PLAIN_NUMERIC;
use crate::{Result, fail};

impl Parser {
    pub(crate) fn data_type(&mut self) -> Result<Declared> {
        self.nested(Self::declared)
    }

    fn declared(&mut self) -> Result<Declared> {
        let name = self.name()?;
        let upper = match name.text.to_uppercase().as_str() {
            "CHAR" | "CHARACTER" if self.eat("VARYING") => "VARCHAR".to_owned(),
            "CHARACTER" => "CHAR".to_owned(),
            other if self.is_lenient => self.in_flinks_words(other).to_owned(),
            other => other.to_owned(),
        };
        let sizes = if upper != "ROW" && self.is("(") {
            self.group(Self::integer)?
        } else {
            Vec::new()
        };
        let size =
            |index: usize, default: usize, range: std::ops::RangeInclusive<usize>| match sizes
                .get(index)
                .unwrap_or(&default)
            {
                size if range.contains(size) => Ok(*size as u8),
                size => fail(
                    name.position,
                    format!(
                        "{upper}: {size} is not between {} and {}",
                        range.start(),
                        range.end()
                    ),
                ),
            };
        let (mut length, mut required_elements) = (None, 0);
        let (mut members, mut types) = (Vec::new(), Vec::new());
        let mut data_type = match upper.as_str() {
            "BOOLEAN" => DataType::Boolean,
            "TINYINT" => DataType::TinyInt,
            "SMALLINT" => DataType::SmallInt,
            "INT" | "INTEGER" => DataType::Int,
            "BIGINT" => DataType::BigInt,
            "FLOAT" => DataType::Float,
            "DOUBLE" => DataType::Double,
            // In a query it has any number of digits.
            "DECIMAL" | "DEC" | "NUMERIC" if self.is_lenient && sizes.is_empty() => {
                DataType::Decimal(38, 18)
            }
            "DECIMAL" | "DEC" | "NUMERIC" => {
                let precision = size(0, 10, 1..=38)?;
                DataType::Decimal(precision, size(1, 0, 0..=precision.into())?)
            }
            "STRING" | "VARCHAR" | "CHAR" | "BYTES" | "VARBINARY" | "BINARY" => {
                let fixed = matches!(upper.as_str(), "CHAR" | "BINARY");
                length = sizes
                    .first()
                    .copied()
                    .or(fixed.then_some(1))
                    .map(|length| (length, fixed));
                if upper.contains('B') {
                    DataType::Bytes
                } else {
                    DataType::String
                }
            }
            "DATE" => DataType::Date,
            "TIME" => DataType::Time(size(0, 0, 0..=9)?),
            "TIMESTAMP" if !self.eat("WITH LOCAL TIME ZONE") => {
                DataType::Timestamp(size(0, 6, 0..=9)?)
            }
            "TIMESTAMP" | "TIMESTAMP_LTZ" => DataType::TimestampLtz(size(0, 6, 0..=9)?),
            "ROW" => {
                let fields = self.type_arguments(Self::field)?;
                let summary = |(name, declared): &(String, Declared)| {
                    format!("`{}` {}", name.replace('`', "``"), declared.full_summary())
                };
                members.extend(fields.iter().map(summary));
                types.extend(fields.iter().map(|(_, declared)| declared.clone()));
                let fields = fields.into_iter();
                DataType::Row(
                    fields
                        .map(|(name, declared)| declared.field(name))
                        .collect(),
                )
            }
            "ARRAY" | "MULTISET" | "MAP" => {
                let arguments = self.type_arguments(Self::data_type)?;
                members.extend(arguments.iter().map(Declared::full_summary));
                types.clone_from(&arguments);
                required_elements = arguments.last().map_or(0, |last| {
                    last.required_elements << 1 | u32::from(!last.nullable)
                });
                match (upper.as_str(), &arguments[..]) {
                    ("ARRAY", [element]) => DataType::array(element.data_type.clone()),
                    ("MULTISET", [element]) => DataType::Multiset(element.data_type.clone().into()),
                    ("MAP", [key, value]) => {
                        DataType::map(key.data_type.clone(), value.data_type.clone())
                    }
                    _ => {
                        return fail(
                            name.position,
                            format!("{upper} has the wrong number of types"),
                        );
                    }
                }
            }
            _ => return fail(name.position, format!("type {upper} is not supported")),
        };
        self.eat_any(&["PRECISION", "WITHOUT TIME ZONE"]);
        if matches!(upper.as_str(), "CHAR" | "VARCHAR") {
            self.clause("CHARACTER SET", Self::character_set)?;
        }
        let kind = if data_type == DataType::Bytes {
            "BINARY"
        } else {
            "CHAR"
        };
        let mut summary = match length {
            _ if !members.is_empty() => format!("{upper}<{}>", members.join(", ")),
            Some((length, true)) => format!("{kind}({length})"),
            Some((length, false)) if length < i32::MAX as usize => format!("VAR{kind}({length})"),
            _ if sizes.is_empty() && data_type == DataType::Decimal(38, 18) => {
                PLAIN_NUMERIC.to_owned()
            }
            _ => data_type.to_string(),
        };
        while let Some(suffix) = self.eat_any(&["ARRAY", "NOT NULL ARRAY"]) {
            self.deepen()?;
            let element = if suffix == "ARRAY" { "" } else { " NOT NULL" };
            types = vec![Declared {
                data_type: data_type.clone(),
                length,
                nullable: suffix == "ARRAY",
                required_elements,
                members: types,
                summary: summary.clone(),
                is_varchar: upper == "VARCHAR",
            }];
            summary = format!("ARRAY<{summary}{element}>");
            (data_type, length) = (DataType::array(data_type), None);
            required_elements = required_elements << 1 | u32::from(suffix != "ARRAY");
        }
        Ok(Declared {
            data_type,
            length,
            // In `RETURNING INT NULL ON ERROR`, the NULL is no part of the type.
            nullable: self.is("NULL ON") || self.eat_any(&["NOT NULL", "NULL"]) != Some("NOT NULL"),
            members: types,
            required_elements,
            summary,
            is_varchar: upper == "VARCHAR",
        })
    }

    /// Accepts Flink's default character set, which generated scripts spell out.
    fn character_set(&mut self) -> Result {
        let name = self.name()?;
        if name.text == "UTF-16LE" {
            Ok(())
        } else {
            fail(name.position, "only CHARACTER SET `UTF-16LE` is supported")
        }
    }

    /// The name that Flink has for a type of PostgreSQL.
    fn in_flinks_words<'a>(&mut self, name: &'a str) -> &'a str {
        match name {
            "TEXT" => "STRING",
            "BYTEA" => "BYTES",
            "BOOL" => "BOOLEAN",
            "INT2" => "SMALLINT",
            "INT4" => "INT",
            "INT8" => "BIGINT",
            "REAL" | "FLOAT4" => "FLOAT",
            "FLOAT" | "FLOAT8" => "DOUBLE",
            "TIMESTAMPTZ" => "TIMESTAMP_LTZ",
            "TIMESTAMP" if self.eat("WITH TIME ZONE") => "TIMESTAMP_LTZ",
            other => other,
        }
    }

    fn type_arguments<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let close = if self.expect_any(&["<", "("])? == "<" {
            ">"
        } else {
            ")"
        };
        let items = self.list(item)?;
        self.expect(close).map(|()| items)
    }

    fn field(&mut self) -> Result<(String, Declared)> {
        let (name, declared) = (self.name()?.text, self.data_type()?);
        // Its comment.
        self.take(Class::String);
        Ok((name, declared))
    }
}
