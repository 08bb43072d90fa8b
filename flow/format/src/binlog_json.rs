//! `canal-json` and `maxwell-json`: a change to a MySQL table as `type`, `data`, and in `old` the
//! earlier values of the columns that it changed.

use fancy_regex::Regex;
use flow_model::{DataType, Field, Kind, Need, Options, Row, Value};

use crate::{Decode, Encode, RecordError, Remark, json};

/// The members that say what a record is about. Metadata follows them.
const HEADER: [&str; 3] = ["database", "table", "type"];

/// The program whose records these are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tool {
    /// Its records have a list of rows.
    Canal,
    Maxwell,
}

/// A metadata column, with the member that it is read from.
#[derive(Debug, Clone)]
pub(crate) struct Metadata {
    member: Field,
    /// If it is a time, the milliseconds of its unit.
    unit_ms: Option<i64>,
}

impl Metadata {
    pub(crate) fn parse(tool: Tool, key: &str) -> Result<Self, String> {
        use DataType as T;
        let (name, data_type, unit_ms) = match (tool, key) {
            (_, "database" | "table") => (key, T::String, None),
            (Tool::Canal, "sql-type") => ("sqlType", T::map(T::String, T::Int), None),
            (Tool::Canal, "pk-names") => ("pkNames", T::array(T::String), None),
            (Tool::Canal, "ingestion-timestamp") => ("ts", T::BigInt, Some(1)),
            (Tool::Canal, "event-timestamp") => ("es", T::BigInt, Some(1)),
            (Tool::Maxwell, "primary-key-columns") => {
                ("primary_key_columns", T::array(T::String), None)
            }
            (Tool::Maxwell, "ingestion-timestamp") => ("ts", T::BigInt, Some(1000)),
            _ => return Err(format!("{tool:?}'s format has no metadata key '{key}'")),
        };
        Ok(Self {
            member: Field::new(name, data_type),
            unit_ms,
        })
    }

    pub(crate) fn data_type(self) -> DataType {
        self.unit_ms
            .map_or(self.member.data_type, |_| DataType::TimestampLtz(3))
    }

    fn value(&self, member: &Value) -> Value {
        match (self.unit_ms, member) {
            (Some(unit), Value::Int(time)) => Value::millis(time.saturating_mul(unit)),
            _ => member.clone(),
        }
    }
}

/// The options of `canal-json` or `maxwell-json`.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) tool: Tool,
    pub(crate) json: json::Settings,
    pub(crate) metadata: Vec<Metadata>,
    /// Patterns that members of the [`HEADER`] must match.
    included: Vec<(usize, Regex)>,
}

impl Settings {
    pub(crate) fn new(
        tool: Tool,
        prefix: &str,
        options: &Options,
        fields: &[Field],
    ) -> Result<Self, String> {
        let mut included = Vec::new();
        for (index, member) in HEADER[..2].iter().enumerate() {
            let key = format!("{prefix}{member}.include");
            if tool == Tool::Canal
                && let Some(pattern) = options.get(&key)
            {
                let pattern = Regex::new(&format!("^(?:{pattern})$"));
                included.push((
                    index,
                    pattern.map_err(|cause| format!("option '{key}': {cause}"))?,
                ));
            }
        }
        Ok(Self {
            tool,
            json: json::Settings::new(prefix, options, fields)?,
            metadata: Vec::new(),
            included,
        })
    }
}

/// Decodes the records of Canal or Maxwell as changes.
#[derive(Debug)]
pub(crate) struct Reader {
    settings: Settings,
    columns: Vec<Field>,
    /// It comes first, since the rows of other tables need not fit the columns. Its last member is
    /// `old` as a map, which tells a column that was NULL from one that has not changed.
    header: json::Reader,
    /// Where each of the metadata is in the header.
    metadata_members: Vec<usize>,
    rows: json::Reader,
}

impl Reader {
    pub(crate) fn new(settings: &Settings, columns: &[Field], need: Need, remark: &Remark) -> Self {
        let rows_of = |name, row| match settings.tool {
            Tool::Canal => Field::new(name, DataType::array(row)),
            Tool::Maxwell => Field::new(name, row),
        };
        let mut header = Vec::from(HEADER.map(|name| Field::new(name, DataType::String)));
        let mut metadata_members = Vec::new();
        for Metadata { member, .. } in &settings.metadata {
            let known = header.iter().position(|it| it.name == member.name);
            metadata_members.push(known.unwrap_or(header.len()));
            header.extend(known.is_none().then(|| member.clone()));
        }
        header.push(rows_of(
            "old",
            DataType::map(DataType::String, DataType::String),
        ));

        let rows = ["data", "old"].map(|name| rows_of(name, DataType::Row(columns.into())));
        Self {
            settings: settings.clone(),
            columns: columns.to_vec(),
            header: json::Reader::new(&settings.json, &header, &Need::All).with_remark(remark),
            metadata_members,
            rows: json::Reader::new(&settings.json, &rows, &Need::Fields(vec![need; 2]))
                .with_remark(remark),
        }
    }

