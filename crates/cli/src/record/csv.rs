//! Records as rows of a table: what `consume -o csv` writes, `produce --csv` reads, beside tables of any other columns.

use base64ct::{Base64, Encoding};
use thalweg_model::batch::Record;

use super::fields::{self, Layout, Wanted};
use super::json::{headers_of, headers_text};
use super::{Draft, Place};
use crate::source::{Cell, Delimiter, Misread, Row, shortened};
use crate::time_text::{field_time, record_time, show_time};

/// Columns as they are written.
const COLUMNS: &[&str] = &[
    "topic",
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
];

/// Writes records as rows. A record without a key or value has nothing in that column, an empty one has `""`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CsvWriter(pub(crate) Delimiter);

impl CsvWriter {
    /// The row of names.
    pub(crate) fn head(self, out: &mut Vec<u8>) {
        for name in COLUMNS {
            self.cell(Some(name.as_bytes()), out);
        }
        self.end(out);
    }

    /// A record; an error if it holds bytes that are no text.
    pub(crate) fn row(
        self,
        place: Place<'_>,
        record: &Record<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Misread> {
        let headers = headers_text(record);
        let texts = [record.key, record.value];
        if texts
            .into_iter()
            .flatten()
            .any(|text| std::str::from_utf8(text).is_err())
        {
            let (partition, offset) = (place.partition, record.offset);
            let why =
                format!("the record at offset {offset} of partition {partition} is not UTF-8 text");
            return Err(Misread::new(why).fix("use -o json, which supports binary data"));
        }
        self.cell(Some(place.topic.as_bytes()), out);
        self.cell(Some(place.partition.to_string().as_bytes()), out);
        self.cell(Some(record.offset.to_string().as_bytes()), out);
        self.cell(Some(show_time(record.timestamp).as_bytes()), out);
        self.cell(record.key, out);
        self.cell(record.value, out);
        self.cell(headers.as_deref().map(str::as_bytes), out);
        self.end(out);
        Ok(())
    }

    fn cell(self, text: Option<&[u8]>, out: &mut Vec<u8>) {
        if let Some(text) = text {
            let special =
                |byte: &u8| matches!(byte, b'"' | b'\n' | b'\r' | b' ') || *byte == self.0.byte();
            if text.is_empty() || text.iter().any(special) {
                out.push(b'"');
                for &byte in text {
                    out.push(byte);
                    if byte == b'"' {
                        out.push(b'"');
                    }
                }
                out.push(b'"');
            } else {
                out.extend_from_slice(text);
            }
        }
        out.push(self.0.byte());
    }

    /// Turns the last separator into the end of the row.
    fn end(self, out: &mut [u8]) {
        if let Some(last) = out.last_mut() {
            *last = b'\n';
        }
    }
}

/// Reads records out of rows, all of one table in the same way.
#[derive(Debug)]
pub(crate) struct RowReader {
    wanted: Wanted,
    /// Names of the columns, in which line they stand, and whether they are only numbers of columns.
    names: Vec<String>,
    head_line: u64,
    layout: Layout,
    /// Whether a space follows each separator.
    padded: bool,
}

impl RowReader {
    /// Takes the first row, which has the names of the columns.
    pub(crate) fn with_head(wanted: Wanted, head: &Row) -> Result<Self, Misread> {
        let line = head.line;
        let mut names = Vec::new();
        for cell in &head.cells {
            names.push(text_of(cell, line)?.trim().to_owned());
        }
        while names.last().is_some_and(String::is_empty) {
            names.pop();
        }
        let title = || {
            let next = line + 1;
            format!(
                "pass --skip-lines {line} if the header row is line {next}, or a higher number if it comes later"
            )
        };
        if let Some(at) = names.iter().position(String::is_empty) {
            let why = format!("line {line} has no name for column {}", at + 1);
            return Err(Misread::new(why).fix(title()));
        }
        if let Some(number) = names.iter().find(|name| is_data(name)) {
            let why = format!(
                "line {line} should be the header row, but '{number}' is not a column name"
            );
            return Err(Misread::new(why).fix("pass --no-header if the first line is data"));
        }
        let mut twice = names.iter().enumerate();
        let before =
            |at: usize, name: &str| names[..at].iter().any(|other| fields::same(other, name));
        if let Some((_, name)) = twice.find(|(at, name)| before(*at, name)) {
            let why = format!("line {line} has two columns named '{name}'");
            return Err(Misread::new(why).fix("rename one of them"));
        }
        let all: Vec<&str> = names.iter().map(String::as_str).collect();
        let layout = Layout::of(&wanted, &all).map_err(|misread| in_line(line, misread))?;
        let asked = [&wanted.key, &wanted.value, &wanted.timestamp];
        for name in asked.into_iter().flatten() {
            if fields::position(name, &all).is_none() {
                let misread = in_line(line, fields::missing(name, &all));
                let fix = misread.fix.clone().unwrap_or_default();
                let separator = if let [_] = names[..] {
                    "; or pass --delimiter"
                } else {
                    ""
                };
                return Err(misread.fix(format!("{fix}{separator}; or {}", title())));
            }
        }
        let later = head.cells.iter().skip(1);
        let padded = names.len() > 1
            && later
                .clone()
                .all(|cell| cell.quoted || cell.text.starts_with(b" "));
        Ok(Self {
            wanted,
            names,
            head_line: line,
            layout,
            padded,
        })
    }

