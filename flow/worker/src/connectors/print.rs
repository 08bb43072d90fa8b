//! The `print` and `blackhole` sinks.

use std::io::{ErrorKind, Write};

use flow_model::{DataType, Row, print_row};
use flow_plan::Table;

use super::Sink;
use crate::{Error, Result};

pub(super) struct Print {
    prefix: String,
    to_stderr: bool,
    types: Vec<DataType>,
}

impl Print {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        Ok(Self {
            prefix: table
                .options
                .get("print-identifier")
                .map(|name| format!("{name}> "))
                .unwrap_or_default(),
            to_stderr: table.options.flag("standard-error", false)?,
            types: table
                .columns
                .iter()
                .map(|column| column.data_type.clone())
                .collect(),
        })
    }
}

impl Sink for Print {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        let mut text = Vec::new();
        for row in &rows {
            text.extend_from_slice(self.prefix.as_bytes());
            print_row(&mut text, row, &self.types);
            text.push(b'\n');
        }
        let written = if self.to_stderr {
            std::io::stderr().write_all(&text)
        } else {
            std::io::stdout().write_all(&text)
        };
        written.map_err(|cause| match cause.kind() {
            ErrorKind::BrokenPipe => Error::Stopped,
            _ => Error::Failed(format!("cannot print: {cause}")),
        })
    }
}

/// Hands the rows of a query to the shell, which prints them.
impl Sink for tokio::sync::mpsc::Sender<Vec<Row>> {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        self.blocking_send(rows).map_err(|_| Error::Stopped)
    }
}

pub(super) struct Blackhole;

impl Sink for Blackhole {
    fn write(&mut self, _rows: Vec<Row>) -> Result<()> {
        Ok(())
    }
}
