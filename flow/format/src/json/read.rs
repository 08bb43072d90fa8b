//! JSON text to rows.

use std::collections::HashMap;
use std::sync::Arc;

use flow_cdc::debezium::Schema;
use flow_model::column::Column;
use flow_model::{DataType, Field, Need, Row, Value};

use super::compact::compact;
use super::document::document;
use super::scan::{Label, Scanner};
use super::shortcut::{Shortcut, put, read_into};
use super::{Settings, StrictJson, encoded, postgres_text};
use crate::{Decode, RecordError, Remark, scalar, text_of};

/// How many members are tried in order before a name is looked up. Records may omit some.
const LOOKAHEAD: usize = 4;

/// Explains the first line of a file that is one array, or that is printed with indentation.
const SPANS_LINES: &str = ": the value goes on in the next line, but each line must be a whole record; write one object in each line";

/// A type, reduced to what the job uses.
#[derive(Debug, Clone)]
enum Shape {
    Unused,
    Scalar(DataType),
    /// Any value, as the text of a `jsonb`.
    Document,
    /// A scalar whose encoding the record's schema describes.
    Encoded(DataType, Box<Schema>),
    Array(Box<Shape>),
    Map(Box<Shape>),
    Row(Members),
}

/// The expected members of an object, in order and by name.
#[derive(Debug, Clone)]
struct Members {
    list: Vec<Member>,
    by_name: HashMap<String, usize>,
    /// Whether a used member that is absent deserves a remark.
    expects_all: bool,
    /// Whether reading fails at any other member.
    is_closed: bool,
}

/// How one member of an object is recognized and converted.
#[derive(Debug, Clone)]
struct Member {
    name: String,
    /// Records mostly have the table's order, so one comparison finds the next member.
    label: Label,
    /// The label behind its brace or comma: without spaces, and with those of Python's `json`.
    openings: [Label; 2],
    shape: Shape,
    /// The member's fast path, which only tests leave out.
    shortcut: Option<Shortcut>,
}

impl Members {
    #[inline(always)]
    fn nulls<T: FromIterator<Value>>(&self) -> T {
        self.list.iter().map(|_| Value::Null).collect()
    }

    fn new(fields: &[Field], need: &Need, separator: u8) -> Self {
        let member = |(index, field): (usize, &Field)| Member {
            name: field.name.clone(),
            label: Label::of(&field.name),
            openings: Label::openings(&field.name, index == 0),
            shape: Shape::new(&field.data_type, need.field(index), separator),
            shortcut: Some(match need.field(index) {
                Need::Nothing => Shortcut::Skip,
                Need::Fields(_) | Need::All => Shortcut::of(&field.data_type, separator),
            }),
        };
        Self {
            list: fields.iter().enumerate().map(member).collect(),
            by_name: fields
                .iter()
                .map(|field| field.name.clone())
                .zip(0..)
                .collect(),
            expects_all: false,
            is_closed: false,
        }
    }

    /// Marks the documents and the closed rows within the row at `path`.
    fn guess(&mut self, json: &StrictJson, path: &str) {
        self.is_closed = json.is_closed(path);
        for member in &mut self.list {
            let inner = StrictJson::path(path, &member.name);
            let is_text = matches!(member.shape, Shape::Scalar(DataType::String));
            if is_text && path.is_empty() && json.is_document(&inner) {
                (member.shape, member.shortcut) = (Shape::Document, Some(Shortcut::Nothing));
            }
            member.shape.guess(json, &inner);
        }
    }
}

impl Member {
    fn describe(&mut self, schema: &Schema, is_lossless: bool) {
        self.shape.describe(schema, is_lossless);
        if matches!(self.shape, Shape::Encoded(..)) {
            self.shortcut = Some(Shortcut::Nothing);
        }
    }
}

impl Shape {
    /// The rows in an array have the path of that array.
    fn guess(&mut self, json: &StrictJson, path: &str) {
        match self {
            Self::Row(members) => members.guess(json, path),
            Self::Array(element) => element.guess(json, path),
            _ => {}
        }
    }

