//! The input options of `produce`, and the readers for lines, JSON and CSV.

use std::cell::Cell;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, Cursor, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use clap::Args;
use serde::de::{Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::table::TableFormat;
use crate::failure::Failure;
use crate::record::{Draft, FieldSelection, JsonReader, LinePattern, Typing, not_utf8};
use crate::source::{Delimiter, Encoding, InputError, Lines, shortened};

/// How the input is read.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Input")]
pub(super) struct InputArgs {
    /// Read this file instead of standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Separator between key and value
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["json", "csv", "format"])]
    key_separator: Option<String>,
    /// Line format: %k key, %v value, %d timestamp, \t tab, %% percent
    #[arg(short, long, value_name = "PATTERN", conflicts_with_all = ["json", "csv"])]
    format: Option<LinePattern>,
    /// For the emulated rpk: each value of the format is JSON.
    #[arg(long, hide = true, requires = "format")]
    json_values: bool,
    /// Read JSON: records from `consume -o json`, or objects to use as values
    #[arg(long, conflicts_with = "csv")]
    json: bool,
    /// Read CSV: records from `consume -o csv`, or rows to convert to JSON objects
    #[arg(long)]
    csv: bool,
    /// JSON field or CSV column to use as the key
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key_separator", "format"])]
    key_field: Option<String>,
    /// Field or column to use as the value, instead of the whole object or row
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key_separator", "format"])]
    value_field: Option<String>,
    /// Field or column to use as the timestamp
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key_separator", "format"])]
    timestamp_field: Option<String>,
    /// Use the whole object or row as the value, even if it has a field named value
    #[arg(long, conflicts_with_all = ["key_separator", "format", "value_field"])]
    whole: bool,
    /// CSV delimiter [default: detected from the first rows]
    #[arg(long, value_name = "CHARACTER", requires = "csv")]
    delimiter: Option<Delimiter>,
    /// The CSV input has no header row; columns are named 1, 2 and so on
    #[arg(long, requires = "csv")]
    no_header: bool,
    /// Store each CSV cell as a string, and send the rows of a pipe as they arrive
    #[arg(long, requires = "csv")]
    strings: bool,
    /// Skip this many lines at the start
    #[arg(
        long,
        value_name = "LINES",
        default_value_t = 0,
        hide_default_value = true
    )]
    skip_lines: u64,
    /// Input encoding, such as windows-1252; bytes disables conversion [default: from the byte
    /// order mark, else UTF-8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<Encoding>,
}

/// An event from the input thread.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum InputEvent {
    Record(Draft),
    /// A notice for the user.
    Note(String),
    /// Reading stopped with an error.
    Failed(Failure),
    End,
}

/// Receives each event, and returns false to stop reading.
pub(super) type Emit<'a> = &'a mut dyn FnMut(InputEvent) -> bool;

/// An input and its format.
#[derive(Clone, Debug)]
pub(super) struct Source {
    file: Option<PathBuf>,
    opening: Opening,
    input_format: InputFormat,
}

/// How the bytes of an input become its lines.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Opening {
    skip_lines: u64,
    encoding: Encoding,
}

impl Opening {
    pub(super) fn lines<'a>(
        self,
        input: impl Read + 'a,
    ) -> Result<Lines<impl BufRead + 'a>, InputError> {
        let mut lines = Lines::new(self.encoding.open(input)?);
        let mut line = Vec::new();
        for _ in 0..self.skip_lines {
            next_line(&mut lines, &mut line)?;
        }
        Ok(lines)
    }
}

#[derive(Clone, Debug)]
enum InputFormat {
    Lines {
        pattern: LinePattern,
        /// Whether an empty line is a record.
        keeps_empty: bool,
    },
    /// The values are JSON, which may span lines if the pattern has nothing else.
    JsonValues(LinePattern),
    Json(FieldSelection),
    Csv(TableFormat),
}

impl InputArgs {
    pub(super) fn has_key_field(&self) -> bool {
        self.key_field.is_some()
    }