    /// Calls the columns 1, 2 and so on; the first row is data.
    pub(crate) fn without_head(wanted: Wanted, first: &Row) -> Self {
        Self {
            wanted,
            names: (1..=first.cells.len()).map(|at| at.to_string()).collect(),
            head_line: 0,
            layout: Layout::Whole,
            padded: false,
        }
    }

    /// Reads one record.
    pub(crate) fn read(&self, row: &Row) -> Result<Draft, Misread> {
        let line = row.line;
        let wide = row.cells.len() > self.names.len();
        let unnamed = row
            .cells
            .iter()
            .skip(self.names.len())
            .any(|cell| !cell.is_blank());
        if row.cells.len() < self.names.len() || (wide && unnamed) {
            return Err(self.uneven(row));
        }
        let mut texts = Vec::with_capacity(self.names.len());
        for cell in row.cells.iter().take(self.names.len()) {
            let text = text_of(cell, line)?;
            let trimmed = self.padded && !cell.quoted;
            texts.push(if trimmed {
                text.trim_start_matches(' ')
            } else {
                text
            });
        }
        let table = Cells {
            names: &self.names,
            texts,
            cells: &row.cells,
        };
        let draft = match self.layout {
            Layout::Record { exact } => table.own(exact),
            Layout::Whole => self.picked(&table),
        };
        draft.map_err(|misread| in_line(line, misread))
    }

    fn picked(&self, table: &Cells<'_>) -> Result<Draft, Misread> {
        let field = |name: &Option<String>| {
            let name = name.as_deref();
            name.map(|name| table.wanted(name)).transpose()
        };
        let value = match field(&self.wanted.value)? {
            Some(value) => value.to_owned(),
            None if self.head_line == 0 => serde_json::to_string(&table.texts).unwrap_or_default(),
            None => table.as_object(),
        };
        let time = field(&self.wanted.timestamp)?;
        Ok(Draft {
            // A record whose column is blank has no key.
            key: field(&self.wanted.key)?
                .filter(|key| !key.is_empty())
                .map(|key| key.as_bytes().to_vec()),
            value: Some(value.into_bytes()),
            headers: Vec::new(),
            timestamp: time.map(field_time).transpose()?.flatten(),
        })
    }

    fn uneven(&self, row: &Row) -> Misread {
        let (line, has, named) = (row.line, row.cells.len(), self.names.len());
        let head = self.head_line.max(1);
        let columns = if has == 1 { "column" } else { "columns" };
        let why = format!("line {line} has {has} {columns}, and line {head} has {named}");
        Misread::new(why).fix(if named < has {
            format!(
                "pass --skip-lines {head} if line {head} is a title, or put text with separators in quotes"
            )
        } else {
            "complete or remove the line, or pass --delimiter".to_owned()
        })
    }
}

/// One row with the names of its columns.
struct Cells<'a> {
    names: &'a [String],
    texts: Vec<&'a str>,
    cells: &'a [Cell],
}

