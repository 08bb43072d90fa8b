//! Results as text, written as they arrive.

use datafusion::arrow::array::{RecordBatch, StructArray};
use datafusion::arrow::datatypes::SchemaRef;
use unicode_width::UnicodeWidthStr;

use crate::Result;
use crate::text::{json, text};

/// A table's columns are aligned over this many rows at a time.
const PAGE_ROWS: usize = 1000;
/// Longer values are shown whole, but do not widen the other rows.
const PADDING_MAX: usize = 120;

/// How a result is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Aligned columns and a row count.
    Table,
    /// One object on each line.
    Json,
    /// RFC 4180 with a header. NULL is an empty field, and an empty string is quoted.
    Csv,
}

/// Formats one result. Each method returns the text to print next.
pub struct Printer {
    format: Format,
    schema: SchemaRef,
    /// Formatted cells that are not yet printed, starting with the header.
    pending: Vec<Vec<String>>,
    widths: Vec<usize>,
    has_started: bool,
    rows: usize,
}

impl Printer {
    /// Starts a result with these columns.
    pub fn new(format: Format, schema: SchemaRef) -> Self {
        let header: Vec<_> = schema
            .fields()
            .iter()
            .map(|field| cell(format, Some(field.name().clone())))
            .collect();
        Self {
            format,
            schema,
            widths: vec![0; header.len()],
            pending: Vec::from_iter((format != Format::Json).then_some(header)),
            has_started: false,
            rows: 0,
        }
    }

    /// Takes rows, and may hold them back.
    pub fn push(&mut self, batch: &RecordBatch) -> Result<String> {
        let objects = StructArray::from(batch.clone());
        for row in 0..batch.num_rows() {
            self.pending.push(match self.format {
                Format::Json => vec![json(&objects, row)?],
                format => batch
                    .columns()
                    .iter()
                    .map(|column| Ok(cell(format, text(column, row)?)))
                    .collect::<Result<_>>()?,
            });
        }
        self.rows += batch.num_rows();
        Ok(
            if self.format == Format::Table && self.pending.len() < PAGE_ROWS {
                String::new()
            } else {
                self.flush()
            },
        )
    }

    /// The rows that were held back.
    pub fn flush(&mut self) -> String {
        let rows = std::mem::take(&mut self.pending);
        if self.format != Format::Table {
            return rows.iter().map(|row| row.join(",") + "\n").collect();
        }
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = cell.width().clamp(*width, PADDING_MAX);
            }
        }
        let mut out = String::new();
        for row in rows {
            let cells = row
                .into_iter()
                .zip(&self.widths)
                .zip(self.schema.fields())
                .map(|((cell, width), field)| {
                    let padding = " ".repeat(width.saturating_sub(cell.width()));
                    if field.data_type().is_numeric() {
                        padding + &cell
                    } else {
                        cell + &padding
                    }
                });
            out += cells.collect::<Vec<_>>().join(" | ").trim_end();
            out.push('\n');
            if !std::mem::replace(&mut self.has_started, true) {
                let rules: Vec<_> = self.widths.iter().map(|width| "-".repeat(*width)).collect();
                out += &(rules.join("-+-") + "\n");
            }
        }
        out
    }

    /// The rest of the result.
    pub fn finish(mut self) -> String {
        match (self.format, self.rows) {
            (Format::Table, 1) => self.flush() + "(1 row)\n",
            (Format::Table, rows) => format!("{}({rows} rows)\n", self.flush()),
            _ => self.flush(),
        }
    }
}

/// The values of a row as text. None is NULL.
pub fn row_text(batch: &RecordBatch, row: usize) -> Result<Vec<Option<String>>> {
    batch.columns().iter().map(|it| text(it, row)).collect()
}

fn cell(format: Format, text: Option<String>) -> String {
    match (format, text) {
        (Format::Table, None) => "NULL".to_owned(),
        // Records must not control the terminal.
        (Format::Table, Some(text)) if text.contains(char::is_control) => text
            .chars()
            .map(|c| {
                if c.is_control() {
                    c.escape_default().to_string()
                } else {
                    c.to_string()
                }
            })
            .collect(),
        (Format::Csv, Some(text)) if text.is_empty() || text.contains([',', '"', '\n', '\r']) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        (_, text) => text.unwrap_or_default(),
    }
}
