//! Finds the delimiter of a CSV input, and reads its rows.

use std::io::{BufRead, Cursor, Read};
use std::str::FromStr;

use thalweg_text::csv::{self, Cause, Cell, Row};

use super::{InputError, Lines};
use crate::limits::LINE_BYTES_MAX;

/// The delimiters that are detected automatically.
const COMMON_DELIMITERS: [Delimiter; 4] = [
    Delimiter(b','),
    Delimiter(b';'),
    Delimiter(b'\t'),
    Delimiter(b'|'),
];

/// The separator between cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delimiter(u8);

impl Delimiter {
    pub(crate) const COMMA: Self = Self(b',');

    pub(crate) fn byte(self) -> u8 {
        self.0
    }

    /// The delimiter as it is written on the command line.
    fn shown(self) -> String {
        match self.0 {
            b'\t' => "tab".to_owned(),
            other => format!("'{}'", char::from(other)),
        }
    }

    /// Counts the cells of a row, respecting quotes.
    fn cells_in(self, row: &[u8]) -> usize {
        let mut quoted = false;
        let delimiters = row.iter().filter(|&&byte| {
            quoted ^= byte == b'"';
            byte == self.0 && !quoted
        });
        delimiters.count() + 1
    }
}

impl FromStr for Delimiter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.as_bytes()) {
            ("tab" | "\\t", _) => Ok(Self(b'\t')),
            (_, [byte]) if !matches!(byte, b'"' | b'\n' | b'\r') && byte.is_ascii() => {
                Ok(Self(*byte))
            }
            _ => Err("expected one character, or the word tab".to_owned()),
        }
    }
}

/// The rows of an input that are not blank.
pub(crate) struct Table<R> {
    rows: csv::Reader<R>,
    delimiter: Delimiter,
}

/// Reads the remaining input as CSV. Without a delimiter, detects it from the first rows.
pub(crate) fn open(
    lines: Lines<impl BufRead>,
    delimiter: Option<Delimiter>,
) -> Result<Table<impl BufRead>, InputError> {
    let mut line = lines.number() + 1;
    let mut input = lines.into_rest();

    let mut head = Vec::new();
    let mut chosen = delimiter;
    if chosen.is_none() {
        while head.trim_ascii().is_empty() && raw_row(&mut input, &mut head)? {}
        let first = head.len();
        // Excel declares the delimiter in a `sep=` line.
        if let Some([byte]) = head.trim_ascii().strip_prefix(b"sep=") {
            chosen = Some(Delimiter(*byte));
            line += u64::try_from(head.iter().filter(|byte| **byte == b'\n').count()).unwrap_or(1);
            head.clear();
        } else {
            let mut present: Vec<Delimiter> = COMMON_DELIMITERS
                .into_iter()
                .filter(|candidate| candidate.cells_in(&head) > 1)
                .collect();
            if present.len() > 1 && raw_row(&mut input, &mut head)? {
                let (one, two) = head.split_at(first);
                present.retain(|candidate| candidate.cells_in(one) == candidate.cells_in(two));
            }
            chosen = match present.as_slice() {
                [] if head.len() == first => Some(Delimiter::COMMA),
                [one] => Some(*one),
                _ => {
                    let reason = format!("cannot detect the CSV delimiter from line {line}");
                    return Err(InputError::new(reason).fix("specify it, as in --delimiter ';'"));
                }
            };
        }
    }

    let delimiter = chosen.unwrap_or(Delimiter::COMMA);
    let input = Cursor::new(head).chain(input);
    let rows = csv::Reader::new(input, delimiter.0, line, LINE_BYTES_MAX);
    Ok(Table { rows, delimiter })
}

/// Appends one unparsed row, with its terminator. Returns false at the end of the input.
fn raw_row(input: &mut impl BufRead, row: &mut Vec<u8>) -> Result<bool, InputError> {
    let mut quoted = false;
    let before = row.len();
    while let Some(&byte) = input.fill_buf()?.first() {
        input.consume(1);
        row.push(byte);
        quoted ^= byte == b'"';
        if (!quoted && matches!(byte, b'\n' | b'\r')) || row.len() > LINE_BYTES_MAX {
            break;
        }
    }
    Ok(row.len() > before)
}

impl<R: BufRead> Table<R> {
    /// The next row; none at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Row>, InputError> {
        self.rows.next().transpose().map_err(|error| {
            let refusal = InputError::new(error.to_string());
            match error.cause {
                Cause::UnclosedQuote | Cause::TextAfterQuote => refusal
                    .fix("close each quote, and write one that belongs to the text as \"\" inside quotes"),
                Cause::TooLong(_) | Cause::Unreadable(_) => refusal,
            }
        })
    }

    /// Finds another common delimiter in an unquoted cell, which suggests that the wrong one was
    /// detected.
    pub(crate) fn other_delimiter(&self, cell: &Cell) -> Option<String> {
        let others = COMMON_DELIMITERS
            .into_iter()
            .filter(|candidate| *candidate != self.delimiter);
        let mut found = others.filter(|other| !cell.quoted && cell.text.contains(&other.0));
        found.next().map(Delimiter::shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Result<Vec<Vec<String>>, InputError> {
        let mut table = open(Lines::new(text.as_bytes()), None)?;
        let mut rows = Vec::new();
        while let Some(row) = table.next()? {
            let cells = row.cells.into_iter();
            rows.push(
                cells
                    .map(|cell| String::from_utf8(cell.text).unwrap())
                    .collect(),
            );
        }
        Ok(rows)
    }

    #[test]
    fn delimiter_is_detected_or_must_be_specified() {
        for (text, cells) in [
            ("a;b\n1;2,5", ["1", "2,5"]),
            ("a\tb\n1\t2,5;", ["1", "2,5;"]),
            ("a|b\n1|x", ["1", "x"]),
            ("sep=;\na;b\n1;2", ["1", "2"]),
            ("a;b (x, y)\n1;2", ["1", "2"]),
            ("\"a,b\";c\n1;2", ["1", "2"]),
        ] {
            let rows = rows(text).unwrap();
            assert_eq!(rows.last().unwrap(), &cells, "{text:?}");
        }
        let unclear = rows("a;b,c\n1;2,3").unwrap_err();
        assert!(unclear.fix.unwrap().contains("--delimiter"));
        assert_eq!(rows("mail\nx@y").unwrap().len(), 2);
    }

    #[test]
    fn delimiters_are_one_character() {
        assert_eq!("tab".parse(), Ok(Delimiter(b'\t')));
        assert_eq!(";".parse(), Ok(Delimiter(b';')));
        for bad in ["", "\"", "ab", "ä"] {
            assert!(bad.parse::<Delimiter>().is_err(), "{bad:?}");
        }
    }
}
