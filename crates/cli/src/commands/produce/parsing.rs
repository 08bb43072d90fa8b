//! What `produce` makes of an input, without a broker: for programs that try many inputs.

use std::io::Read;

use clap::Parser;

use super::source::{Arriving, InputArgs, Source};

/// Reads inputs as `thalweg produce` does with the same options.
#[derive(Clone, Debug)]
pub struct InputParser(Source);

/// What came of an input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParsedInput {
    /// Its records.
    pub records: Vec<ParsedRecord>,
    /// Why it was not read to its end.
    pub refused: Option<String>,
}

/// A record of an input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParsedRecord {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value; none in a tombstone.
    pub value: Option<Vec<u8>>,
    /// The timestamp, if it brings one.
    pub timestamp: Option<i64>,
}

/// The options alone.
#[derive(Parser)]
struct Options {
    #[command(flatten)]
    input: InputArgs,
}

impl InputParser {
    /// Takes the options that `produce` has for its input.
    ///
    /// # Errors
    /// What the command line would say to them.
    pub fn new(options: &[&str]) -> Result<Self, String> {
        let words = ["produce"].iter().chain(options);
        let parsed = Options::try_parse_from(words).map_err(|error| error.to_string())?;
        Ok(Self(parsed.input.source()))
    }

    /// Reads an input.
    pub fn parse(&self, input: impl Read) -> ParsedInput {
        let mut records = Vec::new();
        let ended = self.0.read_from(input, &mut |arrived| {
            if let Arriving::Record(draft) = arrived {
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
            refused: ended.err().map(|misread| misread.why),
        }
    }
}