    /// Marks the scalars that a schema of Kafka Connect encodes.
    fn describe(&mut self, schema: &Schema, is_lossless: bool) {
        match self {
            Self::Scalar(data_type) if encoded::applies(schema, data_type, is_lossless) => {
                *self = Self::Encoded(data_type.clone(), Box::new(schema.clone()));
            }
            Self::Array(element) | Self::Map(element) => {
                if let Some(schema) = schema.element() {
                    element.describe(schema, is_lossless);
                }
            }
            Self::Row(members) => {
                for member in &mut members.list {
                    if let Some(schema) = schema.field(&member.name) {
                        member.describe(schema, is_lossless);
                    }
                }
            }
            Self::Unused | Self::Scalar(_) | Self::Document | Self::Encoded(..) => {}
        }
    }

    fn new(data_type: &DataType, need: &Need, separator: u8) -> Self {
        let whole = |element: &DataType| Box::new(Self::new(element, &Need::All, separator));
        match (data_type, data_type.entry()) {
            _ if !need.any() => Self::Unused,
            (DataType::Row(fields), _) => Self::Row(Members::new(fields, need, separator)),
            (DataType::Array(element), _) => Self::Array(whole(element)),
            (_, Some((_, value))) => Self::Map(whole(value)),
            _ => Self::Scalar(data_type.clone()),
        }
    }
}

/// Decodes JSON records as rows.
#[derive(Debug, Clone)]
pub(crate) struct Reader {
    settings: Settings,
    members: Members,
    remark: Remark,
}

impl Reader {
    pub(crate) fn new(settings: &Settings, fields: &[Field], need: &Need) -> Self {
        Self {
            settings: settings.clone(),
            members: Members::new(fields, need, settings.separator()),
            remark: Remark::default(),
        }
    }

    pub(super) fn with_guesses(mut self, json: &StrictJson) -> Self {
        self.members.guess(json, "");
        self
    }

    pub(crate) fn with_remark(mut self, remark: &Remark) -> Self {
        self.remark = remark.clone();
        self
    }

    /// Decodes the first member, which is a `payload`, by its schema.
    pub(crate) fn with_schema(mut self, schema: &Schema) -> Self {
        self.members.list[0].describe(schema, self.settings.is_lossless);
        self
    }

    /// Makes a remark if the object at this path lacks a member that is used.
    pub(crate) fn expecting_all_of(mut self, path: &[&str]) -> Self {
        let found = path.iter().try_fold(&mut self.members, |members, name| {
            match &mut members.list[*members.by_name.get(*name)?].shape {
                Shape::Row(inner) => Some(inner),
                _ => None,
            }
        });
        if let Some(members) = found {
            members.expects_all = true;
        }
        self
    }

    /// Appends a record to the columns, of which each used member has one, if it is one object with
    /// members in the table's order. Otherwise some of the columns may have got a value.
    pub(super) fn append_in_order(
        &self,
        record: &[u8],
        columns: &mut [Option<Column>],
    ) -> Option<()> {
        let mut scanner = Scanner::strict(text_of(record).ok()?);
        let mut pass = Pass {
            settings: &self.settings,
            remark: &self.remark,
            error: None,
        };
        let mut rest = Some(scanner.rest()).filter(|it| it.starts_with(b"{"))?;
        for (member, column) in self.members.list.iter().zip(columns) {
            let [compact, spaced] = &member.openings;
            let start = compact.strip(rest).or_else(|| spaced.strip(rest));
            if !matches!(member.shape, Shape::Document)
                && let Some(after) = start
                    .and_then(|it| read_into(it.strip_prefix(b" ").unwrap_or(it), column.as_mut()))
            {
                rest = after;
                continue;
            }
            let mut value = Value::Null;
            if let Some(start) = start {
                scanner.move_to(start);
                pass.any_member(&mut scanner, member, &mut value)?;
                rest = scanner.rest();
            }
            if let Some(column) = column {
                column.push(value);
            }
        }
        matches!(rest, b"}" | b"}\n").then_some(())
    }