impl Cells<'_> {
    fn get(&self, name: &str) -> Option<(&str, &Cell)> {
        let at = fields::position(name, self.names)?;
        Some((self.texts[at], &self.cells[at]))
    }

    fn text(&self, name: &str) -> &str {
        self.get(name).map(|(text, _)| text).unwrap_or_default()
    }

    fn wanted(&self, name: &str) -> Result<&str, Misread> {
        let found = self.get(name).map(|(text, _)| text);
        let names = || self.names.iter().map(String::as_str).collect::<Vec<_>>();
        found.ok_or_else(|| fields::missing(name, &names()))
    }

    /// `exact` says that a consumer wrote the table, so that a column with nothing at all means that there was nothing.
    fn own(&self, exact: bool) -> Result<Draft, Misread> {
        let bytes = |name: &str, coded: &str, blank_is_none: bool| {
            let code = self.text(coded);
            if !code.is_empty() {
                let bytes = Base64::decode_vec(code).ok();
                return bytes
                    .map(Some)
                    .ok_or_else(|| Misread::new(format!("field '{coded}' is not valid base64")));
            }
            let found = self.get(name);
            let found = found
                .filter(|(text, cell)| !blank_is_none || cell.quoted || !text.is_empty())
                .map(|(text, _)| text.as_bytes().to_vec());
            Ok(found)
        };
        let either = |name, other| {
            if self.get(other).is_some() {
                other
            } else {
                name
            }
        };
        let headers = self.text("headers");
        Ok(Draft {
            key: bytes("key", "key_base64", true)?,
            value: bytes(either("value", "payload"), "value_base64", exact)?,
            headers: if headers.is_empty() {
                Vec::new()
            } else {
                headers_of(headers)?
            },
            timestamp: record_time(self.text(either("timestamp", "ts")), exact)?,
        })
    }

    fn as_object(&self) -> String {
        let quoted = |text: &str| serde_json::to_string(text).unwrap_or_default();
        let pairs = self.names.iter().zip(&self.texts);
        let pairs: Vec<String> = pairs
            .map(|(name, text)| format!("{}:{}", quoted(name), quoted(text)))
            .collect();
        format!("{{{}}}", pairs.join(","))
    }
}

fn in_line(line: u64, misread: Misread) -> Misread {
    Misread {
        why: format!("line {line}: {}", misread.why),
        ..misread
    }
}

fn text_of(cell: &Cell, line: u64) -> Result<&str, Misread> {
    std::str::from_utf8(&cell.text)
        .ok()
        .ok_or_else(|| not_utf8(line, &cell.text))
}

/// Says that a text has another encoding.
pub(crate) fn not_utf8(line: u64, text: &[u8]) -> Misread {
    let text = String::from_utf8_lossy(text).into_owned();
    Misread::new(format!("line {line} is not UTF-8: {}", shortened(&text)))
        .fix("specify the encoding, as in --encoding windows-1252")
}

/// Whether a name of a column looks like a value: a number that is no year, or a date.
fn is_data(name: &str) -> bool {
    let year = name.len() == 4 && (name.starts_with("19") || name.starts_with("20"));
    let number = name
        .replace(',', ".")
        .parse::<f64>()
        .is_ok_and(f64::is_finite);
    (number && !year)
        || (name.len() >= 10 && record_time(name, true).is_ok_and(|time| time.is_some()))
}

#[cfg(test)]
mod tests {
    use proptest::{option, prop_assert_eq, proptest};

    use super::*;
    use crate::record::tests::with_record;
    use crate::source::{Lines, open_table};

    fn read(text: &str, wanted: &Wanted) -> Result<Vec<Draft>, Misread> {
        let mut table = open_table(Lines::new(text.as_bytes()), None)?;
        let Some(head) = table.next()? else {
            return Ok(Vec::new());
        };
        let reader = RowReader::with_head(wanted.clone(), &head)?;
        let mut drafts = Vec::new();
        while let Some(row) = table.next()? {
            drafts.push(reader.read(&row)?);
        }
        Ok(drafts)
    }

    fn values(text: &str) -> Vec<String> {
        let drafts = read(text, &Wanted::default()).unwrap().into_iter();
        drafts
            .map(|draft| String::from_utf8(draft.value.unwrap()).unwrap())
            .collect()
    }

