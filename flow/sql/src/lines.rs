//! Maps line and column positions to the text of a script.

use std::ops::Range;

use flow_plan::Position;
use thalweg_text::encoding::text_without_mark;

/// A script with the byte offset of each line.
pub(crate) struct Lines<'a> {
    script: &'a str,
    /// The offset of each line.
    starts: Vec<usize>,
}

impl<'a> Lines<'a> {
    pub(crate) fn new(script: &'a str) -> Self {
        let script = text_without_mark(script);
        let later = script.match_indices('\n').map(|(at, _)| at + 1);
        Self {
            script,
            starts: std::iter::once(0).chain(later).collect(),
        }
    }

    pub(crate) fn text(&self, range: Range<Position>) -> &'a str {
        &self.script[self.offset(range.start)..self.offset(range.end)]
    }

    pub(crate) fn rest(&self, start: Position) -> &'a str {
        &self.script[self.offset(start)..]
    }

    fn offset(&self, at: Position) -> usize {
        let start = self.starts[at.line - 1];
        let before = self.script[start..].chars().take(at.column - 1);
        start + before.map(char::len_utf8).sum::<usize>()
    }
}
