//! Reads the records of a CSV or JSON file, as editors and spreadsheets save them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use serde_json::value::RawValue;
use thalweg_text::csv;

/// A value whose type is not known yet.
pub(super) enum Cell {
    /// A field of CSV.
    Text(String),
    /// It stays text, so that a decimal keeps all its digits.
    Json(Box<RawValue>),
}

/// The named values that start on one line. NULL in CSV is left out.
pub(super) struct Record {
    pub(super) line: usize,
    pub(super) cells: BTreeMap<String, Cell>,
}

/// The contents of a file.
#[derive(Default)]
pub(super) struct Fixture {
    pub(super) file: String,
    /// The names of the columns, in their order.
    pub(super) names: Vec<String>,
    pub(super) records: Vec<Record>,
    /// The delimiter, if it is CSV.
    pub(super) delimiter: Option<u8>,
    /// The columns of CSV that have only numbers, or only booleans.
    scalars: BTreeSet<String>,
}

/// A line, and what is wrong with it.
type Fault = (usize, String);

/// The fields of a row of CSV, of which NULL is `None`, and its line.
struct Row {
    line: usize,
    fields: Vec<Option<String>>,
}

impl Row {
    fn values(&self) -> impl Iterator<Item = &String> {
        self.fields.iter().flatten()
    }
}

/// Returns the rows that are not blank, and the mistakes. It reads on after a mistake, so that one
/// does not make another delimiter look better.
fn split(text: &str, delimiter: u8) -> (Vec<Row>, Vec<Fault>) {
    let field = |cell: &csv::Cell| match String::from_utf8_lossy(&cell.text) {
        text if cell.quoted => Some(text.into_owned()),
        text if ["", "NULL", "null", r"\N"].contains(&text.trim()) => None,
        text => Some(text.trim().to_owned()),
    };
    let is_blank =
        |cell: &csv::Cell| !cell.quoted && String::from_utf8_lossy(&cell.text).trim().is_empty();
    let (mut rows, mut faults) = (Vec::new(), Vec::new());
    for row in csv::Reader::new(text.as_bytes(), delimiter, 1, usize::MAX) {
        match row {
            Ok(row) if row.cells.iter().all(is_blank) => {}
            Ok(row) => rows.push(Row {
                line: row.line as usize,
                fields: row.cells.iter().map(field).collect(),
            }),
            Err(error) => faults.push((error.line as usize, error.cause.to_string())),
        }
    }
    (rows, faults)
}

impl Fixture {
    /// Tells the format by the first character. Lines end with `\n`.
    pub(super) fn parse(file: String, text: &str) -> Result<Self, String> {
        let mut fixture = Self {
            file,
            ..Self::default()
        };
        let text = text.trim_end_matches('\u{1a}').to_owned() + "\n";
        // Comments above the first row become empty lines.
        let is_comment = |line: &&str| {
            line.trim().is_empty() || line.starts_with("# ") || line.starts_with("//")
        };
        let comments = text.lines().take_while(is_comment).count();
        let text =
            "\n".repeat(comments) + text.splitn(comments + 1, '\n').last().unwrap_or_default();
        let read = match text.trim_start().starts_with(['{', '[']) {
            true => fixture.read_json(&text),
            false => fixture.read_csv(&text),
        };
        read.map_err(|(line, cause)| format!("{}:{line}: {cause}", fixture.file))?;
        fixture.find_scalars();
        Ok(fixture)
    }

    fn read_json(&mut self, text: &str) -> Result<(), Fault> {
        let invalid = |error: serde_json::Error| (error.line(), format!("invalid JSON: {error}"));
        let (mut line, mut counted) = (1, 0);
        for value in serde_json::Deserializer::from_str(text).into_iter::<&RawValue>() {
            let value = value.map_err(invalid)?;
            for object in serde_json::from_str(value.get()).unwrap_or_else(|_| vec![value]) {
                let start = object.get().as_ptr().addr() - text.as_ptr().addr();
                line += text[std::mem::replace(&mut counted, start)..start]
                    .matches('\n')
                    .count();
                let no_object = |_| {
                    (
                        line,
                        "expected an object with a member for each column".to_owned(),
                    )
                };
                let ordered: serde_json::Map<_, _> =
                    serde_json::from_str(object.get()).map_err(no_object)?;
                for name in ordered.keys() {
                    self.names
                        .extend((!self.names.contains(name)).then(|| name.clone()));
                }
                let members: BTreeMap<_, _> =
                    serde_json::from_str(object.get()).map_err(no_object)?;
                let cells = members
                    .into_iter()
                    .map(|(name, it)| (name, Cell::Json(it)))
                    .collect();
                self.records.push(Record { line, cells });
            }
        }
        Ok(())
    }

