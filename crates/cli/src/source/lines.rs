//! Lines of a text, counted.

use std::io::{self, BufRead, Cursor, Read};

use super::Misread;
use crate::limits::LINE_BYTES_MAX;

/// Lines one after the other, without their ends.
pub(crate) struct Lines<R> {
    input: R,
    /// The whole text, if its lines end in CR alone, as old Macs wrote them.
    old_mac: Option<Cursor<Vec<u8>>>,
    number: u64,
}

impl<R: BufRead> Lines<R> {
    /// The lines of a text.
    pub(crate) fn new(input: R) -> Self {
        Self {
            input,
            old_mac: None,
            number: 0,
        }
    }

    /// The number of the line that was read last, from 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Reads a line over the one before; false when there is none.
    pub(crate) fn next(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        line.clear();
        self.number += 1;
        if let Some(text) = &mut self.old_mac {
            let read = text.read_until(b'\r', line)?;
            trim_end(line, b'\r');
            return Ok(read > 0);
        }
        let limit = u64::try_from(LINE_BYTES_MAX).unwrap_or(u64::MAX);
        let read = self.input.by_ref().take(limit).read_until(b'\n', line)?;
        if trim_end(line, b'\n') {
            trim_end(line, b'\r');
        } else if line.len() >= LINE_BYTES_MAX {
            let why = format!("the line is longer than {LINE_BYTES_MAX} bytes");
            return Err(Misread::new(why).into());
        } else if self.number == 1 && line.contains(&b'\r') {
            // Not one line feed in the whole text.
            self.number = 0;
            self.old_mac = Some(Cursor::new(std::mem::take(line)));
            return self.next(line);
        }
        Ok(read > 0)
    }

    /// What was not read yet.
    pub(crate) fn into_rest(self) -> impl BufRead {
        self.old_mac.unwrap_or_default().chain(self.input)
    }
}

fn trim_end(line: &mut Vec<u8>, end: u8) -> bool {
    let ends = line.last() == Some(&end);
    if ends {
        line.pop();
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        let mut lines = Lines::new(text.as_bytes());
        let mut line = Vec::new();
        let mut all = Vec::new();
        while lines.next(&mut line).unwrap() {
            all.push(String::from_utf8(line.clone()).unwrap());
        }
        let last = usize::try_from(lines.number()).unwrap();
        assert_eq!(last, all.len() + 1, "the end is looked for behind the last");
        all
    }

    #[test]
    fn lines_lose_their_end_and_the_last_needs_none() {
        assert_eq!(lines("a\r\n\nb c"), ["a", "", "b c"]);
        assert_eq!(lines("a\rb\n\rc"), ["a\rb", "\rc"]);
        assert_eq!(lines(""), [""; 0]);
    }

    #[test]
    fn old_macs_end_lines_in_another_way() {
        assert_eq!(lines("a\rb\r\rc"), ["a", "b", "", "c"]);
        assert_eq!(lines("a\rb\r"), ["a", "b"]);
    }
}
