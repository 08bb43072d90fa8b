//! Cuts a stream of bytes at a delimiter.

use memchr::memmem::Finder;

use crate::RECORD_BYTES_MAX;

/// A line, or why it cannot be a record.
pub type Line = Result<Vec<u8>, String>;

/// Splits chunks of bytes into lines, and keeps the incomplete last line.
pub struct Lines {
    /// The finder of the delimiter, or `None` for any line end: LF, CRLF or CR.
    delimiter: Option<Finder<'static>>,
    buffer: Vec<u8>,
    /// No delimiter starts before this byte of the buffer.
    searched: usize,
    /// The last line ended with CR, so an LF may still belong to it.
    after_return: bool,
    /// The start of the present line was dropped, because the line is too long.
    is_too_long: bool,
}

impl Lines {
    /// Splits at `delimiter`, or at line ends if there is none.
    pub fn new(delimiter: Option<&str>) -> Self {
        let delimiter = delimiter.filter(|text| *text != "\n");
        Self {
            delimiter: delimiter.map(|text| Finder::new(text).into_owned()),
            buffer: Vec::new(),
            searched: 0,
            after_return: false,
            is_too_long: false,
        }
    }

    /// The lines that `bytes` complete, also empty ones.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<Line> {
        self.buffer.extend_from_slice(bytes);
        let width = self.delimiter.as_ref().map_or(1, |f| f.needle().len());
        let (mut lines, mut start) = (Vec::new(), 0);
        while let Some(distance) = match &self.delimiter {
            Some(finder) => finder.find(&self.buffer[self.searched..]),
            None => memchr::memchr2(b'\n', b'\r', &self.buffer[self.searched..]),
        } {
            let end = self.searched + distance;
            if self.is_too_long || !(self.after_return && end == start && self.buffer[end] == b'\n')
            {
                lines.push(self.line(start..end));
            }
            self.after_return = self.delimiter.is_none() && self.buffer[end] == b'\r';
            (start, self.searched) = (end + width, end + width);
        }
        self.buffer.drain(..start);
        self.searched = self.buffer.len().saturating_sub(width - 1);
        if self.buffer.len() > RECORD_BYTES_MAX {
            self.buffer.drain(..self.searched);
            (self.searched, self.is_too_long) = (0, true);
        }
        lines
    }

    fn line(&mut self, range: std::ops::Range<usize>) -> Line {
        if std::mem::take(&mut self.is_too_long) || range.len() > RECORD_BYTES_MAX {
            return Err("the line is longer than 16 MiB".to_owned());
        }
        Ok(self.buffer[range].to_vec())
    }

    /// What follows the last delimiter.
    pub fn finish(&mut self) -> Line {
        self.line(0..self.buffer.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_do_not_depend_on_how_the_bytes_arrive() {
        for (delimiter, text) in [(None, "a\r\n\nbc\rd"), (Some("<>"), "a<><>bc<>d")] {
            for size in 1..=text.len() {
                let mut lines = Lines::new(delimiter);
                let pieces = text.as_bytes().chunks(size);
                let mut all: Vec<_> = pieces.flat_map(|bytes| lines.push(bytes)).collect();
                all.push(lines.finish());
                assert_eq!(all, ["a", "", "bc", "d"].map(|line| Ok(line.into())));
            }
        }
    }

    #[test]
    fn only_the_line_that_is_too_long_is_lost() {
        let mut lines = Lines::new(None);
        assert_eq!(lines.push(b"a\r"), [Ok(b"a".into())]);
        assert_eq!(lines.push(&vec![b'x'; RECORD_BYTES_MAX + 1]), []);
        let too_long = Err("the line is longer than 16 MiB".to_owned());
        assert_eq!(lines.push(b"\nb\n"), [too_long, Ok(b"b".into())]);
    }
}
