//! The `print` and `blackhole` sinks.

use std::io::{ErrorKind, Write};

use flow_connector_api::table::{
    Capabilities, ConsoleAccess, Context, Output, Sink, TableConnector,
};
use flow_model::{Changelog, DataType, Options, Row, print_row};
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use flow_state::{Checkpoints, Error, Result};

const WRITE_ONLY: &str = "the connectors 'print' and 'blackhole' cannot be read";

/// The sink that prints each change on a line.
struct Print {
    prefix: String,
    to_stderr: bool,
    types: Vec<DataType>,
}

impl Print {
    fn parse(table: &Table) -> Result<Self, String> {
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

/// The sink that discards all rows.
struct Blackhole;

impl Sink for Blackhole {
    fn write(&mut self, _rows: Vec<Row>) -> Result<()> {
        Ok(())
    }
}

/// Prints each change to standard output or standard error.
pub struct PrintConnector;

impl TableConnector for PrintConnector {
    fn names(&self) -> &'static [&'static str] {
        &["print"]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Printed,
            has_lookups: false,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, _: &Table) -> Result<Changelog, String> {
        Err(WRITE_ONLY.to_owned())
    }

    fn check_sink(&self, table: &Table) -> Result<Changelog, String> {
        Print::parse(table).map(|_| Changelog::Retract)
    }

    fn open_sink(&self, table: &Table, _: &Context, _: &Checkpoints) -> Result<Box<dyn Sink>> {
        Ok(Box::new(Print::parse(table)?))
    }
}

/// Discards all rows.
pub struct BlackholeConnector;

impl TableConnector for BlackholeConnector {
    fn names(&self) -> &'static [&'static str] {
        &["blackhole"]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Discarded,
            has_lookups: false,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, _: &Table) -> Result<Changelog, String> {
        Err(WRITE_ONLY.to_owned())
    }

    fn check_sink(&self, _: &Table) -> Result<Changelog, String> {
        Ok(Changelog::Retract)
    }

    fn open_sink(&self, _: &Table, _: &Context, _: &Checkpoints) -> Result<Box<dyn Sink>> {
        Ok(Box::new(Blackhole))
    }

    fn guarantee(&self, _: &Table, _: &ClusterConfig) -> Result<&'static str, String> {
        Ok("discarded")
    }

    fn guarantee_without_state(&self) -> &'static str {
        "discarded"
    }
}
