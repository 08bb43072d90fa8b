//! The plain tokens of JSON. Each method returns `None` at anything else.

use serde::Deserialize;
use serde_json::value::RawValue;

/// A position in JSON text.
pub(super) struct Cursor<'a> {
    text: &'a str,
    at: usize,
}

/// `"name":`, prepared so that a short one is recognized with one comparison.
pub(super) struct Label {
    text: Vec<u8>,
    head: u128,
    mask: u128,
}

impl Label {
    pub(super) fn new(name: &str) -> Self {
        let text = format!("{}:", serde_json::Value::from(name)).into_bytes();
        let word = |map: fn(&u8) -> u8| {
            u128::from_le_bytes(std::array::from_fn(|at| text.get(at).map_or(0, map)))
        };
        Self {
            head: word(|byte| *byte),
            mask: word(|_| 0xff),
            text,
        }
    }
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    #[inline(always)]
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// The next byte behind white space.
    #[inline(always)]
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\r' | b'\n' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline(always)]
    fn eat(&mut self, byte: u8) -> Option<()> {
        let is_next = self.text.as_bytes().get(self.at) == Some(&byte) || self.peek()? == byte;
        is_next.then(|| self.at += 1)
    }

    #[inline(always)]
    pub(super) fn literal(&mut self, word: &'a str) -> Option<&'a str> {
        self.rest().strip_prefix(word.as_bytes())?;
        self.at += word.len();
        Some(word)
    }

    /// Calls `item` at each element of an array, or member of an object.
    #[inline(always)]
    pub(super) fn items(
        &mut self,
        [open, close]: [u8; 2],
        mut item: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.eat(open)?;
        let mut has_more = self.peek()? != close;
        while has_more {
            item(self)?;
            has_more = self.eat(b',').is_some();
        }
        self.eat(close)
    }

    #[inline(always)]
    pub(super) fn label(&mut self, label: &Label) -> Option<()> {
        self.peek()?;
        let is_next = match self.rest().first_chunk() {
            Some(head) if label.text.len() <= 16 => {
                u128::from_le_bytes(*head) & label.mask == label.head
            }
            _ => self.rest().starts_with(&label.text),
        };
        is_next.then(|| self.at += label.text.len())
    }

    /// A member's name and its colon.
    pub(super) fn name(&mut self) -> Option<&'a str> {
        self.peek()?;
        let name = self.string()?;
        self.eat(b':').map(|()| name)
    }

    /// A number, a boolean, or the content of a string. Otherwise the cursor stays.
    #[inline(always)]
    pub(super) fn scalar(&mut self) -> Option<&'a str> {
        match self.rest().first()? {
            b'"' => self.string(),
            b't' => self.literal("true"),
            b'f' => self.literal("false"),
            _ => {
                let start = self.at;
                self.at = self.text.len() - after_number(self.rest())?.len();
                self.text.get(start..self.at)
            }
        }
    }

    /// One without escapes.
    #[inline(always)]
    fn string(&mut self) -> Option<&'a str> {
        let (start, rest) = (self.at + 1, self.rest().strip_prefix(b"\"")?);
        let length = first_special(rest).filter(|at| rest[*at] == b'"')?;
        self.at = start + length + 1;
        self.text.get(start..start + length)
    }

    /// Any valid value.
    pub(super) fn any(&mut self) -> Option<&'a RawValue> {
        self.peek()?;
        let mut parser = serde_json::Deserializer::from_str(&self.text[self.at..]);
        let value = <&RawValue>::deserialize(&mut parser).ok()?;
        self.at += value.get().len();
        Some(value)
    }
}

/// Finds a quote, a backslash or a control character, eight bytes at a time.
#[inline(always)]
fn first_special(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // Flipping bit 1 moves the quote next to the control characters.
        let found = (below(word ^ (ONES * 2), 0x21) | below(word ^ (ONES * 0x5c), 1)) & (ONES << 7);
        if found != 0 {
            return Some(index * 8 + found.trailing_zeros() as usize / 8);
        }
    }
    let at = tail
        .iter()
        .position(|it| matches!(it, ..0x20 | b'"' | b'\\'))?;
    Some(words.len() * 8 + at)
}

#[inline(always)]
fn after_number(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = match bytes.strip_prefix(b"-").unwrap_or(bytes) {
        [b'0', rest @ ..] => rest,
        whole => after_digits(whole)?,
    };
    if let [b'.', fraction @ ..] = rest {
        rest = after_digits(fraction)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', power @ ..] | [b'e' | b'E', power @ ..] => after_digits(power),
        _ => Some(rest),
    }
}

#[inline(always)]
fn after_digits(bytes: &[u8]) -> Option<&[u8]> {
    let count = bytes.iter().take_while(|it| it.is_ascii_digit()).count();
    (count > 0).then(|| &bytes[count..])
}
