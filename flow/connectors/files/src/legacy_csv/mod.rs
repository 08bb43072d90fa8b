//! A file that is declared with Flink's legacy options, `'connector.type' = 'filesystem'` and
//! `'format.type' = 'csv'`. It is the only table of files in which Flink can look rows up.
//!
//! Its dialect is not that of the format `csv`: quotes are ordinary text, an empty number is NULL,
//! and cells beyond the last column are ignored.

mod connector;
mod lookup;
mod scan;
mod sink;

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use flow_model::{DataType, Options, Value, number};
use flow_plan::Table;
use flow_state::{Error, Result, allowed_paths};
use thalweg_text::encoding::text_without_mark;

pub use connector::LegacyCsvConnector;

use crate::filesystem::local_path;

/// The whole file is held in memory.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The validated options of a table.
pub(super) struct LegacyCsv<'a> {
    table: &'a Table,
    path: PathBuf,
    delimiter: &'a str,
    has_header: bool,
}

impl<'a> LegacyCsv<'a> {
    pub(super) fn parse(table: &'a Table) -> Result<Self, String> {
        let options = &table.options;
        options.required("format.type")?;
        options.choice("format.type", &["csv"])?;
        let path = options.required("connector.path")?;
        let path = path
            .strip_prefix("file://")
            .or(path.strip_prefix("file:"))
            .unwrap_or(path);
        if path.contains("://") {
            return Err("option 'connector.path' must name a local file".to_owned());
        }
        let delimiter = options.get("format.field-delimiter").unwrap_or(",");
        if delimiter.is_empty() {
            return Err("option 'format.field-delimiter' must not be empty".to_owned());
        }
        let has_header = options.flag("format.ignore-first-line", false)?;
        check_fields(table)?;
        if let Some(option) = options.unread().first() {
            return Err(format!("the legacy option '{option}' is not supported"));
        }

        let is_supported =
            |it: &DataType| it.is_integer() || matches!(it, DataType::String | DataType::Double);
        if let Some(column) = table.columns.iter().find(|it| !is_supported(&it.data_type)) {
            return Err(format!(
                "column `{}`: a table with 'connector.type' can have integers, DOUBLE and STRING",
                column.name
            ));
        }
        Ok(Self {
            table,
            path: path.into(),
            delimiter,
            has_header,
        })
    }

    fn read(&self) -> Result<String> {
        let mut bytes = Vec::new();
        allowed_paths::check(&self.path)
            .and_then(|()| File::open(&self.path))
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(Error::file("read", &self.path))?;
        let text = if bytes.len() as u64 > FILE_BYTES_MAX {
            Err(format!("it has more than {} MiB", FILE_BYTES_MAX >> 20))
        } else {
            String::from_utf8(bytes).map_err(|_| "it is not in UTF-8".to_owned())
        };
        text.map_err(Error::file("read", &self.path))
    }

    fn rows(&self, text: &str) -> Result<Vec<Vec<Value>>, String> {
        let text = text.replace("\r\n", "\n");
        let lines = text_without_mark(&text).split_terminator(['\n', '\r']);

        let mut rows = Vec::new();
        for (line, number) in lines.zip(1..).skip(self.has_header.into()) {
            match self.row(line) {
                Ok(row) => rows.push(row),
                Err(_) if line.trim().is_empty() => {}
                Err(cause) => return Err(format!("{}:{number}: {cause}", self.path.display())),
            }
        }
        Ok(rows)
    }

    fn row(&self, line: &str) -> Result<Vec<Value>, String> {
        let (cells, mut row) = (line.split(self.delimiter), Vec::new());
        if let Some(column) = self.table.columns.get(cells.clone().count()) {
            return Err(format!(
                "column `{}` is missing; check 'format.field-delimiter'",
                column.name
            ));
        }

        for (column, cell) in self.table.columns.iter().zip(cells) {
            let (name, data_type) = (&column.name, &column.data_type);
            let value = match data_type {
                DataType::String => Some(cell.into()),
                _ if cell.is_empty() => Some(Value::Null),
                DataType::Double => number::parse_double(cell, data_type).map(Value::from),
                _ => number::parse_int(cell, data_type).map(Value::from),
            };
            row.push(value.ok_or_else(|| {
                let cell = &cell[..cell.floor_char_boundary(60)];
                let hint = match cell {
                    _ if cell.contains('"') => "; quotes are ordinary text with 'format.type'",
                    _ if cell.eq_ignore_ascii_case(name) => {
                        "; 'format.ignore-first-line' skips one line"
                    }
                    _ => "",
                };
                format!("column `{name}`: {cell:?} is not a valid {data_type}{hint}")
            })?);
        }
        Ok(row)
    }
}

/// As in Flink, `format.fields` can only repeat the types of the columns, under any names.
fn check_fields(table: &Table) -> Result<(), String> {
    let options = &table.options;
    if !options
        .iter()
        .any(|(key, _)| key.starts_with("format.fields."))
    {
        return Ok(());
    }

    for (index, column) in table.columns.iter().enumerate() {
        let key = |part| format!("format.fields.{index}.{part}");
        let name = options.required(&key("name"))?;
        let text = match options.get(&key("data-type")) {
            Some(text) => text,
            None => options.required(&key("type"))?,
        };
        if !flow_sql::field(name, text).is_ok_and(|it| it.data_type == column.data_type) {
            return Err(format!(
                "'format.fields.{index}' has the type {text}, but column `{}` is {}",
                column.name, column.data_type
            ));
        }
    }
    Ok(())
}

/// Whether the path of one table contains that of the other, with either kind of options.
pub(super) fn share_files(source: &Table, sink: &Table) -> bool {
    let path = |table: &Table| {
        let mut keys = ["connector.path", "path"].into_iter();
        local_path(keys.find_map(|key| table.options.get(key))?).ok()
    };
    let paths = path(source).zip(path(sink));
    paths.is_some_and(|(read, written)| read.starts_with(&written) || written.starts_with(&read))
}

fn is_legacy_csv(options: &Options) -> bool {
    options.get("connector").is_none() && options.get("connector.type") == Some("filesystem")
}
