//! Writes and reads records as CSV. `produce --csv` reads the output of `consume -o csv`, and also
//! tables with any other columns.

use base64ct::{Base64, Encoding};
use thalweg_model::batch::Record;
use thalweg_text::csv::{Cell, Row};

use super::cells::{CellType, Typing, is_numeric, quoted};
use super::fields::{self, FieldSelection, Layout};
use super::json::{headers_of, headers_text};
use super::{Draft, Origin};
use crate::source::{Delimiter, InputError, shortened};
use crate::time_text::{field_time, record_time, show_time};

/// The output columns.
const COLUMNS: &[&str] = &[
    "topic",
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
];

/// Writes records as rows. A null key or value is an empty cell, and an empty one is `""`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CsvWriter(pub(crate) Delimiter);

impl CsvWriter {
    /// Writes the header row.
    pub(crate) fn header(self, out: &mut Vec<u8>) {
        for name in COLUMNS {
            self.cell(Some(name.as_bytes()), out);
        }
        self.end(out);
    }

    /// Writes a record. Fails if its key or value is not UTF-8.
    pub(crate) fn row(
        self,
        origin: Origin<'_>,
        record: &Record<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), InputError> {
        let headers = headers_text(record);
        let texts = [record.key, record.value];
        if texts
            .into_iter()
            .flatten()
            .any(|text| std::str::from_utf8(text).is_err())
        {
            let (partition, offset) = (origin.partition, record.offset);
            let reason =
                format!("the record at offset {offset} of partition {partition} is not UTF-8 text");
            return Err(InputError::new(reason).fix("use -o json, which supports binary data"));
        }
        self.cell(Some(origin.topic.as_bytes()), out);
        self.cell(Some(origin.partition.to_string().as_bytes()), out);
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

/// Converts the rows of one table to records, all with the same layout.
#[derive(Debug)]
pub(crate) struct RowReader {
    selection: FieldSelection,
    /// The column names. Without a header row they are numbers, and `header_line` is 0.
    names: Vec<String>,
    header_line: u64,
    layout: Layout,
    /// Whether a space follows each separator.
    padded: bool,
    /// The members of a value and of a key. Without the latter, the key is a cell's text.
    members: Vec<Member>,
    key_members: Vec<Member>,
}

/// A member of the object that a row becomes.
#[derive(Debug)]
struct Member {
    column: usize,
    /// The name as JSON.
    name: String,
    cell_type: CellType,
}

impl RowReader {
    /// Creates a reader from the header row.
    pub(crate) fn with_header(selection: FieldSelection, header: &Row) -> Result<Self, InputError> {
        let line = header.line;
        let mut names = Vec::new();
        for cell in &header.cells {
            names.push(text_of(cell, line)?.trim().to_owned());
        }
        while names.last().is_some_and(String::is_empty) {
            names.pop();
        }

        let skip_lines_hint = || {
            let next = line + 1;
            format!(
                "pass --skip-lines {line} if the header row is line {next}, or a higher number if it comes later"
            )
        };
        if let Some(index) = names.iter().position(String::is_empty) {
            let reason = format!("line {line} has no name for column {}", index + 1);
            return Err(InputError::new(reason).fix(skip_lines_hint()));
        }

        if let Some(number) = names.iter().find(|name| is_data(name)) {
            let reason = format!(
                "line {line} should be the header row, but '{number}' is not a column name"
            );
            return Err(InputError::new(reason).fix("pass --no-header if the first line is data"));
        }
        let mut columns = names.iter().enumerate();
        let is_repeated =
            |index: usize, name: &str| names[..index].iter().any(|other| fields::same(other, name));
        if let Some((_, name)) = columns.find(|(index, name)| is_repeated(*index, name)) {
            let reason = format!("line {line} has two columns named '{name}'");
            return Err(InputError::new(reason).fix("rename one of them"));
        }
        let all: Vec<&str> = names.iter().map(String::as_str).collect();

        let layout = Layout::infer(&selection, &all).map_err(|error| in_line(line, error))?;
        let requested = [&selection.key, &selection.value, &selection.timestamp];
        for name in requested.into_iter().flatten() {
            if fields::position(name, &all).is_none() {
                let error = in_line(line, fields::missing(name, &all));
                let fix = error.fix.clone().unwrap_or_default();
                let separator = if let [_] = names[..] {
                    "; or pass --delimiter"
                } else {
                    ""
                };
                return Err(error.fix(format!("{fix}{separator}; or {}", skip_lines_hint())));
            }
        }

        let later = header.cells.iter().skip(1);
        let padded = names.len() > 1
            && later
                .clone()
                .all(|cell| cell.quoted || cell.text.starts_with(b" "));
        Ok(Self::new(selection, names, line, layout, padded))
    }

