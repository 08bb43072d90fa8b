//! Normalizes the responses of two brokers for comparison: rules replace the values that differ
//! from run to run.
//!
//! A rule is a line with a verb, an argument, and a pattern of `Api/Field/Field…`.
//!
//! - `symbol topic-id Metadata/*TopicId`: a value becomes `topic-id` plus the position of its first
//!   occurrence, so it must recur at the same positions on both sides. Empty values are kept.
//! - `text - *ErrorMessage`: a string becomes `<text>`, unless it is null or empty.
//! - `ignored - *ThrottleTimeMs`: a field is removed.
//! - `verbatim - AlterClientQuotas/*ErrorMessage`: an exception to `text`.
//! - `time - *Timestamp`: a positive number becomes `<time>`.
//! - `keyed Name DescribeConfigs/Results/Configs`: an unordered array becomes a map.
//! - `sorted - …`: an unordered array is sorted.
//! - `stamped - Fetch/*Records`: in batches with a broker-assigned timestamp, including transaction
//!   markers, that timestamp and the checksum are masked.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, bail};
use serde_json::{Map, Value};

use crate::lines;
use crate::pattern::matches_pattern;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Verb {
    Symbol,
    Text,
    Verbatim,
    Time,
    Keyed,
    Sorted,
    Stamped,
    Ignored,
}

#[derive(Debug, Clone)]
struct Rule {
    verb: Verb,
    argument: String,
    pattern: String,
}

/// All rules.
#[derive(Debug)]
pub struct Rules(Vec<Rule>);

impl Rules {
    /// Loads a rules file.
    pub fn load(path: &Path) -> Result<Self> {
        Self::parse(&lines::read(path)?)
    }

    /// Parses the text of a rules file.
    pub fn parse(text: &str) -> Result<Self> {
        lines::entries(text, parse).map(Self)
    }

    fn matching<'r>(&'r self, path: &'r str) -> impl Iterator<Item = &'r Rule> {
        self.0
            .iter()
            .filter(move |rule| matches_pattern(&rule.pattern, path))
    }
}

fn parse(line: &str) -> Result<Rule> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [verb, argument, pattern] = words[..] else {
        bail!("not a rule: {line}");
    };

    Ok(Rule {
        verb: match verb {
            "symbol" => Verb::Symbol,
            "text" => Verb::Text,
            "verbatim" => Verb::Verbatim,
            "time" => Verb::Time,
            "keyed" => Verb::Keyed,
            "sorted" => Verb::Sorted,
            "stamped" => Verb::Stamped,
            "ignored" => Verb::Ignored,
            other => bail!("no verb {other}"),
        },
        argument: argument.to_owned(),
        pattern: pattern.to_owned(),
    })
}

/// Normalizes the responses of one broker, and remembers the symbols that it has assigned.
#[derive(Debug)]
pub struct Normalizer<'a> {
    rules: &'a Rules,
    /// By class and raw value.
    symbols: BTreeMap<(String, String), String>,
    step: String,
    seen_in_step: usize,
}

impl<'a> Normalizer<'a> {
    /// Creates a normalizer without any symbols.
    pub fn new(rules: &'a Rules) -> Self {
        Self {
            rules,
            symbols: BTreeMap::new(),
            step: String::new(),
            seen_in_step: 0,
        }
    }

    /// Replaces the volatile values in a response.
    pub fn normalize(&mut self, step: &str, api: &str, mut value: Value) -> Value {
        // Symbols are numbered, and elements are sorted, in the order of the keys.
        value.sort_all_objects();
        step.clone_into(&mut self.step);
        self.seen_in_step = 0;
        self.value(api, value)
    }

    fn value(&mut self, path: &str, value: Value) -> Value {
        let value = match value {
            Value::Object(fields) => Value::Object(self.fields(path, fields)),
            Value::Array(elements) => self.array(path, elements),
            other @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) => other,
        };

        let rules = self.rules;
        if rules.matching(path).any(|rule| rule.verb == Verb::Verbatim) {
            return value;
        }