    #[test]
    fn what_is_written_is_read_back() {
        let drafts = [
            (Some("k"), Some("a,\"b\"\r\nc ")),
            (Some(""), Some("")),
            (None, None),
            (Some(" k"), Some("\u{feff}")),
        ];
        let drafts = drafts.map(|(key, value)| Draft {
            key: key.map(Into::into),
            value: value.map(Into::into),
            headers: vec![
                (b"h".to_vec(), Some(b"1,2".to_vec())),
                (b"h".to_vec(), None),
            ],
            timestamp: Some(1_700_000_000),
        });
        for delimiter in [",", ";", "tab"] {
            let writer = CsvWriter(delimiter.parse().unwrap());
            let mut out = Vec::new();
            writer.head(&mut out);
            for draft in &drafts {
                with_record(draft, |place, record| {
                    writer.row(place, record, &mut out).unwrap();
                });
            }
            let text = String::from_utf8(out).unwrap();
            assert_eq!(read(&text, &Wanted::default()).unwrap(), drafts, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_comes_back(
            key in option::of("(?s).{0,8}"),
            value in option::of("[a\"',;|\t\r\n \u{feff}\u{e9}]{0,12}"),
            delimiter in "[,;|]",
        ) {
            let draft = Draft {
                key: key.map(String::into_bytes),
                value: value.map(String::into_bytes),
                headers: Vec::new(),
                timestamp: Some(0),
            };
            let writer = CsvWriter(delimiter.parse().unwrap());
            let mut out = Vec::new();
            writer.head(&mut out);
            with_record(&draft, |place, record| writer.row(place, record, &mut out).unwrap());
            let text = String::from_utf8(out).unwrap();
            prop_assert_eq!(read(&text, &Wanted::default()).unwrap(), [draft], "{}", text);
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_refused_and_not_bent() {
        let draft = Draft {
            value: Some(vec![0xff]),
            timestamp: Some(0),
            ..Draft::default()
        };
        with_record(&draft, |place, record| {
            let refused = CsvWriter(Delimiter::COMMA).row(place, record, &mut Vec::new());
            assert!(refused.unwrap_err().fix.unwrap().contains("json"));
        });
    }

    #[test]
    fn rows_of_any_table_are_objects() {
        let expected = [r#"{"id":"007","name":"x, \"y\""}"#];
        assert_eq!(values("id,name\n007,\"x, \"\"y\"\"\"\n"), expected);
        assert_eq!(values("id, name\n007, \"x, \"\"y\"\"\"\n"), expected);
        assert_eq!(values("id;name;\n007;\"x, \"\"y\"\"\";\n;;\n"), expected);
        assert_eq!(values("KEY,Value\na,\n"), [""]);
        let wanted = Wanted {
            key: Some("id".to_owned()),
            value: Some("name".to_owned()),
            ..Wanted::default()
        };
        let draft = read("id,name\nu1,hello", &wanted).unwrap().remove(0);
        assert_eq!(draft.key.as_deref(), Some(&b"u1"[..]));
        assert_eq!(draft.value.as_deref(), Some(&b"hello"[..]));
    }

    #[test]
    fn tables_that_could_be_misread_are_refused_with_a_way_out() {
        let fix = |text: &str| {
            let misread = read(text, &Wanted::default()).unwrap_err();
            assert!(misread.why.contains("line "), "{misread:?}");
            misread.fix.unwrap()
        };
        assert!(fix("Sales\n\nid,name\nu1,x").contains("--skip-lines 1"));
        assert!(fix("Sales,\n,\nid,name\nu1,x").contains("--skip-lines 1"));
        assert!(fix("Sales,,Names,\nid,of,name,x\n1,2,3,4").contains("--skip-lines 1"));
        assert!(fix("u1,21.5\nu2,22").contains("--no-header"));
        assert!(fix("id,name\nu1").contains("line"));
        assert!(fix("id,name\nu1,a,b").contains("quotes"));
        assert!(fix("sensor,value\na,1").contains("--whole"));
        assert!(fix("id,id\na,1").contains("name"));
        let by_id = Wanted {
            key: Some("id".to_owned()),
            ..Wanted::default()
        };
        let misread = read("id:name\nu1:x", &by_id).unwrap_err();
        assert!(misread.fix.unwrap().contains("--delimiter"));
    }
}