    /// Creates a reader that names the columns 1, 2 and so on. The first row is data.
    pub(crate) fn without_header(selection: FieldSelection, first: &Row) -> Self {
        let names = (1..=first.cells.len()).map(|index| index.to_string());
        Self::new(selection, names.collect(), 0, Layout::Whole, false)
    }

    fn new(
        selection: FieldSelection,
        names: Vec<String>,
        header_line: u64,
        layout: Layout,
        padded: bool,
    ) -> Self {
        let members = names.iter().enumerate().map(|(column, name)| Member {
            column,
            name: quoted(name),
            cell_type: CellType::Text,
        });
        Self {
            members: members.collect(),
            key_members: Vec::new(),
            selection,
            names,
            header_line,
            layout,
            padded,
        }
    }

    /// Gives the columns their first types. Returns true if [`Self::observe`] must see all rows.
    pub(crate) fn set_typing(&mut self, typing: &Typing) -> Result<bool, InputError> {
        let (key, value): (&[_], &[_]) = match typing {
            _ if self.layout != Layout::Whole || self.selection.value.is_some() => {
                return Ok(false);
            }
            Typing::Strings => return Ok(false),
            Typing::Inferred => (&[], &[]),
            Typing::Declared([key, value]) | Typing::Table([key, value]) => (key, value),
        };
        for member in &mut self.members {
            member.cell_type = CellType::Number;
        }
        let member = |(name, cell_type): &(String, CellType)| {
            Some(Member {
                column: fields::position(name, &self.names)?,
                name: quoted(name),
                cell_type: cell_type.clone(),
            })
        };
        // Of two fields that differ only in case, a column gets the one of its own spelling.
        let mut declared: Vec<_> = value.iter().filter_map(member).collect();
        declared.sort_by_key(|it| it.name == self.members[it.column].name);
        let key_members: Option<Vec<_>> = key.iter().map(member).collect();
        for member in declared {
            let column = member.column;
            self.members[column] = member;
        }
        let named = self.selection.key.as_deref();
        let named = named.and_then(|it| fields::position(it, &self.names));
        let is_meant =
            |key: &Vec<Member>| named.is_none_or(|at| key.iter().any(|it| it.column == at));
        self.key_members = key_members.filter(is_meant).unwrap_or_default();

        if let Typing::Table(_) = typing {
            self.check_table(value, !key.is_empty())?;
        }
        Ok(self
            .members
            .iter()
            .any(|it| it.cell_type == CellType::Number))
    }

    /// Refuses a header whose rows would lose a value, or would fail the readers of a table.
    fn check_table(&self, columns: &[(String, CellType)], has_key: bool) -> Result<(), InputError> {
        let mut members = self.members.iter();
        if let Some(other) = members.find(|it| it.cell_type == CellType::Number) {
            let names: Vec<_> = columns.iter().map(|it| it.0.as_str()).collect();
            let reason = format!("the table has no column '{}'", self.names[other.column]);
            let fix = format!(
                "give the file a header row with some of {}",
                names.join(", ")
            );
            return Err(InputError::new(reason).fix(fix));
        }
        let is_missing = |(name, cell_type): &&(String, CellType)| {
            matches!(cell_type, CellType::Sql(it) if !it.nullable)
                && fields::position(name, &self.names).is_none()
        };
        if let Some((name, _)) = columns.iter().find(is_missing) {
            let reason = format!("column '{name}' is NOT NULL, but the file does not have it");
            return Err(InputError::new(reason));
        } else if has_key && self.key_members.is_empty() {
            let reason = "the key of a table is its primary key";
            return Err(InputError::new(reason).fix("leave --key-field out"));
        }
        Ok(())
    }

    /// Makes each column text in which this row has something other than a number.
    pub(crate) fn observe(&mut self, row: &Row) {
        for (member, cell) in self.members.iter_mut().zip(&row.cells) {
            if member.cell_type == CellType::Number
                && !str::from_utf8(&cell.text).is_ok_and(is_numeric)
            {
                member.cell_type = CellType::Text;
            }
        }
    }