    /// Flink ignores what follows the first value. That can be members behind a stray brace, or
    /// further rows.
    #[cold]
    fn remark_on_rest(&self, at: usize) {
        self.remark.set(RecordError::new(format!(
            "the text from byte {at} on follows the JSON value, and is ignored"
        )));
    }
}

impl Decode for Reader {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let mut scanner = Scanner {
            text: text_of(record)?,
            at: 0,
            allows_controls: !self.settings.is_strict,
            allows_non_finite: false,
        };
        let mut pass = Pass {
            settings: &self.settings,
            remark: &self.remark,
            error: None,
        };
        let mut object = |scanner: &mut Scanner<'_>| {
            if scanner.peek()? != b'{' {
                pass.error = Some(RecordError::new("the record is not a JSON object"));
                return None;
            }
            let mut values: Vec<_> = self.members.nulls();
            pass.row(scanner, &self.members, &mut values)
                .map(|()| rows.push(Row::insert(values)))
        };
        let done = match scanner.peek() {
            None => return Ok(()),
            Some(_) if self.settings.is_strict => {
                object(&mut scanner).filter(|()| scanner.peek().is_none())
            }
            Some(b'[') => scanner.members(b']', object),
            Some(_) => object(&mut scanner),
        };
        if done.is_some() && scanner.peek().is_some() {
            self.remark_on_rest(scanner.at);
        }
        done.ok_or_else(|| {
            pass.error.unwrap_or_else(|| {
                let cause = match record.trim_ascii() {
                    b"[" | b"{" | [b'[', .., b','] => SPANS_LINES,
                    _ => "",
                };
                RecordError::new(format!("malformed JSON at byte {}{cause}", scanner.at))
            })
        })
    }
}

/// The reading of one record. `None` without an error is malformed JSON.
struct Pass<'a> {
    settings: &'a Settings,
    remark: &'a Remark,
    error: Option<RecordError>,
}