    /// Returns the kind of change, or `None` if the record does not change the rows of this table.
    fn kind(&self, header: &[Value]) -> Result<Option<Kind>, RecordError> {
        for (member, pattern) in &self.settings.included {
            if !pattern
                .is_match(header[*member].as_str())
                .map_err(RecordError::new)?
            {
                return Ok(None);
            }
        }
        match (self.settings.tool, header[2].as_str()) {
            (Tool::Canal, "INSERT") | (Tool::Maxwell, "insert") => Ok(Some(Kind::Insert)),
            (Tool::Canal, "UPDATE") | (Tool::Maxwell, "update") => Ok(Some(Kind::UpdateAfter)),
            (Tool::Canal, "DELETE") | (Tool::Maxwell, "delete") => Ok(Some(Kind::Delete)),
            (Tool::Canal, "CREATE") => Ok(None),
            (_, other) => Err(RecordError::new(format!(
                "{other:?} is no insert, update or delete"
            ))
            .within("type")),
        }
    }

    fn rows_in<'a>(&self, member: &'a Value) -> &'a [Value] {
        match (self.settings.tool, member) {
            (Tool::Canal, Value::List(rows)) => rows,
            _ => std::slice::from_ref(member),
        }
    }

    /// The row before an update. `changed` has an entry for each column that `old` names.
    fn before(&self, after: &[Value], old: &[Value], changed: &Value) -> Vec<Value> {
        let was_null = |name: &str| changed.as_map().iter().any(|(key, _)| key.as_str() == name);
        let value = |(index, column): (usize, &Field)| match &old[index] {
            Value::Null if !was_null(&column.name) => after[index].clone(),
            earlier => earlier.clone(),
        };
        self.columns.iter().enumerate().map(value).collect()
    }
}

/// The members of a record; none if it is empty.
fn members(reader: &json::Reader, record: &[u8]) -> Result<Option<Vec<Value>>, RecordError> {
    let mut objects = Vec::new();
    reader.decode(record, &mut objects)?;
    if objects.len() > 1 {
        return Err(RecordError::new("the record is not a JSON object"));
    }
    Ok(objects.pop().map(|object| object.values))
}

impl Decode for Reader {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let Some(header) = members(&self.header, record)? else {
            return Ok(());
        };
        let Some(kind) = self.kind(&header)? else {
            return Ok(());
        };
        let body = members(&self.rows, record)?.expect("the record has a header");
        let [data, old, changed] =
            [&body[0], &body[1], &header[header.len() - 1]].map(|it| self.rows_in(it));

        let metadata = self.settings.metadata.iter().zip(&self.metadata_members);
        let metadata = Vec::from_iter(metadata.map(|(it, member)| it.value(&header[*member])));
        let mut push = |kind, values: &[Value]| {
            rows.push(Row {
                kind,
                values: [values, &metadata].concat(),
            })
        };
        for (index, row) in data.iter().enumerate() {
            let Value::List(values) = row else {
                return Err(RecordError::new("it is null").within("data"));
            };
            if kind == Kind::UpdateAfter {
                let Some((Value::List(old), changed)) = old.get(index).zip(changed.get(index))
                else {
                    return Err(RecordError::new("it lacks the row of an update").within("old"));
                };
                push(Kind::UpdateBefore, &self.before(values, old, changed));
            }
            push(kind, values);
        }
        Ok(())
    }
}

/// Writes an update as a deletion and an insertion, as Flink does.
#[derive(Debug)]
pub(crate) struct Writer(pub(crate) Tool, pub(crate) json::Writer);

impl Encode for Writer {
    fn encode(&self, kind: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let (head, tail) = match (self.0, kind.adds()) {
            (Tool::Canal, true) => (r#"{"data":["#, r#"],"type":"INSERT"}"#),
            (Tool::Canal, false) => (r#"{"data":["#, r#"],"type":"DELETE"}"#),
            (Tool::Maxwell, true) => (r#"{"data":"#, r#","type":"insert"}"#),
            (Tool::Maxwell, false) => (r#"{"data":"#, r#","type":"delete"}"#),
        };
        out.extend_from_slice(head.as_bytes());
        self.1.encode(kind, values, out)?;
        out.extend_from_slice(tail.as_bytes());
        Ok(())
    }
}