    /// Refuses a file that cannot be read, before a topic is created for it.
    pub(super) fn check(&self) -> Result<(), InputError> {
        let Some(path) = &self.file else {
            return Ok(());
        };
        let found = File::open(path).and_then(|file| file.metadata());
        match found {
            Ok(found) if found.is_dir() => {
                let reason = format!("'{}' is a directory, not a file", path.display());
                Err(InputError::new(reason))
            }
            Ok(_) => Ok(()),
            Err(cause) => Err(unreadable(path, &cause)),
        }
    }

    pub(super) fn is_csv(&self) -> bool {
        self.csv
    }

    pub(super) fn is_stdin(&self) -> bool {
        self.file.is_none()
    }

    /// `typing` applies to CSV. With `keeps_empty`, an empty line is a record if lines are values.
    pub(super) fn source(self, typing: Typing, keeps_empty: bool) -> Source {
        let named = self.key_field.is_some()
            || self.value_field.is_some()
            || self.timestamp_field.is_some()
            || self.whole;
        let fields = FieldSelection {
            key: self.key_field,
            value: self.value_field,
            timestamp: self.timestamp_field,
            whole: self.whole,
        };

        let input_format = if self.csv {
            InputFormat::Csv(TableFormat {
                fields,
                delimiter: self.delimiter,
                header: !self.no_header,
                typing: if self.strings {
                    Typing::Strings
                } else {
                    typing
                },
            })
        } else if self.json || named {
            InputFormat::Json(fields)
        } else if let Some(pattern) = self.format.clone().filter(|_| self.json_values) {
            InputFormat::JsonValues(pattern)
        } else {
            let keeps_empty = keeps_empty || self.format.is_some();
            let pattern = match (self.format, &self.key_separator) {
                (Some(pattern), _) => pattern,
                (None, Some(separator)) => LinePattern::key_then_value(separator),
                (None, None) => LinePattern::value(),
            };
            InputFormat::Lines {
                keeps_empty: keeps_empty && pattern.is_value_only(),
                pattern,
            }
        };

        Source {
            file: self.file,
            opening: Opening {
                skip_lines: self.skip_lines,
                encoding: self.encoding.unwrap_or_default(),
            },
            input_format,
        }
    }
}

impl Source {
    /// Reads the file or standard input to its end.
    pub(super) fn read(&self, emit: Emit<'_>) -> Result<(), InputError> {
        let Some(path) = &self.file else {
            return self.read_from(io::stdin().lock(), emit);
        };
        let file = File::open(path).map_err(|cause| unreadable(path, &cause))?;
        if let InputFormat::Csv(table) = &self.input_format
            && file.metadata()?.is_file()
        {
            return table.read_file(self.opening, file, emit);
        }
        self.read_from(file, emit)
    }

    /// Reads an open input to its end.
    pub(super) fn read_from(&self, mut input: impl Read, emit: Emit<'_>) -> Result<(), InputError> {
        let (opening, input): (_, &mut dyn Read) = (self.opening, &mut input);
        match &self.input_format {
            InputFormat::Lines {
                pattern,
                keeps_empty,
            } => {
                let any_bytes = opening.encoding == Encoding::Bytes;
                read_lines(
                    opening.lines(input)?,
                    pattern,
                    *keeps_empty,
                    any_bytes,
                    emit,
                )
            }
            InputFormat::JsonValues(pattern) => {
                read_json_values(opening.lines(input)?, pattern, emit)
            }
            InputFormat::Json(fields) => read_json(opening.lines(input)?, fields, emit),
            InputFormat::Csv(table) => table.read_pipe(opening, input, emit),
        }
    }
}

fn unreadable(path: &Path, cause: &io::Error) -> InputError {
    InputError::new(format!("'{}' cannot be read: {cause}", path.display()))
}

fn next_line(lines: &mut Lines<impl BufRead>, line: &mut Vec<u8>) -> Result<bool, InputError> {
    let read = lines.next(line);
    read.map_err(|error| in_line(lines.number(), error.into()))
}

fn in_line(number: u64, error: InputError) -> InputError {
    InputError {
        why: format!("line {number}: {}", error.why),
        ..error
    }
}

