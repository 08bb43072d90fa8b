//! Writes one new file. As in Flink, it is never continued or replaced, so its job cannot restart.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use flow_connector_api::table::Sink;
use flow_model::{Changelog, DataType, Row, print_value};
use flow_plan::{Plan, Position, Table};
use flow_state::epoch::Epoch;
use flow_state::{Error, Result, allowed_paths};

use super::{LegacyCsv, is_legacy_csv};

const ADVICE: &str = "declare it with 'connector', 'path' and 'format'";

pub(crate) fn check_sink(table: &Table) -> Result<Changelog, String> {
    if LegacyCsv::parse(table)?.has_header {
        Err("a table with 'format.ignore-first-line' cannot be written".to_owned())
    } else if !table.partition_keys.is_empty() {
        Err(format!(
            "a table with 'connector.type' has no partitions; {ADVICE}"
        ))
    } else {
        Ok(Changelog::Append)
    }
}

/// With several tasks, Flink would write a directory with a file for each.
pub(crate) fn check_parallelism(plan: &Plan) -> Result<(), (Position, String)> {
    let is_parallel = plan.settings.parallelism.is_some_and(|count| count > 1);
    let mut tables = plan.sinks.iter().map(|sink| &sink.table);
    match tables.find(|table| is_legacy_csv(&table.options)) {
        Some(table) if is_parallel => Err((
            table.position,
            format!("a table with 'connector.type' cannot be written in parallel; {ADVICE}"),
        )),
        _ => Ok(()),
    }
}

/// The sink that writes a legacy CSV table.
pub(crate) struct CsvSink {
    path: PathBuf,
    file: File,
    delimiter: String,
    types: Vec<DataType>,
}

impl CsvSink {
    pub(crate) fn open(table: &Table) -> Result<Self> {
        let LegacyCsv {
            path, delimiter, ..
        } = LegacyCsv::parse(table)?;
        allowed_paths::check(&path).map_err(Error::file("create", &path))?;
        let file = path
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| File::create_new(&path))
            .map_err(Error::file("create", &path))?;
        Ok(Self {
            path,
            file,
            delimiter: delimiter.to_owned(),
            types: Vec::from_iter(table.columns.iter().map(|it| it.data_type.clone())),
        })
    }
}

impl Sink for CsvSink {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        let mut text = Vec::new();
        for row in &rows {
            for (index, (value, data_type)) in row.values.iter().zip(&self.types).enumerate() {
                if index > 0 {
                    text.extend_from_slice(self.delimiter.as_bytes());
                }
                if !value.is_null() {
                    print_value(&mut text, value, data_type);
                }
            }
            text.push(b'\n');
        }
        self.file
            .write_all(&text)
            .map_err(Error::file("write", &self.path))
    }

    fn flush(&mut self, _: &mut Epoch) -> Result<()> {
        self.file
            .sync_data()
            .map_err(Error::file("write", &self.path))
    }
}