    fn read_csv(&mut self, text: &str) -> Result<(), Fault> {
        let is_remark = |row: &Row| row.values().next().is_some_and(|it| it.starts_with("sep="));
        let is_wide = |row: &Row| row.fields.len() > 1;
        // The delimiter that splits the most rows wins, and among equals the last.
        let candidates = b"|,;\t".map(|it| (it, split(text, it)));
        let best = candidates.into_iter().max_by_key(|(delimiter, (rows, _))| {
            let mut wide = rows.iter().filter(|it| is_wide(it)).peekable();
            let width = wide.peek().map(|it| it.fields.len());
            (wide.count(), width, width.is_none() && *delimiter == b',')
        });
        let (delimiter, (mut rows, faults)) = best.unwrap_or_default();
        // A title above the header has one field, at its start. pandas has no name for its index there.
        let is_indexed = |row: &Row| matches!(row.fields[..], [None, Some(_)]);
        let header = rows
            .iter()
            .position(|it| (it.values().count() > 1 || is_indexed(it)) && !is_remark(it));
        let header = header.filter(|at| rows[*at..].iter().all(is_wide) || is_wide(&rows[0]));
        // A title may have any quotes.
        let first_line = header.map_or(0, |at| rows[at].line);
        if let Some(fault) = faults.into_iter().find(|(line, _)| *line >= first_line) {
            return Err(fault);
        }
        let start = header
            .or_else(|| rows.iter().position(|it| !is_remark(it)))
            .unwrap_or(0);
        let mut rows = rows.drain(start..);
        let Some(Row {
            line,
            fields: header,
        }) = rows.next()
        else {
            return Ok(());
        };

        let header = Vec::from_iter(
            header
                .iter()
                .map(|it| it.as_deref().unwrap_or_default().trim()),
        );
        self.names = header
            .iter()
            .filter(|it| !it.is_empty())
            .map(|it| (*it).to_owned())
            .collect();
        self.delimiter = Some(delimiter);
        let mut seen = BTreeSet::new();
        if let Some(name) = self.names.iter().find(|it| !seen.insert(*it)) {
            return Err((
                line,
                format!("the header has `{name}` twice; the first row must name the columns"),
            ));
        }
        let width = header
            .iter()
            .rposition(|it| !it.is_empty())
            .map_or(0, |at| at + 1);
        let mut next_line = line + 1;
        for Row { line, fields } in rows {
            // PostgreSQL writes NULL so, and people leave such lines between rows.
            if header.len() == 1 && line > next_line {
                return Err((
                    next_line,
                    "an empty line in a single column is ambiguous; write NULL, or delete it"
                        .to_owned(),
                ));
            }
            next_line = line
                + 1
                + fields
                    .iter()
                    .flatten()
                    .map(|it| it.matches('\n').count())
                    .sum::<usize>();
            if fields.len() < width || fields[width..].iter().any(Option::is_some) {
                return Err((
                    line,
                    format!(
                        "the row has {} fields, but the header has {width}",
                        fields.len()
                    ),
                ));
            } else if width > 1 && fields.iter().flatten().eq(&self.names) {
                continue;
            }
            let cells = header.iter().zip(fields).filter(|it| !it.0.is_empty());
            let cells =
                cells.filter_map(|(name, text)| Some(((*name).to_owned(), Cell::Text(text?))));
            self.records.push(Record {
                line,
                cells: cells.collect(),
            });
        }
        Ok(())
    }

    /// Returns a number with a decimal point. In `1,234` the comma could also separate thousands.
    pub(super) fn number(&self, text: &str) -> String {
        match text.split_once(',') {
            Some((whole, places))
                if self.delimiter.is_some()
                    && (places.len() != 3 || whole.trim_start_matches('-') == "0") =>
            {
                format!("{whole}.{places}")
            }
            _ => text.to_owned(),
        }
    }

    /// Returns a cell of CSV as a number or a boolean of JSON, if it is one.
    fn scalar(&self, text: &str) -> Option<String> {
        let json = self.number(text).to_lowercase();
        let is_scalar = matches!(
            serde_json::from_str(&json),
            Ok(Json::Number(_) | Json::Bool(_))
        );
        is_scalar.then_some(json)
    }

    /// Finds the columns of CSV that are no text. As for `thalweg produce`, all cells decide.
    fn find_scalars(&mut self) {
        let is_scalar = |name: &&String| {
            let cells = self
                .records
                .iter()
                .filter_map(|it| match it.cells.get(*name) {
                    Some(Cell::Text(text)) if !text.is_empty() => Some(self.scalar(text)),
                    _ => None,
                });
            let kinds = BTreeSet::from_iter(cells.map(|it| Some(it?.starts_with(['t', 'f']))));
            kinds.len() <= 1 && !kinds.contains(&None)
        };
        self.scalars = self.names.iter().filter(is_scalar).cloned().collect();
    }