fn read_lines(
    mut lines: Lines<impl BufRead>,
    pattern: &LinePattern,
    keeps_empty: bool,
    mut any_bytes: bool,
    emit: Emit<'_>,
) -> Result<(), InputError> {
    let mut line = Vec::new();
    while next_line(&mut lines, &mut line)? {
        if line.is_empty() && !keeps_empty {
            continue;
        }
        let number = lines.number();
        if !any_bytes && (std::str::from_utf8(&line).is_err() || line.contains(&0)) {
            any_bytes = true;
            let note = format!(
                "line {number} is not UTF-8 text and is stored as it is; --encoding windows-1252, utf-16le or another converts it"
            );
            emit(InputEvent::Note(note));
        }
        let draft = pattern.split(&line).ok_or_else(|| {
            let text = String::from_utf8_lossy(&line).into_owned();
            let reason = format!(
                "line {number} does not match the input format: {}",
                shortened(&text)
            );
            InputError::new(reason).fix("check the line against --key-separator or --format")
        })?;
        if !emit(InputEvent::Record(draft)) {
            break;
        }
    }
    Ok(())
}

fn read_json_values(
    lines: Lines<impl BufRead>,
    pattern: &LinePattern,
    emit: Emit<'_>,
) -> Result<(), InputError> {
    let invalid = |error| InputError::new(format!("a value is not valid JSON: {error}"));
    if pattern.is_value_only() {
        let values = serde_json::Deserializer::from_reader(lines.into_rest());
        for value in values.into_iter::<Box<RawValue>>() {
            let draft = Draft {
                value: Some(value.map_err(invalid)?.get().into()),
                ..Draft::default()
            };
            if !emit(InputEvent::Record(draft)) {
                break;
            }
        }
        return Ok(());
    }

    let mut checked = Ok(IgnoredAny);
    read_lines(lines, pattern, false, false, &mut |event| {
        if let InputEvent::Record(draft) = &event {
            checked = serde_json::from_slice(draft.value.as_deref().unwrap_or_default());
        }
        checked.is_ok() && emit(event)
    })?;
    checked.map(drop).map_err(invalid)
}

fn read_json(
    mut lines: Lines<impl BufRead>,
    fields: &FieldSelection,
    emit: Emit<'_>,
) -> Result<(), InputError> {
    let mut reader = JsonReader::new(fields.clone());
    let mut line = Vec::new();
    let mut first = true;
    while next_line(&mut lines, &mut line)? {
        let number = lines.number();
        if line.trim_ascii().is_empty() {
            continue;
        }
        let text = std::str::from_utf8(&line).ok();
        let Some(text) = text.filter(|text| !text.contains('\0')) else {
            return Err(not_utf8(number, &line));
        };
        if std::mem::take(&mut first) && spans_lines(text) {
            return read_documents(text, lines, &mut reader, emit);
        }
        let draft = reader.read(text).map_err(|error| in_line(number, error))?;
        if !emit(InputEvent::Record(draft)) {
            break;
        }
    }
    Ok(())
}

/// Whether the first line starts a multi-line value or an array of values.
fn spans_lines(text: &str) -> bool {
    let unfinished = serde_json::from_str::<IgnoredAny>(text).is_err_and(|error| error.is_eof());
    unfinished || text.trim_start().starts_with('[')
}

/// Reads multi-line values, either concatenated or in one array.
fn read_documents(
    first: &str,
    lines: Lines<impl BufRead>,
    reader: &mut JsonReader,
    emit: Emit<'_>,
) -> Result<(), InputError> {
    let skipped = lines.number().saturating_sub(1);
    let line = Rc::new(Cell::new(1));
    // Pad with one empty line per skipped line, so that errors have the right line number.
    let blank = vec![b'\n'; usize::try_from(skipped).unwrap_or(0)];
    let head = Cursor::new([&blank, first.as_bytes(), b"\n"].concat());
    let input = LineCounter {
        input: head.chain(lines.into_rest()),
        line: Rc::clone(&line),
    };

    let mut wants_more = true;
    let mut failed = None;
    let mut take = |value: &RawValue| {
        match reader.read(value.get()) {
            Ok(draft) => wants_more = emit(InputEvent::Record(draft)),
            Err(error) => failed = Some(in_line(line.get(), error)),
        }
        wants_more && failed.is_none()
    };

    let mut json = serde_json::Deserializer::from_reader(input);
    let read = if first.trim_start().starts_with('[') {
        json.deserialize_seq(Items(&mut take))
            .and_then(|()| json.end())
    } else {
        let mut values = json.into_iter::<Box<RawValue>>();
        values.try_for_each(|value| {
            if take(&value?) {
                Ok(())
            } else {
                Err(stopped())
            }
        })
    };

    match (read, failed) {
        (_, Some(error)) => Err(error),
        (Err(error), None) if wants_more => Err(InputError::new(format!(
            "the input is not valid JSON: {error}"
        ))),
        (Ok(()) | Err(_), None) => Ok(()),
    }
}

