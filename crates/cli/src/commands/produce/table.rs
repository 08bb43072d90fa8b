//! Reads CSV for `produce`. To find the numeric columns, it reads the input twice.

use std::fs::File;
use std::io::{self, Read, Seek, Write};

use tempfile::SpooledTempFile;
use thalweg_text::csv::Row;

use super::source::{Emit, InputEvent, Opening};
use crate::record::{FieldSelection, RowReader, Typing, not_utf8};
use crate::source::{Delimiter, InputError, open_table};

/// The copy of a longer pipe is a temporary file.
const COPY_IN_MEMORY_BYTES: usize = 8 << 20;

/// How the rows of a table become records.
#[derive(Clone, Debug)]
pub(super) struct TableFormat {
    pub(super) fields: FieldSelection,
    pub(super) delimiter: Option<Delimiter>,
    pub(super) header: bool,
    pub(super) typing: Typing,
}

/// Keeps a copy of what is read from a pipe.
struct Recorder<R> {
    input: R,
    /// After a failure, the copy is incomplete.
    copy: io::Result<SpooledTempFile>,
    has_ended: bool,
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Ok(copy) = &mut self.copy else {
            return Ok(0);
        };
        let read = self.input.read(buffer)?;
        self.has_ended |= read == 0;
        if let Err(error) = copy.write_all(&buffer[..read]) {
            self.copy = Err(error);
        }
        Ok(read)
    }
}

impl TableFormat {
    pub(super) fn read_file(
        &self,
        opening: Opening,
        mut file: File,
        emit: Emit<'_>,
    ) -> Result<(), InputError> {
        let surveyed = self.survey(opening, &file);
        file.rewind()?;
        self.emit(opening, file, surveyed, emit)
    }

    pub(super) fn read_pipe(
        &self,
        opening: Opening,
        input: impl Read,
        emit: Emit<'_>,
    ) -> Result<(), InputError> {
        let mut recorder = Recorder {
            input,
            copy: Ok(SpooledTempFile::new(COPY_IN_MEMORY_BYTES)),
            has_ended: false,
        };
        let surveyed = self.survey(opening, &mut recorder);
        let mut copy = recorder.copy.map_err(|cause| {
            InputError::new(format!(
                "the input cannot be copied to a temporary file: {cause}"
            ))
            .fix("pass --file or --strings, or set TMPDIR")
        })?;
        copy.rewind()?;
        // A terminal would wait for more after its end.
        let rest = recorder
            .input
            .take(if recorder.has_ended { 0 } else { u64::MAX });
        self.emit(opening, copy.chain(rest), surveyed, emit)
    }

    /// Returns a reader that knows the types of the columns, if they depend on the rows. A mistake
    /// ends this pass, and the second one reports it.
    fn survey(&self, opening: Opening, input: impl Read) -> Option<RowReader> {
        let mut table = open_table(opening.lines(input).ok()?, self.delimiter).ok()?;
        let first = table.next().ok()??;
        let (mut reader, true) = self.reader(&first).ok()? else {
            return None;
        };
        if !self.header {
            reader.observe(&first);
        }
        while let Ok(Some(row)) = table.next() {
            reader.observe(&row);
        }
        Some(reader)
    }

    /// Returns the reader for a table with this first row, and whether it has to observe all rows.
    fn reader(&self, first: &Row) -> Result<(RowReader, bool), InputError> {
        // UTF-16 without a byte order mark would pass for UTF-8 with a NUL after each letter.
        if let Some(cell) = first.cells.iter().find(|cell| cell.text.contains(&0)) {
            return Err(not_utf8(first.line, &cell.text));
        }
        let mut reader = if self.header {
            // A declared column called `value` is no record's value.
            let is_row = first.cells.iter().all(|cell| {
                cell.is_blank()
                    || self
                        .typing
                        .declares(String::from_utf8_lossy(&cell.text).trim())
            });
            let fields = FieldSelection {
                whole: self.fields.whole || is_row,
                ..self.fields.clone()
            };
            RowReader::with_header(fields, first)?
        } else {
            RowReader::without_header(self.fields.clone(), first)
        };
        let needs_rows = reader.set_typing(&self.typing)?;
        Ok((reader, needs_rows))
    }

    fn emit(
        &self,
        opening: Opening,
        input: impl Read,
        surveyed: Option<RowReader>,
        emit: Emit<'_>,
    ) -> Result<(), InputError> {
        let mut table = open_table(opening.lines(input)?, self.delimiter)?;
        let Some(first) = table.next()? else {
            return Ok(());
        };
        let reader = match surveyed {
            Some(reader) => reader,
            None => self.reader(&first)?.0,
        };
        let mut next = if self.header {
            table.next()?
        } else {
            Some(first)
        };
        while let Some(row) = next {
            if let ([cell], None) = (row.cells.as_slice(), self.delimiter)
                && let Some(other) = table.other_delimiter(cell)
            {
                let reason = format!(
                    "line {} is ambiguous: it has one column, or several separated by {other}",
                    row.line
                );
                let fix = "pass --delimiter, or skip a title with --skip-lines";
                return Err(InputError::new(reason).fix(fix));
            }
            if !emit(InputEvent::Record(reader.read(&row)?)) {
                break;
            }
            next = table.next()?;
        }
        Ok(())
    }
}
