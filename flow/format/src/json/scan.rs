//! JSON syntax. Every method returns `None` at malformed text, with the cursor near the fault.

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::write::write_label;
use crate::simd::plain_length;

/// The deepest nesting of arrays and objects, as in Flink.
pub(super) const DEPTH_MAX: usize = 1_000;

/// A cursor that reads the tokens of JSON text.
pub struct Scanner<'a> {
    pub(super) text: &'a str,
    pub(super) at: usize,
    /// Whether a string may have control characters that are not escaped, as it may in Flink.
    pub(super) allows_controls: bool,
    /// Whether `NaN`, `Infinity` and `-Infinity` are numbers, as Python writes them.
    pub(super) allows_non_finite: bool,
}

/// `"name":`, prepared so that a short one is recognized with one comparison.
#[derive(Debug, Clone)]
pub struct Label {
    text: Vec<u8>,
    head: u128,
    mask: u128,
}

impl Label {
    /// Prepares the label of a member.
    pub fn of(name: &str) -> Self {
        Self::between("", name, "")
    }

    /// The label with all that separates its value from the previous one: compact, and with spaces.
    pub(super) fn openings(name: &str, is_first: bool) -> [Self; 2] {
        let [compact, spaced] = if is_first { ["{", "{"] } else { [",", ", "] };
        [
            Self::between(compact, name, ""),
            Self::between(spaced, name, " "),
        ]
    }

    fn between(before: &str, name: &str, after: &str) -> Self {
        let mut text = Vec::from(before);
        write_label(&mut text, name);
        text.extend_from_slice(after.as_bytes());
        let word = |map: fn(&u8) -> u8| {
            u128::from_le_bytes(std::array::from_fn(|index| text.get(index).map_or(0, map)))
        };
        Self {
            head: word(|byte| *byte),
            mask: word(|_| 0xff),
            text,
        }
    }

    /// What follows the label, if `bytes` start with it.
    #[inline(always)]
    pub(super) fn strip<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        match bytes.first_chunk() {
            Some(head) if self.text.len() <= 16 => (u128::from_le_bytes(*head) & self.mask
                == self.head)
                .then(|| &bytes[self.text.len()..]),
            _ => self.strip_slowly(bytes),
        }
    }

    #[cold]
    fn strip_slowly<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        bytes.strip_prefix(&self.text[..])
    }

    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        // A copy of fixed size is much cheaper than one of the text alone.
        if let Some(unused) = 16_usize.checked_sub(self.text.len()) {
            out.extend_from_slice(&self.head.to_le_bytes());
            out.truncate(out.len() - unused);
        } else {
            out.extend_from_slice(&self.text);
        }
    }
}

/// The number and the value of the digits with which eight bytes start.
#[inline(always)]
fn leading_digits(bytes: [u8; 8]) -> (usize, i64) {
    const ONES: u64 = u64::MAX / 255;
    let digits = u64::from_le_bytes(bytes) ^ (ONES * 0x30);
    // A carry reaches only the bytes behind the first that is no digit.
    let others = (digits.wrapping_add(ONES * 0x76) | digits) & (ONES << 7);
    let count = others.trailing_zeros() / 8;
    let digits = digits.unbounded_shl(64 - 8 * count);
    let pairs = (digits.wrapping_mul(1 + (10 << 8)) >> 8) & 0x00ff_00ff_00ff_00ff;
    let halves = (pairs.wrapping_mul(1 + (100 << 16)) >> 16) & 0x0000_ffff_0000_ffff;
    let value = halves.wrapping_mul(1 + (10_000 << 32)) >> 32;
    (count as usize, value as i64)
}

/// Splits off a plain integer of up to 18 digits without a sign.
#[inline(always)]
pub(super) fn natural(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (mut length, mut value) = bytes.first_chunk().map_or((0, 0), |it| leading_digits(*it));
    loop {
        match *bytes.get(length)? {
            b',' | b'}' => break,
            byte @ b'0'..=b'9' if length < 18 => value = value * 10 + i64::from(byte - b'0'),
            _ => return None,
        }
        length += 1;
    }
    (matches!(bytes[0], b'1'..=b'9') || length == 1).then(|| (value, &bytes[length..]))
}

