//! Parses `produce` input without a broker, for fuzzers and tests.

use std::io::Read;

use clap::Parser;

use super::source::{InputArgs, InputEvent, Source};
use crate::record::Typing;

/// Reads inputs as `thalweg produce` does with the same options.
#[derive(Clone, Debug)]
pub struct InputParser(Source);

/// The result of parsing an input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParsedInput {
    /// The records parsed.
    pub records: Vec<ParsedRecord>,
    /// The error that stopped parsing, if any.
    pub refused: Option<String>,
}

/// A record of an input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParsedRecord {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value; none in a tombstone.
    pub value: Option<Vec<u8>>,
    /// The timestamp, if the input has one.
    pub timestamp: Option<i64>,
}

/// Only the input options of `produce`.
#[derive(Parser)]
struct Options {
    #[command(flatten)]
    input: InputArgs,
}

impl InputParser {
    /// Takes the input options of `produce`.
    ///
    /// # Errors
    /// Returns the usage error if the options are invalid.
    pub fn new(options: &[&str]) -> Result<Self, String> {
        let words = ["produce"].iter().chain(options);
        let parsed = Options::try_parse_from(words).map_err(|error| error.to_string())?;
        Ok(Self(parsed.input.source(Typing::Inferred, false)))
    }

    /// Reads an input.
    pub fn parse(&self, input: impl Read) -> ParsedInput {
        let mut records = Vec::new();
        let result = self.0.read_from(input, &mut |event| {
            if let InputEvent::Record(draft) = event {
                records.push(ParsedRecord {
                    key: draft.key,
                    value: draft.value,
                    timestamp: draft.timestamp,
                });
            }
            true
        });
        ParsedInput {
            records,
            refused: result.err().map(|error| error.why),
        }
    }
}
