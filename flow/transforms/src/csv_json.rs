//! `csv-json`: a CSV document with a header as one array of objects with string values.

use std::collections::BTreeSet;

use heck::{ToLowerCamelCase, ToSnakeCase};
use serde_json::Value;
use thalweg_text::encoding::{Encoding, UTF_8};

use crate::{Parameters, text};

/// The delimiters that are detected, in order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";
/// Appended as a last row. The parser accepts a quote that is never closed, and this row is then
/// part of that field.
const END: &str = "\0";

/// The parameters of `csv-json`.
pub(crate) struct Dialect {
    /// Taken from the document if none.
    delimiter: Option<u8>,
    rename: fn(&str) -> String,
    encoding: &'static Encoding,
}

impl Dialect {
    pub(crate) fn new(parameters: &Parameters) -> Result<Self, String> {
        let get = |name| parameters.get(name).map(String::as_str);
        Ok(Self {
            delimiter: match get("delimiter").map(str::as_bytes) {
                None => None,
                Some(b"\\t") => Some(b'\t'),
                Some([byte]) => Some(*byte),
                Some(_) => return Err("`delimiter` must be one ASCII character".to_owned()),
            },
            rename: match get("header_case") {
                None | Some("none") => str::to_owned,
                Some("snake") => str::to_snake_case,
                Some("camel") => str::to_lower_camel_case,
                Some(_) => return Err("`header_case` must be none, snake or camel".to_owned()),
            },
            encoding: get("encoding").map_or(Ok(UTF_8), |label| {
                Encoding::for_label(label.as_bytes())
                    .ok_or_else(|| format!("unknown encoding '{label}'"))
            })?,
        })
    }

    pub(crate) fn read(&self, bytes: &[u8]) -> Result<Value, String> {
        let text = text::decode(bytes, self.encoding)
            .map_err(|cause| format!("{cause}, which the parameter `encoding` can name"))?;
        // Excel's hint.
        let (hint, body) = match text.as_bytes() {
            [b's', b'e', b'p', b'=', hint, b'\r' | b'\n', body @ ..] => (Some(*hint), body),
            body => (None, body),
        };
        let delimiter = self.delimiter.or(hint).unwrap_or_else(|| detect(body));
        let input = [body, b"\n", END.as_bytes()].concat();
        let mut header: Option<Vec<String>> = None;
        let (mut objects, mut rows) = (Vec::new(), reader(&input, delimiter));
        for (row, number) in rows.records().zip(1..) {
            let row = row.map_err(|cause| format!("invalid CSV: {cause}"))?;
            let is_blank = row.as_slice().trim().is_empty();
            match &header {
                _ if &row[0] == END => break,
                _ if row.as_slice().ends_with(END) => {
                    return Err(format!("row {number} has a quote that is never closed"));
                }
                _ if is_blank => {}
                None => header = Some(self.names(&row)?),
                Some(names) if names.len() == row.len() => {
                    objects.push(object(names, &row, number)?);
                }
                Some(names) => {
                    return Err(format!(
                        "row {number} has {} fields separated by {:?}, but the header has {}; the parameter `delimiter` sets another separator",
                        row.len(),
                        char::from(delimiter),
                        names.len()
                    ));
                }
            }
        }
        Ok(Value::Array(objects))
    }

    fn names(&self, row: &csv::StringRecord) -> Result<Vec<String>, String> {
        let names: Vec<_> = row.iter().map(|name| (self.rename)(name.trim())).collect();
        let mut seen = BTreeSet::new();
        match names
            .iter()
            .find(|name| !name.is_empty() && !seen.insert(*name))
        {
            Some(name) => Err(format!("the header has two columns named '{name}'")),
            None => Ok(names),
        }
    }
}

/// Spreadsheets add empty columns, and data frames leave the name of the first one out. Any other
/// nameless value suggests a title above the header.
fn object(names: &[String], row: &csv::StringRecord, number: usize) -> Result<Value, String> {
    let mut members = serde_json::Map::new();
    for ((name, value), column) in names.iter().zip(row).zip(1..) {
        match (name.is_empty(), value.is_empty()) {
            (true, true) => {}
            (true, false) if column > 1 => {
                return Err(format!(
                    "row {number} has a value in column {column}, which has no name in the first row"
                ));
            }
            _ => drop(members.insert(name.clone(), value.into())),
        }
    }
    Ok(members.into())
}

fn reader(input: &[u8], delimiter: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(input)
}

/// The delimiter that splits the first rows evenly, and into the most fields.
fn detect(body: &[u8]) -> u8 {
    let score = |delimiter: &u8| {
        let rows = reader(body, *delimiter).into_byte_records().take(10);
        let widths: Vec<_> = rows.flatten().map(|row| row.len()).collect();
        let first = widths.first().copied().unwrap_or(1);
        let is_even = first > 1 && widths.iter().all(|width| *width == first);
        // Otherwise a title above the header would make the document one of a single column.
        let splits_rest = widths.len() > 2 && widths[1..].iter().all(|width| *width > 1);
        (is_even, first, splits_rest)
    };
    let best = DELIMITERS.into_iter().rev().max_by_key(score);
    best.unwrap_or(b',')
}