impl Pass<'_> {
    #[cold]
    fn bad_field(&mut self, error: RecordError) -> Option<Value> {
        if self.settings.ignore_errors {
            self.remark.set(error);
            return Some(Value::Null);
        }
        self.error = Some(error);
        None
    }

    /// Reads the object that starts at the cursor.
    #[inline(always)]
    fn row(
        &mut self,
        scanner: &mut Scanner<'_>,
        members: &Members,
        values: &mut [Value],
    ) -> Option<()> {
        let checks_presence = self.settings.fail_on_missing || members.expects_all;
        let mut next = 0;
        if !checks_presence {
            next = self.run(scanner, &members.list, values)?;
            if next > 0 && scanner.literal(b"}").is_some() {
                return Some(());
            }
        }
        let missing = checks_presence.then(|| vec![true; values.len()]);
        self.rest_of_row(scanner, members, values, next, missing)
    }

    /// Reads members while they follow each other in the table's order. Returns how many it has
    /// read, with the cursor behind the last.
    #[inline(never)]
    fn run(
        &mut self,
        scanner: &mut Scanner<'_>,
        members: &[Member],
        values: &mut [Value],
    ) -> Option<usize> {
        let (text, mut rest, mut count) = (scanner.text, scanner.rest(), 0);
        for (member, slot) in members.iter().zip(values) {
            let [compact, spaced] = &member.openings;
            let Some(shortcut) = member.shortcut else {
                break;
            };
            let Some(value) = compact.strip(rest).or_else(|| spaced.strip(rest)) else {
                break;
            };
            rest = match shortcut.read(text, value, slot) {
                Some(rest) => rest,
                None => {
                    scanner.move_to(value);
                    self.any_member(scanner, member, slot)?;
                    scanner.rest()
                }
            };
            count += 1;
        }
        scanner.move_to(rest);
        Some(count)
    }

    /// Reads members in any order, after a run of `next`.
    #[inline(never)]
    fn rest_of_row(
        &mut self,
        scanner: &mut Scanner<'_>,
        members: &Members,
        values: &mut [Value],
        mut next: usize,
        mut missing: Option<Vec<bool>>,
    ) -> Option<()> {
        let mut has_more = if next == 0 {
            scanner.at += 1;
            scanner.peek()? != b'}'
        } else {
            scanner.eat(b',').is_some()
        };
        while has_more {
            scanner.peek();
            let mut ahead = members.list[next..].iter().take(LOOKAHEAD);
            let found = match ahead.position(|member| scanner.label(&member.label).is_some()) {
                Some(omitted) => Some(next + omitted),
                None => members.by_name.get(&*scanner.name()?).copied(),
            };
            if let Some(index) = found {
                self.member(scanner, &members.list[index], &mut values[index])?;
                next = index + 1;
                match &mut missing {
                    Some(missing) => missing[index] = false,
                    None => {
                        next += self.run(scanner, &members.list[next..], &mut values[next..])?
                    }
                }
            } else if members.is_closed {
                return None;
            } else {
                scanner.skip(0)?;
            }
            has_more = scanner.eat(b',').is_some();
        }
        scanner.eat(b'}')?;

        let absent = members.list.iter().zip(missing.unwrap_or_default());
        for (member, _) in absent.filter(|(_, is_missing)| *is_missing) {
            if self.settings.fail_on_missing {
                let cause = RecordError::new("it is missing, and 'fail-on-missing-field' is true");
                self.bad_field(cause.within(&member.name))?;
            } else if !matches!(member.shape, Shape::Unused) {
                let cause = RecordError::new(
                    "the change lacks this column, which may have been renamed or dropped",
                );
                self.remark.set(cause.within(&member.name));
            }
        }
        Some(())
    }

    #[inline]
    fn member(
        &mut self,
        scanner: &mut Scanner<'_>,
        member: &Member,
        slot: &mut Value,
    ) -> Option<()> {
        scanner.peek();
        let usual = (member.shortcut).and_then(|it| it.read(scanner.text, scanner.rest(), slot));
        match usual {
            Some(rest) => scanner.move_to(rest),
            None => self.any_member(scanner, member, slot)?,
        }
        Some(())
    }

    /// Reads the value of a member without its shortcut.
    #[inline(never)]
    fn any_member(
        &mut self,
        scanner: &mut Scanner<'_>,
        member: &Member,
        slot: &mut Value,
    ) -> Option<()> {
        let read = match (&member.shape, scanner.peek()?) {
            (Shape::Row(members), b'{') => {
                (self.nested_row(scanner, members)).map(|row| put(slot, || Value::List(row)))
            }
            (shape, _) => self.value(scanner, shape).map(|value| *slot = value),
        };
        if read.is_none() {
            self.error = self.error.take().map(|error| error.within(&member.name));
        }
        read
    }

    #[inline(always)]
    fn nested_row(&mut self, scanner: &mut Scanner<'_>, members: &Members) -> Option<Arc<[Value]>> {
        let mut row: Arc<[Value]> = members.nulls();
        let values = Arc::get_mut(&mut row).expect("it is not shared yet");
        self.row(scanner, members, values).map(|()| row)
    }

    fn value(&mut self, scanner: &mut Scanner<'_>, shape: &Shape) -> Option<Value> {
        match (shape, scanner.peek()?) {
            (Shape::Unused, _) | (_, b'n') => scanner.skip(0).map(|()| Value::Null),
            (Shape::Document, _) => document(scanner).map(Value::string),
            (Shape::Encoded(data_type, schema), _) => {
                let is_lossless = self.settings.is_lossless;
                let value =
                    encoded::read(scanner.raw_value()?, Some(schema), data_type, is_lossless);
                value.map_or_else(|error| self.bad_field(error), Some)
            }
            (Shape::Scalar(data_type), _) if self.settings.is_strict => exact(scanner, data_type),
            (Shape::Scalar(DataType::Boolean | DataType::Bytes) | Shape::Array(_), b'"')
                if self.settings.reads_postgres_text =>
            {
                self.postgres_text(&scanner.string()?, shape)
            }
            (Shape::Scalar(data_type), b'"') => self.scalar(&scanner.string()?, data_type),
            (Shape::Scalar(data_type), b'-' | b'0'..=b'9' | b't' | b'f') => {
                let text = scanner.bare()?;
                if !data_type.is_integer() || self.settings.is_lossless {
                    return self.scalar(text, data_type);
                }
                let truncated = || {
                    text.parse::<f64>()
                        .ok()
                        .filter(|value| value.abs() < i64::MAX as f64)
                        .map(|value| value as i64)
                };
                match text.parse().ok().or_else(truncated) {
                    Some(value) if data_type.wrap(value) == value => Some(Value::Int(value)),
                    _ => self.scalar(text, data_type),
                }
            }
            _ => self.nested(scanner, shape),
        }
    }

    #[inline]
    fn scalar(&mut self, text: &str, data_type: &DataType) -> Option<Value> {
        let separator = self.settings.separator();
        if self.settings.ignore_errors && *data_type == DataType::Boolean {
            // A table that asks for leniency gets Flink's.
            return Some(text.trim().eq_ignore_ascii_case("true").into());
        }
        if self.settings.is_lossless
            && let Err(error) = encoded::check_scale(text, data_type)
        {
            return self.bad_field(error);
        }
        scalar::parse(text, data_type, separator).or_else(|| self.refused_scalar(text, data_type))
    }

    #[cold]
    fn refused_scalar(&mut self, text: &str, data_type: &DataType) -> Option<Value> {
        // A table that asks for leniency gets Flink's NULL.
        if let Some(value) =
            scalar::infinite(text, data_type).filter(|_| !self.settings.ignore_errors)
        {
            return Some(value);
        }
        let error = scalar::invalid(text, data_type, self.settings.separator());
        if !self.settings.reads_postgres_text {
            return self.bad_field(error);
        }
        encoded::read_refused(text, data_type, error)
            .map_or_else(|error| self.bad_field(error), Some)
    }

    fn postgres_text(&mut self, text: &str, shape: &Shape) -> Option<Value> {
        let (mut element, mut dimensions) = (shape, 0);
        while let Shape::Array(inner) = element {
            (element, dimensions) = (inner, dimensions + 1);
        }
        let Shape::Scalar(data_type) = element else {
            return self.bad_field(RecordError::new("expected a JSON array"));
        };
        let value = postgres_text::parse(text, data_type, dimensions, self.settings.is_lossless);
        value.map_or_else(|error| self.bad_field(error), Some)
    }

    fn nested(&mut self, scanner: &mut Scanner<'_>, shape: &Shape) -> Option<Value> {
        match (shape, scanner.peek()?) {
            (Shape::Row(members), b'{') => self.nested_row(scanner, members).map(Value::List),
            (Shape::Array(element), b'[') => {
                let mut values = Vec::new();
                scanner.members(b']', |scanner| {
                    self.value(scanner, element).map(|value| values.push(value))
                })?;
                Some(Value::List(values.into()))
            }
            (Shape::Map(shape), b'{') => {
                let mut entries = Vec::new();
                scanner.members(b'}', |scanner| {
                    entries.push((Value::string(scanner.name()?), self.value(scanner, shape)?));
                    Some(())
                })?;
                Some(Value::map(entries))
            }
            (Shape::Scalar(data_type), _) => self.scalar(&compact(scanner)?, data_type),
            _ => {
                scanner.skip(0)?;
                match shape {
                    Shape::Array(_) => self.bad_field(RecordError::new("expected a JSON array")),
                    _ => self.bad_field(RecordError::new("expected a JSON object")),
                }
            }
        }
    }
}

