//! Reads the records of one CSV file, which may have a header row.

use flow_model::{DataType, Row};
use thalweg_text::encoding::without_mark;

use super::Csv;
use crate::{Outcome, RecordError, text_of};

/// A header is looked for among this many records, because titles may precede it.
const PREAMBLE_RECORDS_MAX: u64 = 10;

/// Whether files start with a header row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CsvHeader {
    /// A row that names all columns is one.
    Detect,
    /// The first row is one.
    Present,
    /// Every row is data.
    Absent,
}

/// The state of reading one file.
#[derive(Debug)]
pub struct CsvFile {
    csv: Csv,
    header: CsvHeader,
    count: u64,
    layout: Option<Layout>,
    /// Whether a record has been taken for a row, or for a header that names no column.
    has_guessed: bool,
    /// Whether a header has named all columns.
    has_names: bool,
}

/// Which cell of a file's records holds each column.
#[derive(Debug)]
struct Layout {
    /// The header row.
    record: Vec<u8>,
    width: usize,
    /// The cell of each column.
    cells: Vec<usize>,
}

/// The cells that a header row assigns to the columns.
struct Header {
    /// The cell of each column.
    cells: Vec<usize>,
    /// Whether columns are matched by name, and not taken in order.
    has_names: bool,
}

/// Whether two records have the same bytes in any order.
fn is_anagram(first: &[u8], second: &[u8]) -> bool {
    let sum = |bytes: &[u8]| bytes.iter().map(|byte| usize::from(*byte)).sum::<usize>();
    let sorted = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        bytes.sort_unstable();
        bytes
    };
    first.len() == second.len() && sum(first) == sum(second) && sorted(first) == sorted(second)
}

/// `Order ID`, `orderId` and `order_id` are the same name.
fn simplified(name: &str) -> String {
    let kept = name.chars().filter(|c| c.is_alphanumeric());
    kept.flat_map(char::to_lowercase).collect()
}

impl Csv {
    /// Takes the delimiter from the first record of a file, if no option has set one and the record
    /// names all columns only with another, or is Excel's line `sep=;`.
    pub fn adopt_delimiter(&mut self, record: &[u8]) {
        let record = without_mark(record);
        let fits = |delimiter: &char| {
            if record == format!("sep={delimiter}").as_bytes() {
                return true;
            }
            let csv = Self {
                delimiter: *delimiter,
                ..self.clone()
            };
            let cells = text_of(record).and_then(|text| csv.cells(text));
            let names = Vec::from_iter(cells.iter().flatten().map(|it| simplified(it)));
            (self.fields.iter()).all(|field| names.contains(&simplified(&field.name)))
        };
        if self.is_delimiter_open
            && self.fields.len() > 1
            && let Some(delimiter) = [',', ';', '\t', '|'].into_iter().find(fits)
        {
            self.delimiter = delimiter;
        }
    }
}

impl CsvFile {
    /// Starts a file.
    pub fn new(csv: &Csv, header: CsvHeader) -> Self {
        Self {
            csv: csv.clone(),
            header,
            count: 0,
            layout: None,
            has_guessed: false,
            has_names: false,
        }
    }

    fn may_be_at_header(&self) -> bool {
        self.header != CsvHeader::Absent && !self.has_names && self.count < PREAMBLE_RECORDS_MAX
    }

    /// Passes a record whose row or error was handled before a restart. It may be a header.
    pub fn skip(&mut self, record: &[u8]) {
        let bare = without_mark(record);
        let is_like_header = self
            .layout
            .as_ref()
            .is_some_and(|it| is_anagram(&it.record, bare));
        if is_like_header || self.may_be_at_header() {
            let _ = self.decode(record, &mut Vec::new());
        }
    }