fn stopped() -> serde_json::Error {
    serde::de::Error::custom("the receiver stopped reading")
}

/// Passes each element of an array to a callback as it is parsed.
struct Items<'a>(&'a mut dyn FnMut(&RawValue) -> bool);

impl<'de> Visitor<'de> for Items<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut items: S) -> Result<(), S::Error> {
        while let Some(item) = items.next_element::<Box<RawValue>>()? {
            if !(self.0)(&item) {
                return Err(serde::de::Error::custom("the receiver stopped reading"));
            }
        }
        Ok(())
    }
}

/// Counts the lines that were read, from 1.
struct LineCounter<R> {
    input: R,
    line: Rc<Cell<u64>>,
}

impl<R: Read> Read for LineCounter<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        let ends = buffer[..read].iter().filter(|byte| **byte == b'\n').count();
        self.line
            .set(self.line.get() + u64::try_from(ends).unwrap_or(0));
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection, prop_assert, proptest, sample};

    use super::*;

    fn read(input_format: InputFormat, input: &[u8]) -> (usize, Result<(), InputError>) {
        let source = Source {
            file: None,
            opening: Opening::default(),
            input_format,
        };
        let mut records = 0;
        let result = source.read_from(input, &mut |event| {
            records += usize::from(matches!(event, InputEvent::Record(_)));
            true
        });
        (records, result)
    }

    fn table(header: bool) -> InputFormat {
        InputFormat::Csv(TableFormat {
            fields: FieldSelection::default(),
            delimiter: None,
            header,
            typing: Typing::Inferred,
        })
    }

    const PIECES: &[&[u8]] = &[
        b"{",
        b"}",
        b"[",
        b"]",
        b"\"",
        b":",
        b",",
        b";",
        b"\n",
        b"\r",
        b"\t",
        b" ",
        b"key",
        b"value",
        b"null",
        b"1.5",
        b"\\",
        b"\0",
        b"\xef\xbb\xbf",
        b"\xff\xfe",
        b"\xff",
        b"\xc3\xa9",
        b"{\"value\":1}",
        b"\"a\"",
    ];

    proptest! {
        /// Any input is either read to its end or rejected with a reason.
        #[test]
        fn any_input_is_read_or_refused(
            pieces in collection::vec(sample::select(PIECES), 0..24),
        ) {
            let input = pieces.concat();
            for input_format in [
                InputFormat::Lines { pattern: LinePattern::value(), keeps_empty: true },
                InputFormat::Lines { pattern: LinePattern::key_then_value(":"), keeps_empty: false },
                InputFormat::Json(FieldSelection::default()),
                table(true),
                table(false),
            ] {
                let (_, result) = read(input_format, &input);
                prop_assert!(result.is_ok() || !result.unwrap_err().why.is_empty());
            }
        }

        /// Objects are split correctly wherever the line breaks are.
        #[test]
        fn objects_are_counted(
            ends in collection::vec(sample::select(&["\n", "\r\n", "\n\n"][..]), 1..9),
            pretty in proptest::bool::ANY,
        ) {
            let object = if pretty { "{\n  \"a\": [1,\n 2]\n}" } else { r#"{"a":[1,2]}"# };
            let lines: String = ends.iter().map(|end| format!("{object}{end}")).collect();
            let (records, result) = read(InputFormat::Json(FieldSelection::default()), lines.as_bytes());
            prop_assert!(result.is_ok());
            prop_assert!(records == ends.len(), "{records}: {lines}");
            let list = format!("[{}]", vec![object; ends.len()].join(","));
            let (records, result) = read(InputFormat::Json(FieldSelection::default()), list.as_bytes());
            prop_assert!(result.is_ok() && records == ends.len(), "{list}");
        }
    }
}
