//! Reads the rows of CSV as spreadsheets and people write it.
//!
//! The crate `csv-core` lacks three things that this needs. It does not say whether a cell was
//! quoted, which tells NULL from empty text. It takes a quote after a space for text. And it reports
//! no unclosed quote, which then swallows the rest of the file.

use std::io::{self, BufRead};

/// One value of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    /// Its text, without the quotes.
    pub text: Vec<u8>,
    /// Whether it was between quotes.
    pub quoted: bool,
}

impl Cell {
    /// Whether the cell is unquoted and has only whitespace.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        !self.quoted && self.text.trim_ascii().is_empty()
    }
}

/// A row in which at least one cell is not blank.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The line in which it begins.
    pub line: u64,
    /// Its cells, of which there is at least one.
    pub cells: Vec<Cell>,
}

/// Why the next row cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct Error {
    /// The line of the mistake.
    pub line: u64,
    /// The mistake.
    pub cause: Cause,
}

/// What is wrong in a line.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// The input or the row's limit ends between quotes.
    #[error("a quote is not closed")]
    UnclosedQuote,
    /// A cell goes on after its closing quote.
    #[error("a closing quote is followed by text")]
    TextAfterQuote,
    /// The row has more bytes than this limit.
    #[error("the row is longer than {0} bytes")]
    TooLong(usize),
    /// The input has failed.
    #[error(transparent)]
    Unreadable(io::Error),
}

/// The reader's place in a cell.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unquoted,
    Quoted,
    /// After a quote, which closes the cell unless another follows.
    Closed,
}

/// Iterates over rows, and skips blank ones. Lines end with LF, CR or both. After text that
/// follows a quote, the rest of the line counts as a row.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    delimiter: u8,
    line: u64,
    row_bytes_max: usize,
}

impl<R: BufRead> Reader<R> {
    /// Starts to read an input whose first line has the number `line`.
    pub fn new(input: R, delimiter: u8, line: u64, row_bytes_max: usize) -> Self {
        Self {
            input,
            delimiter,
            line,
            row_bytes_max,
        }
    }

    fn peek(&mut self) -> Result<Option<u8>, Error> {
        match self.input.fill_buf() {
            Ok(bytes) => Ok(bytes.first().copied()),
            Err(error) => fail(self.line, Cause::Unreadable(error)),
        }
    }

    /// The cells up to the next line end outside of quotes, or `None` at the end of the input.
    fn cells(&mut self) -> Result<Option<Vec<Cell>>, Error> {
        let (mut cells, mut cell) = (Vec::new(), Cell::default());
        let (mut state, mut bytes, mut opened) = (State::Unquoted, 0, self.line);
        loop {
            let byte = match (self.peek()?, state) {
                (Some(byte), _) if bytes < self.row_bytes_max => byte,
                (_, State::Quoted) => return fail(opened, Cause::UnclosedQuote),
                (Some(_), _) => return fail(self.line, Cause::TooLong(self.row_bytes_max)),
                (None, _) if bytes == 0 => return Ok(None),
                (None, _) => break,
            };
            self.input.consume(1);
            bytes += 1;

            match (state, byte) {
                (State::Quoted, b'"') => state = State::Closed,
                (State::Quoted, _) => {
                    self.line += u64::from(byte == b'\n');
                    cell.text.push(byte);
                }
                (State::Closed, b'"') => {
                    cell.text.push(b'"');
                    state = State::Quoted;
                }
                _ if byte == self.delimiter => {
                    cells.push(std::mem::take(&mut cell));
                    state = State::Unquoted;
                }
                (_, b'\n' | b'\r') => {
                    self.line += 1;
                    if byte == b'\r' && self.peek()? == Some(b'\n') {
                        self.input.consume(1);
                    }
                    break;
                }
                (State::Closed, b' ' | b'\t') => {}
                (State::Closed, _) => return fail(self.line, Cause::TextAfterQuote),
                (State::Unquoted, b'"') if cell.is_blank() => {
                    cell.text.clear();
                    cell.quoted = true;
                    opened = self.line;
                    state = State::Quoted;
                }
                (State::Unquoted, _) => cell.text.push(byte),
            }
        }

        cells.push(cell);
        Ok(Some(cells))
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Row, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let line = self.line;
            match self.cells().transpose()? {
                Ok(cells) if cells.iter().all(Cell::is_blank) => {}
                cells => return Some(cells.map(|cells| Row { line, cells })),
            }
        }
    }
}

fn fail<T>(line: u64, cause: Cause) -> Result<T, Error> {
    Err(Error { line, cause })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shows each row after its line, with quoted cells in angle brackets.
    fn rows(text: &str) -> Result<Vec<String>, String> {
        let show_cell = |cell: &Cell| match String::from_utf8_lossy(&cell.text) {
            text if cell.quoted => format!("<{text}>"),
            text => text.into_owned(),
        };
        let show = |row: Row| {
            let cells: Vec<_> = row.cells.iter().map(show_cell).collect();
            format!("{}: {}", row.line, cells.join("|"))
        };
        Reader::new(text.as_bytes(), b',', 1, 30)
            .map(|row| row.map(show).map_err(|error| error.to_string()))
            .collect()
    }

    #[test]
    fn quotes_line_ends_and_empty_rows_are_understood() {
        let text = "a,b\r\n1,\"x, \"\"y\"\"\r\nz\" \r\n,\r\n\n2, \"\"\r3,5\" pipe";
        let expected = ["1: a|b", "2: 1|<x, \"y\"\r\nz>", "6: 2|<>", "7: 3|5\" pipe"];
        assert_eq!(rows(text).unwrap(), expected);
        assert_eq!(rows("").unwrap(), [""; 0]);
    }

    #[test]
    fn a_stray_quote_does_not_swallow_the_file() {
        let long = "x".repeat(31);
        for (text, error) in [
            ("a,b\n1,\"x\n2,y\n", "line 2: a quote is not closed"),
            (&format!("a\n\"\n{long}\""), "line 2: a quote is not closed"),
            (
                "a\n\"x\n2,\"y\"\n",
                "line 3: a closing quote is followed by text",
            ),
            (&long, "line 1: the row is longer than 30 bytes"),
        ] {
            assert_eq!(rows(text).unwrap_err(), error);
        }
    }
}