    /// Returns the value that a topic would have for a record. `field` names its members, and leaves
    /// some out. Without a record, all are null.
    pub(super) fn document(
        &self,
        record: Option<&Record>,
        field: impl Fn(&str) -> Option<String>,
    ) -> String {
        let member = |name: &String| {
            let json = match record.map(|it| it.cells.get(name)) {
                Some(None) if self.delimiter.is_none() => return None,
                Some(Some(Cell::Json(raw))) => Some(raw.get().to_owned()),
                Some(Some(Cell::Text(text))) if self.scalars.contains(name) => self.scalar(text),
                Some(Some(Cell::Text(text))) => Some(Json::from(text.as_str()).to_string()),
                Some(None) | None => None,
            };
            let json = json.as_deref().unwrap_or("null");
            Some(format!("{}:{json}", Json::from(field(name)?)))
        };
        let members = Vec::from_iter(self.names.iter().filter_map(member));
        format!("{{{}}}", members.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let fixture = Fixture::parse("f".to_owned(), text)?;
        let document = |it| fixture.document(Some(it), |name| Some(name.to_owned()));
        let documents = Vec::from_iter(fixture.records.iter().map(document));
        Ok(format!("[{}]", documents.join(",")))
    }

    const SAVED: [&str; 8] = [
        "\"Sales\" of May\na,n\n\"x, y\",1.5\n\u{a0}\nz,",
        "a,n\n\"x, y\",1.5\nz,",
        "sep=;\na;n\nx, y;1,5\n;\nz;NULL\n",
        "Sales,,\n\n a , n,\n \"x, y\" , 1.5,\na,n,\nz,\\N,\n",
        "a\tn\nx, y\t1.5\nz\t\n",
        ",a,n\n0,\"x, y\",1.5\n1,z,\n",
        "// Sales\n{\"a\":\"x, y\",\"n\":1.5}\n\n{\"a\":\"z\",\"n\":null}",
        "[{\"a\":\"x, y\",\n\"n\":1.5},\n{\"a\":\"z\",\"n\":null}]",
    ];

    #[test]
    fn each_way_to_save_a_table_gives_its_rows() {
        for text in SAVED {
            assert_eq!(
                read(text).unwrap(),
                r#"[{"a":"x, y","n":1.5},{"a":"z","n":null}]"#,
                "{text}"
            );
        }
    }

    #[test]
    fn a_single_column_has_all_its_rows() {
        for text in [
            ",n\n0,1\n1,\n2,3\n",
            "n\n1\n\"\"\n3\n",
            "n\n1\nNULL\n3\n\n",
            "\"\",\"n\"\n\"1\",1\n\"2\",\n\"3\",3",
        ] {
            assert_eq!(
                read(text).unwrap(),
                r#"[{"n":1},{"n":null},{"n":3}]"#,
                "{text}"
            );
        }
    }

    #[test]
    fn a_damaged_file_is_refused_with_its_line() {
        for (text, start) in [
            ("a,n\n\nx,1,2\n", "f:3: the row has 3"),
            ("a,n\nx,1\n\"y,2\nz,3\n", "f:3: a quote"),
            ("id,t\n1,\"5\" pipe\n2,a;b\n3,c;d\n", "f:2: a closing quote"),
            ("\"n\"x\n1\n", "f:1: a closing quote"),
            ("n\n1\n\n3\n", "f:3: an empty line"),
            ("a,a\n", "f:1: the header"),
            ("{}\n\n7", "f:3: expected an object"),
            ("{}\n{a}", "f:2: invalid JSON"),
        ] {
            assert!(
                read(text).unwrap_err().starts_with(start),
                "{:?}",
                read(text)
            );
        }
    }

    #[test]
    fn mutated_files_give_records_or_an_error() {
        let (mut rng, alphabet) = (
            fastrand::Rng::with_seed(1),
            Vec::from_iter("\"\n ,;\t|{}[]é\u{feff}1".chars()),
        );
        for text in SAVED.iter().cycle().take(5000) {
            let mutated = text.chars().map(|it| {
                if rng.u8(..6) == 0 {
                    alphabet[rng.usize(..alphabet.len())]
                } else {
                    it
                }
            });
            assert!(
                read(&String::from_iter(mutated))
                    .err()
                    .is_none_or(|it| it.starts_with("f:"))
            );
        }
    }
}