    /// Appends the row of the next record, if it has one.
    pub fn decode(&mut self, record: &[u8], rows: &mut Vec<Row>) -> Result<Outcome, RecordError> {
        let (may_be_header, is_first) = (self.may_be_at_header(), self.count == 0);
        self.count += 1;
        // Files that were joined have a byte order mark in the middle.
        let record = without_mark(record);
        if is_first && may_be_header {
            self.csv.adopt_delimiter(record);
        }
        let width = self.layout.as_ref().map_or(1, |it| it.width);
        if record.is_empty() && width > 1 {
            return Ok(Outcome::Read);
        }

        // Files that were joined repeat the header, also in another order. A single word is data.
        let is_word = width == 1
            && matches!(&self.csv.fields[..], [only] if only.data_type == DataType::String);
        let header = self
            .layout
            .as_ref()
            .filter(|_| !is_word)
            .map(|it| &it.record);
        if header.is_some_and(|it| it == record) {
            return Ok(Outcome::Read);
        }
        let may_be_header = may_be_header || header.is_some_and(|it| is_anagram(it, record));

        // Excel reads this line, and some exports write it.
        if is_first && record == format!("sep={}", self.csv.delimiter).as_bytes() {
            self.count = 0;
            return Ok(Outcome::Read);
        }

        let cells = text_of(record).and_then(|text| self.csv.cells(text));
        let outcome = match cells {
            Err(error) if is_first && self.header == CsvHeader::Present => return Err(error),
            Err(error) => Err(error),
            Ok(cells) if may_be_header => match self.find_header(&cells, is_first)? {
                Some(header) => return self.take_header(record, &cells, header),
                None => self.row(cells, rows),
            },
            Ok(cells) => self.row(cells, rows),
        };
        self.has_guessed |= outcome.is_ok();

        let explain = |mut error: RecordError| {
            if is_first && self.header == CsvHeader::Detect {
                error.cause += "; if this row is a header, set 'csv.header' = 'true', and if it is a title, remove it";
            }
            error
        };
        let is_blank = || {
            text_of(record).is_ok_and(|text| {
                text.chars()
                    .all(|c| c.is_whitespace() || c == self.csv.delimiter)
            })
        };
        match outcome {
            // Spreadsheets export their empty rows.
            Err(_) if is_blank() => Ok(Outcome::Read),
            Ok(None) => Ok(Outcome::Read),
            Ok(Some(error)) => Ok(Outcome::Incomplete(explain(error))),
            Err(error) if self.csv.ignore_errors => Ok(Outcome::Skipped(explain(error))),
            Err(error) => Err(explain(error)),
        }
    }

    fn take_header(
        &mut self,
        record: &[u8],
        cells: &[String],
        header: Header,
    ) -> Result<Outcome, RecordError> {
        let follows_title = self.has_guessed && !self.has_names;
        (self.has_guessed, self.has_names) = (!header.has_names, header.has_names);
        self.csv.has_spaces = cells.len() > 1 && cells[1..].iter().all(|it| it.starts_with(' '));
        self.layout = Some(Layout {
            record: record.to_vec(),
            width: cells.len(),
            cells: header.cells,
        });

        let error = || {
            RecordError::new(
                "this header follows other rows, which cannot be told from data; remove them",
            )
        };
        match (follows_title, self.csv.ignore_errors) {
            (false, _) => Ok(Outcome::Read),
            (true, true) => Ok(Outcome::Skipped(error())),
            (true, false) => Err(error()),
        }
    }

    fn row(
        &self,
        cells: Vec<String>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<RecordError>, RecordError> {
        match &self.layout {
            Some(layout) => self
                .csv
                .row(cells, layout.width, |column| layout.cells[column], rows),
            None => self
                .csv
                .row(cells, self.csv.fields.len(), |column| column, rows),
        }
    }

    /// Returns the header, if `cells` are one. Fails if it does not fit the table.
    fn find_header(&self, cells: &[String], is_first: bool) -> Result<Option<Header>, RecordError> {
        let (fields, names) = (
            &self.csv.fields,
            Vec::from_iter(cells.iter().map(|it| simplified(it))),
        );
        let find = |name: &str| {
            let exact = Vec::from_iter((0..cells.len()).filter(|at| cells[*at] == name));
            let name = simplified(name);
            let similar = (0..cells.len()).filter(|at| !name.is_empty() && names[*at] == name);
            if exact.is_empty() {
                similar.collect()
            } else {
                exact
            }
        };
        let found: Vec<Vec<usize>> = fields.iter().map(|field| find(&field.name)).collect();
        let named = found.iter().filter(|cells| !cells.is_empty()).count();

        // Further down, a single word that equals a column's name is more likely data.
        if named == fields.len() && named > usize::from(!is_first) {
            return match found.iter().position(|cells| cells.len() > 1) {
                Some(at) => Err(RecordError::new(format!(
                    "the header names `{}` twice",
                    fields[at].name
                ))),
                None => Ok(Some(Header {
                    cells: found.concat(),
                    has_names: true,
                })),
            };
        }
        let missing = found.iter().position(Vec::is_empty);
        let Some(missing) = missing.filter(|_| is_first).map(|at| &fields[at].name) else {
            return Ok(None);
        };

        let is_in_order = cells.len() == fields.len()
            && (found.iter().enumerate())
                .all(|(at, cells)| cells.is_empty() || cells.contains(&at));
        if self.header == CsvHeader::Present {
            return match is_in_order {
                true => Ok(Some(Header {
                    cells: (0..fields.len()).collect(),
                    has_names: false,
                })),
                false => Err(RecordError::new(format!(
                    "the header has no column `{missing}`, and its {} cells are not the table's \
                     columns in order{}",
                    cells.len(),
                    self.csv.delimiter_hint(cells)
                ))),
            };
        }
        if named >= 2 && named * 2 >= fields.len() {
            return Err(RecordError::new(format!(
                "the row looks like a header, but has no column `{missing}`; set 'csv.header' to \
                 'true' to skip it, or to 'false' if it is data"
            )));
        }
        Ok(None)
    }
}