    /// Reads one record.
    pub(crate) fn read(&self, row: &Row) -> Result<Draft, InputError> {
        let line = row.line;
        let wide = row.cells.len() > self.names.len();
        let unnamed = row
            .cells
            .iter()
            .skip(self.names.len())
            .any(|cell| !cell.is_blank());
        if row.cells.len() < self.names.len() || (wide && unnamed) {
            return Err(self.column_count_error(row));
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
            Layout::Record { exact } => table.record_fields(exact),
            Layout::Whole => self.selected_fields(&table),
        };
        draft.map_err(|error| in_line(line, error))
    }

    fn selected_fields(&self, table: &Cells<'_>) -> Result<Draft, InputError> {
        let field = |name: &Option<String>| {
            let name = name.as_deref();
            name.map(|name| table.required_field(name)).transpose()
        };

        let value = match field(&self.selection.value)? {
            Some(value) => value.to_owned(),
            None => table.as_json(&self.members, self.header_line > 0)?,
        };
        let key = if self.key_members.is_empty() {
            // A record whose column is blank has no key.
            let text = field(&self.selection.key)?.filter(|key| !key.is_empty());
            text.map(str::to_owned)
        } else {
            Some(table.as_json(&self.key_members, true)?)
        };
        let time = field(&self.selection.timestamp)?;
        Ok(Draft {
            key: key.map(String::into_bytes),
            value: Some(value.into_bytes()),
            headers: Vec::new(),
            timestamp: time.map(field_time).transpose()?.flatten(),
            is_copy: false,
            schemas: [None, None],
        })
    }

    fn column_count_error(&self, row: &Row) -> InputError {
        let (line, actual, expected) = (row.line, row.cells.len(), self.names.len());
        let header = self.header_line.max(1);
        let columns = if actual == 1 { "column" } else { "columns" };
        let reason =
            format!("line {line} has {actual} {columns}, and line {header} has {expected}");
        InputError::new(reason).fix(if expected < actual {
            format!(
                "pass --skip-lines {header} if line {header} is a title, or put text with separators in quotes"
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
        let index = fields::position(name, self.names)?;
        Some((self.texts[index], &self.cells[index]))
    }

    fn text(&self, name: &str) -> &str {
        self.get(name).map(|(text, _)| text).unwrap_or_default()
    }

    fn required_field(&self, name: &str) -> Result<&str, InputError> {
        let found = self.get(name).map(|(text, _)| text);
        let names = || self.names.iter().map(String::as_str).collect::<Vec<_>>();
        found.ok_or_else(|| fields::missing(name, &names()))
    }

    /// Reads the columns as a record's own fields. `exact` means that a consumer wrote the table,
    /// so an unquoted empty value is null.
    fn record_fields(&self, exact: bool) -> Result<Draft, InputError> {
        let bytes = |name: &str, base64_field: &str, blank_is_none: bool| {
            let encoded = self.text(base64_field);
            if !encoded.is_empty() {
                if !self.text(name).is_empty() {
                    return Err(fields::given_twice(name, base64_field));
                }
                let bytes = Base64::decode_vec(encoded).ok();
                return bytes.map(Some).ok_or_else(|| {
                    InputError::new(format!("field '{base64_field}' is not valid base64"))
                });
            }
            let found = self.get(name);
            let found = found
                .filter(|(text, cell)| !blank_is_none || cell.quoted || !text.is_empty())
                .map(|(text, _)| text.as_bytes().to_vec());
            let format = self.text(&format!("{name}_format"));
            found
                .map(|text| fields::unformatted(text, format))
                .transpose()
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
            is_copy: exact,
            schemas: [None, None],
        })
    }

    /// Returns an object of these members, or an array of their values if they have no names.
    fn as_json(&self, members: &[Member], has_names: bool) -> Result<String, InputError> {
        let mut parts = Vec::with_capacity(members.len());
        for Member {
            column,
            name,
            cell_type,
        } in members
        {
            match cell_type.json(self.texts[*column], self.cells[*column].quoted)? {
                Some(json) if has_names => parts.push(format!("{name}:{json}")),
                None if has_names => {}
                json => parts.push(json.unwrap_or_else(|| "null".to_owned())),
            }
        }
        let (open, close) = if has_names { ('{', '}') } else { ('[', ']') };
        Ok(format!("{open}{}{close}", parts.join(",")))
    }
}

fn in_line(line: u64, error: InputError) -> InputError {
    InputError {
        why: format!("line {line}: {}", error.why),
        ..error
    }
}

fn text_of(cell: &Cell, line: u64) -> Result<&str, InputError> {
    std::str::from_utf8(&cell.text)
        .ok()
        .ok_or_else(|| not_utf8(line, &cell.text))
}

/// The error for a line that is not UTF-8.
pub(crate) fn not_utf8(line: u64, text: &[u8]) -> InputError {
    let text = String::from_utf8_lossy(text).replace('\0', "\\0");
    InputError::new(format!("line {line} is not UTF-8: {}", shortened(&text)))
        .fix("specify the encoding, as in --encoding windows-1252 or utf-16le")
}

/// Whether a column name looks like data: a date, or a number other than a year.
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

    fn read(text: &str, selection: &FieldSelection) -> Result<Vec<Draft>, InputError> {
        let mut table = open_table(Lines::new(text.as_bytes()), None)?;
        let Some(header) = table.next()? else {
            return Ok(Vec::new());
        };
        let reader = RowReader::with_header(selection.clone(), &header)?;
        let mut drafts = Vec::new();
        while let Some(row) = table.next()? {
            drafts.push(reader.read(&row)?);
        }
        Ok(drafts)
    }

    fn values(text: &str) -> Vec<String> {
        let drafts = read(text, &FieldSelection::default()).unwrap().into_iter();
        drafts
            .map(|draft| String::from_utf8(draft.value.unwrap()).unwrap())
            .collect()
    }

    #[test]
    fn records_round_trip() {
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
            is_copy: true,
            schemas: [None, None],
        });
        for delimiter in [",", ";", "tab"] {
            let writer = CsvWriter(delimiter.parse().unwrap());
            let mut out = Vec::new();
            writer.header(&mut out);
            for draft in &drafts {
                with_record(draft, |origin, record| {
                    writer.row(origin, record, &mut out).unwrap();
                });
            }
            let text = String::from_utf8(out).unwrap();
            assert_eq!(
                read(&text, &FieldSelection::default()).unwrap(),
                drafts,
                "{text}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_text_round_trips(
            key in option::of("(?s).{0,8}"),
            value in option::of("[a\"',;|\t\r\n \u{feff}\u{e9}]{0,12}"),
            delimiter in "[,;|]",
        ) {
            let draft = Draft {
                key: key.map(String::into_bytes),
                value: value.map(String::into_bytes),
                headers: Vec::new(),
                timestamp: Some(0),
                is_copy: true,
                schemas: [None, None],
            };
            let writer = CsvWriter(delimiter.parse().unwrap());
            let mut out = Vec::new();
            writer.header(&mut out);
            with_record(&draft, |origin, record| writer.row(origin, record, &mut out).unwrap());
            let text = String::from_utf8(out).unwrap();
            prop_assert_eq!(read(&text, &FieldSelection::default()).unwrap(), [draft], "{}", text);
        }
    }