/// A value that has the type as it is written.
fn exact(scanner: &mut Scanner<'_>, data_type: &DataType) -> Option<Value> {
    match (data_type, scanner.peek()?) {
        (DataType::String, b'"') => scanner.string().map(Value::string),
        (DataType::TimestampLtz(_), _) => super::as_instant(&scanner.string()?).map(Value::from),
        (DataType::Boolean, _) => scanner.bare()?.parse().ok().map(Value::Bool),
        (DataType::BigInt, _) => scanner.bare()?.parse().ok().map(Value::Int),
        (DataType::Double, _) => {
            let text = scanner.bare()?;
            let may_be_rounded = text.len() > f64::DIGITS as usize && !text.contains('.');
            text.parse()
                .ok()
                .filter(|_| !may_be_rounded)
                .map(Value::Double)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    const NAMES: [&str; 6] = ["a", "b", "thirteen_long", "fourteen_bytes", "é", "a\\n"];
    const VALUES: &str = r#"null|0|7|007|-7|1.9|1e2|12345678|123456789|2147483647|2147483648|999999999999999999|9223372036854775808|true|""|"12"|"é\n"|"more than sixteen bytes, and {more} than thirty-two"|"2024-02-29 23:59:59.123"|"2023-02-29 00:00:00"|"2024-02-29T10:00:00.1234"|[1,null]|{}"#;

    fn fields(rng: &mut Rng, depth: usize) -> Vec<Field> {
        use DataType as T;
        let field = |name: &&str| {
            let data_type = match rng.u8(..if depth < 2 { 8 } else { 7 }) {
                0 => T::Int,
                1 => T::BigInt,
                2 | 3 => T::String,
                4 => T::Timestamp(3),
                5 => T::Double,
                6 => T::array(T::Int),
                _ => T::Row(fields(rng, depth + 1).into()),
            };
            Field::new(name.replace("\\n", "\n"), data_type)
        };
        NAMES.iter().map(field).collect()
    }

    fn need(rng: &mut Rng) -> Need {
        match rng.u8(..6) {
            0 | 1 => Need::Nothing,
            2 => Need::Fields(
                NAMES
                    .map(|_| [Need::Nothing, Need::All][rng.usize(..2)].clone())
                    .into(),
            ),
            _ => Need::All,
        }
    }

    /// Most members are in order and have their type.
    fn object(rng: &mut Rng, fields: &[Field], space: &str) -> String {
        let values = Vec::from_iter(VALUES.split('|'));
        let mut members = Vec::new();
        for mut index in 0..fields.len() {
            if rng.u8(..12) == 0 {
                index = rng.usize(..fields.len());
            }
            let value = match &fields[index].data_type {
                _ if rng.u8(..12) == 0 => values[rng.usize(..values.len())].to_owned(),
                DataType::Row(fields) => object(rng, fields, space),
                DataType::String => format!("\"{}\"", "x".repeat(rng.usize(..40))),
                DataType::Timestamp(_) => values[18].to_owned(),
                DataType::Array(_) => "null".to_owned(),
                DataType::Boolean => rng.bool().to_string(),
                DataType::BigInt => (rng.i64(0..) >> rng.u8(..64)).to_string(),
                _ => (rng.i32(0..) >> rng.u8(..32)).to_string(),
            };
            members.push(format!("\"{}\":{space}{value}", NAMES[index]));
        }
        format!("{{{}}}", members.join(&format!(",{space}")))
    }

    /// A third of the records are damaged.
    fn record(rng: &mut Rng, fields: &[Field]) -> Vec<u8> {
        let space = ["", "", " ", "\t"][rng.usize(..4)];
        let mut record = object(rng, fields, space).into_bytes();
        for _ in 0..rng.u8(..6).saturating_sub(3) {
            let at = rng.usize(..record.len());
            match rng.u8(..4) {
                0 => record[at] = rng.u8(..),
                1 => record.truncate(at + 1),
                _ => record.insert(at, record[rng.usize(..record.len())]),
            }
        }
        record
    }

    /// Returns the nearest fields that `json-strict` has.
    fn inferred(fields: &[Field]) -> Vec<Field> {
        let nearest = |data_type: &DataType| match data_type {
            DataType::Int => DataType::BigInt,
            DataType::Timestamp(_) => DataType::Boolean,
            DataType::Array(_) => DataType::array(DataType::BigInt),
            DataType::Row(inner) => DataType::Row(inferred(inner).into()),
            other => other.clone(),
        };
        fields
            .iter()
            .map(|it| Field::new(&it.name, nearest(&it.data_type)))
            .collect()
    }

    /// It is also the fuzzer of the columns. `FLOW_SEEDS` sets the number of schemas.
    #[test]
    fn columns_have_the_values_and_errors_of_rows() {
        let seeds = std::env::var("FLOW_SEEDS").map_or(200, |count| count.parse().unwrap());
        let (mut in_order, mut errors) = (0, 0);
        for seed in 0..seeds {
            let rng = &mut Rng::with_seed(seed);
            let fields = inferred(&fields(rng, 0));
            let need = Need::Fields(NAMES.map(|_| need(rng)).into());
            let format = crate::json::StrictJson::new(false, &fields).unwrap();
            let decoder = || crate::json::ColumnDecoder::new(format.reader(&fields, &need), 0);
            let (reader, mut columns, mut rows) =
                (format.reader(&fields, &need), decoder(), Vec::new());
            let mut scratch = decoder().finish().1;
            for _ in 0..50 {
                let width = rng.usize(..30).min(fields.len());
                let record = record(rng, &fields[..width]);
                let expected = reader.decode(&record, &mut rows);
                assert_eq!(
                    columns.push(Some(&record)),
                    expected,
                    "seed {seed}: {}",
                    record.escape_ascii()
                );
                errors += u64::from(expected.is_err());
                in_order += u64::from(
                    reader
                        .quick
                        .append_in_order(&record, &mut scratch)
                        .is_some(),
                );
            }
            columns.push(None).unwrap();
            rows.push(Row::insert(vec![Value::Null; fields.len()]));

            let (count, columns) = columns.finish();
            let values = |row| {
                columns
                    .iter()
                    .map(move |it| it.as_ref().map_or(Value::Null, |it| value_at(it, row)))
            };
            let found = (0..count).map(|row| Row::insert(values(row).collect()));
            assert_eq!(Vec::from_iter(found), rows, "seed {seed}");
        }
        assert!(
            in_order > seeds * 10 && errors > seeds,
            "{in_order}, {errors}"
        );
    }

    fn value_at(column: &flow_model::column::Column, row: usize) -> Value {
        use flow_model::column::Buffers;
        match &column.buffers {
            _ if !column.is_valid[row] => Value::Null,
            Buffers::Ints(all) => Value::Int(all[row]),
            Buffers::Doubles(all) => Value::Double(all[row]),
            Buffers::Texts(offsets, bytes) => Value::string(String::from_utf8_lossy(
                &bytes[offsets[row] as usize..offsets[row + 1] as usize],
            )),
            Buffers::Values(all) => all[row].clone(),
        }
    }

    fn remove_shortcuts(members: &mut Members) {
        for member in &mut members.list {
            member.shortcut = None;
            if let Shape::Row(inner) = &mut member.shape {
                remove_shortcuts(inner);
            }
        }
    }

    /// Also the fuzzer of the shortcuts. `FLOW_SEEDS` sets the number of schemas.
    #[test]
    fn shortcuts_change_no_row_and_no_error() {
        let seeds = std::env::var("FLOW_SEEDS").map_or(200, |count| count.parse().unwrap());
        let mut read = 0;
        for seed in 0..seeds {
            let rng = &mut Rng::with_seed(seed);
            let (fields, need) = (
                fields(rng, 0),
                Need::Fields(NAMES.map(|_| need(rng)).into()),
            );
            let settings = Settings {
                iso: rng.u8(..8) == 0,
                ignore_errors: rng.bool(),
                ..Settings::default()
            };
            let [quick, mut general] = [(); 2].map(|()| Reader::new(&settings, &fields, &need));
            remove_shortcuts(&mut general.members);

            for _ in 0..50 {
                let record = record(rng, &fields);
                let [found, expected] = [&quick, &general].map(|reader| {
                    let mut rows = Vec::new();
                    let result = reader.decode(&record, &mut rows);
                    (result.map(|()| rows), reader.remark.take())
                });
                assert_eq!(found, expected, "seed {seed}: {}", record.escape_ascii());
                read += u64::from(found.0.is_ok());
            }
        }
        assert!(read > seeds * 10, "only {read} records were read");
    }
}
