//! JSON syntax. Every method returns `None` at malformed text, with the cursor near the fault.

use std::borrow::Cow;

/// The deepest nesting of arrays and objects, as in Flink.
const DEPTH_MAX: usize = 1_000;

pub(super) struct Scanner<'a> {
    pub(super) text: &'a str,
    pub(super) at: usize,
}

/// `"name":`, prepared so that a short one is recognized with one comparison.
#[derive(Debug)]
pub(super) struct Label {
    text: Vec<u8>,
    head: u128,
    mask: u128,
}

impl Label {
    pub(super) fn new(text: Vec<u8>) -> Self {
        let word = |map: fn(&u8) -> u8| {
            u128::from_le_bytes(std::array::from_fn(|index| text.get(index).map_or(0, map)))
        };
        Self {
            head: word(|byte| *byte),
            mask: word(|_| 0xff),
            text,
        }
    }
}

/// How many bytes precede the first quote, backslash or control character. It tests eight at a time.
#[inline]
pub(super) fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // Flipping bit 1 moves the quote next to the control characters.
        let found = (below(word ^ (ONES * 2), 0x21) | below(word ^ (ONES * 0x5c), 1)) & (ONES << 7);
        if found != 0 {
            return index * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    words.len() * 8
        + tail
            .iter()
            .take_while(|byte| !matches!(byte, ..0x20 | b'"' | b'\\'))
            .count()
}

impl<'a> Scanner<'a> {
    #[inline]
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// The next byte after white space.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\r' | b'\n' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline]
    pub(super) fn eat(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    #[inline]
    pub(super) fn literal(&mut self, bytes: &[u8]) -> Option<()> {
        self.rest()
            .starts_with(bytes)
            .then(|| self.at += bytes.len())
    }

    /// Calls `item` at each member of the array or object that starts at the cursor.
    #[inline]
    pub(super) fn members(
        &mut self,
        close: u8,
        mut item: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.at += 1;
        if self.peek()? != close {
            loop {
                item(self)?;
                if self.eat(b',').is_none() {
                    break;
                }
            }
        }
        self.eat(close)
    }

    /// A member's name and its colon.
    pub(super) fn name(&mut self) -> Option<Cow<'a, str>> {
        let name = self.string()?;
        self.eat(b':').map(|()| name)
    }

    #[inline]
    pub(super) fn string(&mut self) -> Option<Cow<'a, str>> {
        self.eat(b'"')?;
        let start = self.plain();
        if self.literal(b"\"").is_some() {
            Some(start.into())
        } else {
            self.escaped(start.to_owned()).map(Cow::Owned)
        }
    }

    #[inline]
    fn plain(&mut self) -> &'a str {
        let start = self.at;
        self.at += plain_length(self.rest());
        &self.text[start..self.at]
    }

    fn escaped(&mut self, mut text: String) -> Option<String> {
        while self.literal(b"\"").is_none() {
            let [b'\\', code, ..] = *self.rest() else {
                return None;
            };
            if code == b'u' {
                let mut units = Vec::new();
                while self.literal(b"\\u").is_some() {
                    let hex = self
                        .text
                        .get(self.at..self.at + 4)
                        .filter(|hex| !hex.starts_with('+'))?;
                    units.push(u16::from_str_radix(hex, 16).ok()?);
                    self.at += 4;
                }
                text.extend(char::decode_utf16(units).map(|unit| unit.unwrap_or('?')));
            } else {
                text.push(char::from(
                    b"\"\\/\x08\x0c\n\r\t"
                        [b"\"\\/bfnrt".iter().position(|known| *known == code)?],
                ));
                self.at += 2;
            }
            text.push_str(self.plain());
        }
        Some(text)
    }

    #[inline]
    fn digits(&mut self) -> Option<()> {
        let count = self
            .rest()
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        (count > 0).then(|| self.at += count)
    }

    /// A plain integer of up to 18 digits without a sign. At anything else the cursor stays.
    #[inline]
    pub(super) fn natural(&mut self) -> Option<i64> {
        let (rest, mut value) = (self.rest(), 0);
        for (length, byte) in rest.iter().enumerate() {
            match byte {
                b'0'..=b'9' if length < 18 => value = value * 10 + i64::from(byte - b'0'),
                b',' | b'}' if length == 1 || (length > 1 && rest[0] != b'0') => {
                    self.at += length;
                    return Some(value);
                }
                _ => break,
            }
        }
        None
    }

    /// A string without escapes. At anything else the cursor stays.
    #[inline]
    pub(super) fn plain_string(&mut self) -> Option<&'a str> {
        let start = self.at + 1;
        self.skip_plain_string()
            .then(|| &self.text[start..self.at - 1])
    }

    #[inline]
    pub(super) fn label(&mut self, label: &Label) -> Option<()> {
        match self.rest().first_chunk() {
            Some(head) if label.text.len() <= 16 => (u128::from_le_bytes(*head) & label.mask
                == label.head)
                .then(|| self.at += label.text.len()),
            _ => self.literal(&label.text),
        }
    }

    /// A number, `true`, `false` or `null`.
    #[inline]
    pub(super) fn bare(&mut self) -> Option<&'a str> {
        let (first, start) = (self.peek()?, self.at);
        match first {
            b't' => self.literal(b"true")?,
            b'f' => self.literal(b"false")?,
            b'n' => self.literal(b"null")?,
            _ => {
                self.literal(b"-");
                self.literal(b"0").or_else(|| self.digits())?;
                if self.literal(b".").is_some() {
                    self.digits()?;
                }
                if let [b'e' | b'E', sign, ..] = self.rest() {
                    self.at += 1 + usize::from(matches!(sign, b'+' | b'-'));
                    self.digits()?;
                }
            }
        }
        Some(&self.text[start..self.at])
    }

    #[inline(always)]
    fn skip_plain_string(&mut self) -> bool {
        let [b'"', rest @ ..] = self.rest() else {
            return false;
        };
        let length = plain_length(rest);
        let is_plain = rest.get(length) == Some(&b'"');
        if is_plain {
            self.at += length + 2;
        }
        is_plain
    }

    /// As [`Self::skip`], with shortcuts for plain strings and integers.
    #[inline(always)]
    pub(super) fn skip_member(&mut self, depth: usize) -> Option<()> {
        if self.skip_plain_string() || self.natural().is_some() {
            Some(())
        } else {
            self.skip(depth)
        }
    }

    /// Validates one value and moves past it.
    pub(super) fn skip(&mut self, depth: usize) -> Option<()> {
        match self.peek()? {
            b'"' => self.string().map(drop),
            b'[' if depth < DEPTH_MAX => {
                self.members(b']', |scanner| scanner.skip_member(depth + 1))
            }
            b'{' if depth < DEPTH_MAX => self.members(b'}', |scanner| {
                if !scanner.skip_plain_string() {
                    scanner.string()?;
                }
                scanner.eat(b':')?;
                scanner.skip_member(depth + 1)
            }),
            _ => self.bare().map(drop),
        }
    }
}
