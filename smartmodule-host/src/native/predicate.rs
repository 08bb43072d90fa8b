//! The predicates that the native filters share.

use std::borrow::Cow;

use super::json;
use super::parameters::{ParameterError, ParameterReader};
use crate::reason::Reason;
use crate::schemas::{Path, ValueKind};

/// A condition, optionally negated.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Predicate {
    condition: Condition,
    inverted: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Condition {
    Exists,
    OneOf(Vec<String>),
    Prefix(String),
    Contains(String),
    Above(f64),
    Below(f64),
}

const NAMES: &str = "equals, one-of, prefix, contains, above, below, exists";

impl Predicate {
    /// Reads exactly one condition and the optional `not`.
    pub(super) fn read(reader: &mut ParameterReader<'_>) -> Result<Self, ParameterError> {
        let mut found = Vec::new();
        if let Some(text) = reader.take("equals") {
            found.push(Condition::OneOf(vec![text]));
        }
        if let Some(text) = reader.take("one-of") {
            found.push(Condition::OneOf(alternatives(&text)));
        }
        found.extend(reader.take("prefix").map(Condition::Prefix));
        found.extend(reader.take("contains").map(Condition::Contains));
        for (name, make) in [
            ("above", Condition::Above as fn(f64) -> Condition),
            ("below", Condition::Below),
        ] {
            if let Some(text) = reader.take(name) {
                let number = text
                    .trim()
                    .parse()
                    .ok()
                    .filter(|number: &f64| !number.is_nan());
                let number = number
                    .ok_or_else(|| reader.error(format!("{name}: {text} is not a number")))?;
                found.push(make(number));
            }
        }

        let mut inverted = reader.flag("not")?.unwrap_or(false);
        if let Some(exists) = reader.flag("exists")? {
            found.push(Condition::Exists);
            inverted ^= !exists;
        }

        match <[Condition; 1]>::try_from(found) {
            Ok([condition]) => Ok(Self {
                condition,
                inverted,
            }),
            Err(other) if other.is_empty() => {
                Err(reader.error(format!("a test is missing: one of {NAMES}")))
            }
            Err(_several) => {
                Err(reader.error(format!("only one test is possible: one of {NAMES}")))
            }
        }
    }

    /// Evaluates an optional value.
    pub(super) fn matches_bytes(&self, found: Option<&[u8]>) -> bool {
        self.matches_any(found.into_iter())
    }

    /// Whether any of the values meets the condition, negated if `inverted`.
    pub(super) fn matches_any<'f>(&self, mut found: impl Iterator<Item = &'f [u8]>) -> bool {
        found.any(|found| self.is_met(found)) != self.inverted
    }

    /// Evaluates the fields on these paths of a JSON value.
    pub(super) fn matches_json(
        &self,
        value: &[u8],
        paths: &[Path],
        wrappers: &[String],
    ) -> Result<bool, Reason> {
        let mut met = false;
        json::each_field(value, paths, wrappers, |raw| {
            met |= self.is_met_by_json(raw);
            if raw.starts_with('[') {
                json::each_element(raw, wrappers, |element| met |= self.is_met_by_json(element));
            }
        })?;
        Ok(met != self.inverted)
    }

    /// Why no value of a field that holds these kinds can meet the condition.
    pub(super) fn mismatch(&self, kinds: &[ValueKind]) -> Option<&'static str> {
        let can_match = |kind: &ValueKind| match &self.condition {
            Condition::Exists | Condition::Prefix(_) | Condition::Contains(_) => true,
            Condition::Above(_) | Condition::Below(_) => {
                matches!(kind, ValueKind::Open | ValueKind::Number)
            }
            Condition::OneOf(texts) => texts.iter().any(|text| {
                text == "null"
                    || match kind {
                        ValueKind::Open | ValueKind::Symbol => true,
                        ValueKind::Number => text.parse::<f64>().is_ok(),
                        ValueKind::Time => text.parse::<f64>().is_err(),
                        ValueKind::Boolean => text.parse::<bool>().is_ok(),
                        ValueKind::Nested => text.starts_with(['{', '[']),
                    }
            }),
        };
        if kinds.iter().any(can_match) {
            return None;
        }
        Some(match kinds.first()? {
            ValueKind::Time => {
                "holds a date or a time as ISO 8601 text, which no number matches. Test it with prefix: 2026-01, or compare texts with jq"
            }
            ValueKind::Number => "holds a number. Compare it with one",
            ValueKind::Boolean => "holds a boolean. Test it with equals: true",
            ValueKind::Open | ValueKind::Symbol => "holds no number. Test it with equals or one-of",
            ValueKind::Nested => "holds other fields. Name one of them",
        })
    }

    /// Evaluates a whole JSON text. A string is compared without its quotes.
    pub(super) fn matches_whole_json(&self, json: &[u8]) -> bool {
        self.is_met_by_json(&String::from_utf8_lossy(json)) != self.inverted
    }

    /// Whether the result depends on more than the presence of a value.
    pub(super) fn reads_content(&self) -> bool {
        self.condition != Condition::Exists
    }

    fn is_met_by_json(&self, raw: &str) -> bool {
        if raw.starts_with('"') {
            let text = serde_json::from_str::<Cow<'_, str>>(raw);
            return text.is_ok_and(|text| self.is_met(text.as_bytes()));
        }
        if let Condition::OneOf(texts) = &self.condition
            && let Some(number) = Decimal::parse(raw)
        {
            return texts
                .iter()
                .any(|text| Decimal::parse(text).as_ref() == Some(&number));
        }
        self.is_met(raw.as_bytes())
    }

    fn is_met(&self, found: &[u8]) -> bool {
        let number = || std::str::from_utf8(found).ok()?.trim().parse::<f64>().ok();
        match &self.condition {
            Condition::Exists => true,
            Condition::OneOf(texts) => texts.iter().any(|text| text.as_bytes() == found),
            Condition::Prefix(text) => found.starts_with(text.as_bytes()),
            Condition::Contains(text) => contains(found, text.as_bytes()),
            Condition::Above(limit) => number().is_some_and(|number| number > *limit),
            Condition::Below(limit) => number().is_some_and(|number| number < *limit),
        }
    }
}

/// The values of `one-of`, each as written and without the list's brackets and its own quotes.
fn alternatives(text: &str) -> Vec<String> {
    fn inside(text: &str, open: char, close: char) -> Option<&str> {
        text.strip_prefix(open)?.strip_suffix(close)
    }
    let list = inside(text.trim(), '[', ']').unwrap_or(text);
    let unquoted = list.split(',').map(str::trim).map(|value| {
        inside(value, '\'', '\'')
            .or_else(|| inside(value, '"', '"'))
            .unwrap_or(value)
    });
    let written = text.split(',').map(str::trim);
    let mut all: Vec<_> = written.chain(unquoted).map(str::to_owned).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// A number without leading and trailing zeros. Floating point would confuse identifiers above
/// 2^53.
#[derive(Debug, Default, PartialEq, Eq)]
struct Decimal {
    is_negative: bool,
    digits: String,
    exponent: i64,
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let significant = all.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Self::default());
        }
        let length = |digits: &str| i64::try_from(digits.len()).ok();
        Some(Self {
            is_negative: text.starts_with('-'),
            digits: significant.trim_end_matches('0').to_owned(),
            exponent: exponent + length(significant)? - length(fraction)?,
        })
    }
}

fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    needle.is_empty() || bytes.windows(needle.len()).any(|part| part == needle)
}