    #[test]
    fn binary_data_is_rejected() {
        let draft = Draft {
            value: Some(vec![0xff]),
            timestamp: Some(0),
            ..Draft::default()
        };
        with_record(&draft, |origin, record| {
            let refused = CsvWriter(Delimiter::COMMA).row(origin, record, &mut Vec::new());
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
        let selection = FieldSelection {
            key: Some("id".to_owned()),
            value: Some("name".to_owned()),
            ..FieldSelection::default()
        };
        let draft = read("id,name\nu1,hello", &selection).unwrap().remove(0);
        assert_eq!(draft.key.as_deref(), Some(&b"u1"[..]));
        assert_eq!(draft.value.as_deref(), Some(&b"hello"[..]));
    }

    #[test]
    fn ambiguous_tables_are_rejected_with_a_fix() {
        let fix = |text: &str| {
            let error = read(text, &FieldSelection::default()).unwrap_err();
            assert!(error.why.contains("line "), "{error:?}");
            error.fix.unwrap()
        };
        assert!(fix("Sales\n\nid,name\nu1,x").contains("--skip-lines 1"));
        assert!(fix("Sales,\n,\nid,name\nu1,x").contains("--skip-lines 1"));
        assert!(fix("Sales,,Names,\nid,of,name,x\n1,2,3,4").contains("--skip-lines 1"));
        assert!(fix("u1,21.5\nu2,22").contains("--no-header"));
        assert!(fix("id,name\nu1").contains("line"));
        assert!(fix("id,name\nu1,a,b").contains("quotes"));
        assert!(fix("sensor,value\na,1").contains("--whole"));
        assert!(fix("id,id\na,1").contains("name"));
        let by_id = FieldSelection {
            key: Some("id".to_owned()),
            ..FieldSelection::default()
        };
        let error = read("id:name\nu1:x", &by_id).unwrap_err();
        assert!(error.fix.unwrap().contains("--delimiter"));
    }
}