/// Splits off a string without escapes, and drops its quotes.
#[inline(always)]
pub(super) fn plain_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = bytes.strip_prefix(b"\"")?;
    let (content, after) = rest.split_at_checked(plain_length(rest))?;
    Some((content, after.strip_prefix(b"\"")?))
}

impl<'a> Scanner<'a> {
    /// Starts at the beginning of text that must be standard JSON.
    #[inline]
    pub fn strict(text: &'a str) -> Self {
        Self {
            text,
            at: 0,
            allows_controls: false,
            allows_non_finite: false,
        }
    }

    /// Reads a bare value, or the content of a string without escapes. At anything else, the cursor
    /// stays where it is.
    #[inline(always)]
    pub fn plain_scalar(&mut self) -> Option<&'a str> {
        let start = self.at;
        if self.skip_plain_string() {
            return self.text.get(start + 1..self.at - 1);
        }
        let value = self.bare();
        if value.is_none() {
            self.at = start;
        }
        value
    }

    /// Reads a member's name and its colon, unless the name has escapes.
    pub fn plain_name(&mut self) -> Option<&'a str> {
        match self.name()? {
            Cow::Borrowed(name) => Some(name),
            Cow::Owned(_) => None,
        }
    }

    /// Leaves the next value to `serde_json`, and returns its text.
    pub fn raw_value(&mut self) -> Option<&'a RawValue> {
        self.peek()?;
        let parser = serde_json::Deserializer::from_str(&self.text[self.at..]);
        let value: &RawValue = parser.into_iter().next()?.ok()?;
        self.at += value.get().len();
        Some(value)
    }

    /// Moves the cursor to where `rest`, the end of the text, starts.
    #[inline]
    pub(super) fn move_to(&mut self, rest: &[u8]) {
        self.at = self.text.len() - rest.len();
    }

    #[inline]
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// The next byte after white space.
    #[inline]
    pub fn peek(&mut self) -> Option<u8> {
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

    /// Moves past these bytes, if they come next.
    #[inline(always)]
    pub fn literal(&mut self, bytes: &[u8]) -> Option<()> {
        self.rest()
            .starts_with(bytes)
            .then(|| self.at += bytes.len())
    }

    /// Calls `item` at each member of the array or object that starts at the cursor.
    #[inline]
    pub fn members(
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
            let code = match *self.rest() {
                [b'\\', code, ..] => code,
                [control @ ..0x20, ..] if self.allows_controls => {
                    self.at += 1;
                    text.push(char::from(control));
                    text.push_str(self.plain());
                    continue;
                }
                _ => return None,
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

    /// Moves past this label, if it comes next.
    #[inline(always)]
    pub fn label(&mut self, label: &Label) -> Option<()> {
        label.strip(self.rest()).map(|rest| self.move_to(rest))
    }

    /// A number, `true`, `false` or `null`.
    #[inline]
    pub(super) fn bare(&mut self) -> Option<&'a str> {
        let (first, start) = (self.peek()?, self.at);
        match first {
            b't' => self.literal(b"true")?,
            b'f' => self.literal(b"false")?,
            b'n' => self.literal(b"null")?,
            _ if self.allows_non_finite
                && ["NaN", "Infinity", "-Infinity"]
                    .iter()
                    .any(|it| self.literal(it.as_bytes()).is_some()) => {}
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
        plain_string(self.rest())
            .map(|(_, rest)| self.move_to(rest))
            .is_some()
    }

    /// As [`Self::skip`], with shortcuts for plain strings and integers.
    #[inline(always)]
    fn skip_member(&mut self, depth: usize) -> Option<()> {
        if self.skip_plain_string() {
            Some(())
        } else if let Some((_, rest)) = natural(self.rest()) {
            self.move_to(rest);
            Some(())
        } else {
            self.skip(depth)
        }
    }

    /// Validates one value, and returns its text.
    pub(super) fn value_text(&mut self) -> Option<&'a str> {
        self.peek()?;
        let start = self.at;
        self.skip(0).map(|()| &self.text[start..self.at])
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