        rules
            .matching(path)
            .fold(value, |value, rule| match rule.verb {
                Verb::Symbol => self.symbol(&rule.argument, value),
                Verb::Text if value.as_str().is_some_and(|text| !text.is_empty()) => {
                    "<text>".into()
                }
                Verb::Time if value.as_i64().is_some_and(|time| time > 0) => "<time>".into(),
                Verb::Stamped => mask_broker_time(value),
                Verb::Text
                | Verb::Verbatim
                | Verb::Time
                | Verb::Keyed
                | Verb::Sorted
                | Verb::Ignored => value,
            })
    }

    fn fields(&mut self, path: &str, fields: Map<String, Value>) -> Map<String, Value> {
        let inner = |(name, field): (String, Value)| {
            let path = format!("{path}/{name}");
            let is_ignored = self
                .rules
                .matching(&path)
                .any(|rule| rule.verb == Verb::Ignored);
            (!is_ignored).then(|| (name, self.value(&path, field)))
        };
        fields.into_iter().filter_map(inner).collect()
    }

    fn array(&mut self, path: &str, mut elements: Vec<Value>) -> Value {
        let rules = self.rules;
        let order = rules
            .matching(path)
            .find(|rule| matches!(rule.verb, Verb::Keyed | Verb::Sorted));
        if let Some(rule) = order {
            elements.sort_by_key(|element| match element.get(&rule.argument) {
                Some(key) => key.to_string(),
                None => element.to_string(),
            });
        }
        let elements = elements
            .into_iter()
            .map(|element| self.value(path, element));
        if let Some(rule) = order.filter(|rule| rule.verb == Verb::Keyed) {
            let elements: Vec<Value> = elements.collect();
            return keyed(&rule.argument, elements);
        }
        elements.collect()
    }

    fn symbol(&mut self, class: &str, value: Value) -> Value {
        let raw = match &value {
            Value::String(text) if text.trim_matches('0').is_empty() => return value,
            Value::String(text) => text.clone(),
            Value::Number(number) if number.as_i64().is_none_or(|number| number < 0) => {
                return value;
            }
            Value::Number(number) if class.ends_with("-or-0") && number.as_i64() == Some(0) => {
                return value;
            }
            Value::Number(number) => number.to_string(),
            Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => return value,
        };

        let key = (class.to_owned(), raw);
        if let Some(symbol) = self.symbols.get(&key) {
            return symbol.clone().into();
        }

        self.seen_in_step += 1;
        let symbol = format!("{class} {} of {}", self.seen_in_step, self.step);
        self.symbols.insert(key, symbol.clone());
        symbol.into()
    }
}

/// The batch attribute bit for log append time.
const LOG_APPEND_TIME: i64 = 8;
/// The batch attribute bit for control batches, which the broker writes to end a transaction.
const CONTROL: i64 = 32;

fn mask_broker_time(mut batch: Value) -> Value {
    let attributes = batch.get("Attributes").and_then(Value::as_i64);
    let has_bit = |bit| attributes.is_some_and(|attributes| attributes & bit != 0);
    if has_bit(CONTROL) {
        batch["BaseTimestamp"] = "<time>".into();
    }
    if has_bit(LOG_APPEND_TIME) || has_bit(CONTROL) {
        batch["MaxTimestamp"] = "<time>".into();
        batch["Crc"] = "<checksum>".into();
    }
    batch
}

/// A map of the elements; elements with the same key are numbered, so that none is lost.
fn keyed(name: &str, elements: Vec<Value>) -> Value {
    let mut map = Map::new();
    for element in elements {
        let field = &element[name];
        let key = field
            .as_str()
            .map_or_else(|| field.to_string(), str::to_owned);
        let mut unique = key.clone();
        let mut copies = 1;
        while map.contains_key(&unique) {
            copies += 1;
            unique = format!("{key} ({copies})");
        }
        map.insert(unique, element);
    }
    Value::Object(map)
}
