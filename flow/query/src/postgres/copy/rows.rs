//! Splits the data of `COPY … FROM` into rows, by PostgreSQL's rules. Unlike those of a spreadsheet,
//! they skip no line: an empty one is a row with one NULL.

use bytes::{Buf, Bytes};

use super::{BINARY_HEADER, ESCAPES, Kind, Options};

/// The values of a row, of which NULL is `None`.
pub(super) type Cells = Vec<Option<Vec<u8>>>;

const TRUNCATED: &str = "the binary data ends inside a row";

pub(super) struct Rows {
    rest: Bytes,
    options: Options,
    /// The line that is read next. In the binary format, each row counts as one.
    pub(super) line: u64,
    /// How the first line has ended.
    line_end: Option<&'static [u8]>,
}

impl Rows {
    pub(super) fn new(mut rest: Bytes, options: Options) -> Result<Self, &'static str> {
        if options.kind != Kind::Binary {
            rest = rest.slice_ref(thalweg_text::encoding::without_mark(&rest));
        } else if rest.starts_with(BINARY_HEADER) {
            rest.advance(BINARY_HEADER.len());
        } else {
            return Err("the data does not start with the header of the binary format");
        }
        let mut rows = Self {
            rest,
            options,
            line: 1,
            line_end: None,
        };
        if rows.options.has_header && rows.options.kind != Kind::Binary {
            rows.next(usize::MAX)?;
        }
        Ok(rows)
    }

    /// Returns the next row, or its first `width` values and one more if it has too many.
    pub(super) fn next(&mut self, width: usize) -> Result<Option<Cells>, &'static str> {
        if self.options.kind == Kind::Binary {
            return self.binary();
        } else if matches!(&self.rest[..], b"" | b"\\." | b"\\.\n" | b"\\.\r\n") {
            return Ok(None);
        }
        let mut cells = Vec::new();
        loop {
            let (length, text) = match self.options.kind {
                Kind::Csv => self.csv_cell()?,
                Kind::Text | Kind::Binary => self.text_cell()?,
            };
            let written = self.rest.split_to(length);
            self.line += written.iter().filter(|it| **it == b'\n').count() as u64;
            if cells.len() <= width {
                cells.push((written != self.options.null()).then_some(text));
            }
            let end: &[u8] = match self.rest[..] {
                [] => return Ok(Some(cells)),
                [b'\r', b'\n', ..] => b"\r\n",
                [b'\r', ..] => b"\r",
                [b'\n', ..] => b"\n",
                _ => {
                    self.rest.advance(1);
                    continue;
                }
            };
            if *self.line_end.get_or_insert(end) != end {
                return Err(
                    "the line ends differently than the first; quote or escape the line breaks in values",
                );
            }
            self.rest.advance(end.len());
            self.line += 1;
            return Ok(Some(cells));
        }
    }

    fn ends_cell(&self, byte: u8) -> bool {
        matches!(byte, b'\n' | b'\r') || char::from(byte) == self.options.delimiter()
    }

    /// Returns the length of the next cell, and its value. Quotes may open anywhere in it.
    fn csv_cell(&self) -> Result<(usize, Vec<u8>), &'static str> {
        let (quote, escape) = (self.options.quote() as u8, self.options.escape() as u8);
        let (mut rest, mut text, mut is_quoted) = (&self.rest[..], Vec::new(), false);
        loop {
            match *rest {
                [] if is_quoted => return Err("a quote is not closed"),
                [first, second, ..]
                    if is_quoted && first == escape && [quote, escape].contains(&second) =>
                {
                    text.push(second);
                    rest.advance(1);
                }
                [byte, ..] if byte == quote => is_quoted = !is_quoted,
                [byte, ..] if is_quoted || !self.ends_cell(byte) => text.push(byte),
                _ => return Ok((self.rest.len() - rest.len(), text)),
            }
            rest.advance(1);
        }
    }

    /// The same for the text format, in which `a\tb\101\x42` is `a`, a tab and `bAB`.
    fn text_cell(&self) -> Result<(usize, Vec<u8>), &'static str> {
        // The value and the count of the leading digits, up to `most`.
        let number = |bytes: &[u8], radix: u32, most: usize| {
            let digits = bytes.iter().take(most);
            let digits = digits.map_while(|it| char::from(*it).to_digit(radix));
            digits.fold((0, 0), |(sum, count), it| (sum * radix + it, count + 1))
        };
        let (mut rest, mut text) = (&self.rest[..], Vec::new());
        loop {
            let (byte, length) = match *rest {
                [b'\\', b'.', ..] => return Err("data follows the end marker \\."),
                [b'\\', b'0'..=b'7', ..] => {
                    let (value, count) = number(&rest[1..], 8, 3);
                    (value as u8, 1 + count)
                }
                [b'\\', b'x', digit, ..] if digit.is_ascii_hexdigit() => {
                    let (value, count) = number(&rest[2..], 16, 2);
                    (value as u8, 2 + count)
                }
                [b'\\', letter, ..] => {
                    let known = ESCAPES.1.find(char::from(letter));
                    (known.map_or(letter, |at| ESCAPES.0.as_bytes()[at]), 2)
                }
                [byte, ..] if !self.ends_cell(byte) => (byte, 1),
                _ => return Ok((self.rest.len() - rest.len(), text)),
            };
            text.push(byte);
            rest.advance(length);
        }
    }

    fn binary(&mut self) -> Result<Option<Cells>, &'static str> {
        // pgx sends no trailer.
        if matches!(&self.rest[..], b"" | b"\xff\xff") {
            return Ok(None);
        }
        let count = self.rest.try_get_i16().map_err(|_| TRUNCATED)?;
        if count < 0 {
            return Err("data follows the end marker");
        }
        self.line += 1;
        let mut cell = || match self.rest.try_get_i32().map_err(|_| TRUNCATED)? {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) if length <= self.rest.len() => {
                    Ok(Some(self.rest.split_to(length).to_vec()))
                }
                _ => Err(TRUNCATED),
            },
        };
        let cells: Result<Cells, _> = (0..count).map(|_| cell()).collect();
        cells.map(Some)
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;

    fn options(kind: Kind, escape: Option<char>) -> Options {
        Options {
            kind,
            escape,
            ..Options::default()
        }
    }

    fn read(data: Bytes, options: Options) -> Result<Vec<Cells>, &'static str> {
        let mut rows = Rows::new(data, options)?;
        std::iter::from_fn(|| rows.next(9).transpose()).collect()
    }

    #[test]
    fn what_copy_writes_is_read_back() {
        let mut rng = fastrand::Rng::with_seed(1);
        let pieces = [
            "\"", "'", "\\", ".", "N", ",", "\t", "\n", "\r", " ", "é", "x41",
        ];
        for _ in 0..3000 {
            let formats = [
                (Kind::Text, None),
                (Kind::Csv, None),
                (Kind::Csv, Some('\\')),
            ];
            let (kind, escape) = formats[rng.usize(..3)];
            let (mut data, mut expected) = (BytesMut::new(), Vec::new());
            for _ in 0..rng.usize(..4) {
                let row = Vec::from_iter((0..rng.usize(1..4)).map(|_| {
                    let text = (0..rng.usize(..4)).map(|_| pieces[rng.usize(..pieces.len())]);
                    Some(String::from_iter(text)).filter(|_| rng.u8(..5) > 0)
                }));
                options(kind, escape).write_line(&mut data, &row);
                expected.push(Vec::from_iter(
                    row.into_iter().map(|it| it.map(String::into_bytes)),
                ));
            }
            let data = data.freeze();
            let actual = read(data.clone(), options(kind, escape));
            assert_eq!(actual, Ok(expected), "{data:?}");
        }
    }

    #[test]
    fn any_data_gives_no_more_rows_than_bytes() {
        let (mut rng, alphabet) = (fastrand::Rng::with_seed(2), b"\0\0\0\x01\xff\\\"x7.,\n\r");
        for _ in 0..10_000 {
            let kind = [Kind::Text, Kind::Csv, Kind::Binary][rng.usize(..3)];
            let header = if kind == Kind::Binary {
                BINARY_HEADER
            } else {
                b""
            };
            let body =
                Vec::from_iter((0..rng.usize(..16)).map(|_| alphabet[rng.usize(..alphabet.len())]));
            let rows = read([header, &body].concat().into(), options(kind, None));
            assert!(rows.unwrap_or_default().len() <= body.len(), "{body:?}");
        }
    }
}
