//! Compares the rows of a table with the expected ones, in any order.

use std::collections::BTreeMap;

use flow_model::{DataType, Value, Zone, jsonb, print_value};
use flow_plan::Table;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::fixture::Fixture;
use super::rows::{Reader, is_jsonb};

/// The most rows of each side that a difference shows.
const ROWS_SHOWN_MAX: usize = 50;

fn object(members: impl Iterator<Item = (String, String)>) -> String {
    format!(
        "{{{}}}",
        Vec::from_iter(members.map(|(name, it)| format!("{}:{it}", Json::from(name)))).join(",")
    )
}

/// Returns a value as JSON that a file can have. Values count as equal if this text is.
fn json(value: &Value, data_type: &DataType) -> String {
    let map = |key: &DataType, item: &DataType| {
        let name = |text: String| serde_json::from_str(&text).unwrap_or(text);
        object(
            BTreeMap::from_iter(
                value
                    .as_map()
                    .iter()
                    .map(|it| (name(json(&it.0, key)), json(&it.1, item))),
            )
            .into_iter(),
        )
    };
    let text = || {
        let mut text = Vec::new();
        print_value(&mut text, value, data_type);
        String::from_utf8_lossy(&text).into_owned()
    };
    match (value, data_type) {
        (Value::Null, _) => "null".to_owned(),
        // The last digits of a sum depend on the order of its terms.
        (Value::Double(number), _) if number.is_finite() => {
            let places = if *data_type == DataType::Float { 6 } else { 13 };
            Json::from(format!("{number:.places$e}").parse().unwrap_or(*number) + 0.0).to_string()
        }
        (Value::Bytes(bytes), _) => format!(
            r#""\\x{}""#,
            String::from_iter(bytes.iter().map(|it| format!("{it:02x}")))
        ),
        (_, DataType::Array(element)) => format!(
            "[{}]",
            Vec::from_iter(value.as_list().iter().map(|it| json(it, element))).join(",")
        ),
        (_, DataType::Row(fields)) => object(
            fields
                .iter()
                .zip(value.as_list())
                .map(|(field, it)| (field.name.clone(), json(it, &field.data_type))),
        ),
        (_, DataType::Map(key, item)) => map(key, item),
        (_, DataType::Multiset(element)) => map(element, &DataType::Int),
        _ if data_type.digits().is_some() || *data_type == DataType::Boolean => text(),
        _ => Json::from(text()).to_string(),
    }
}

/// Returns JSON without blanks, and with its members in order. Numbers keep their digits.
fn sorted(text: &str, levels: usize) -> String {
    let inner = |it: &RawValue| sorted(it.get(), levels - 1);
    if levels == 0 {
        text.to_owned()
    } else if let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text) {
        object(members.into_iter().map(|(name, it)| (name, inner(it))))
    } else if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text) {
        format!(
            "[{}]",
            Vec::from_iter(items.into_iter().map(inner)).join(",")
        )
    } else {
        serde_json::from_str::<String>(text)
            .map_or(text.to_owned(), |it| Json::from(it).to_string())
    }
}

/// Returns some columns of a row as a JSON object.
pub(super) fn show(table: &Table, row: &[Value], is_shown: impl Fn(usize) -> bool) -> String {
    let columns = table.columns.iter().enumerate().filter(|it| is_shown(it.0));
    object(columns.map(|(at, column)| {
        let json = match &row[at] {
            Value::String(text) if is_jsonb(table, column) => {
                sorted(text.as_str(), jsonb::DEPTH_MAX)
            }
            value => json(value, &column.data_type),
        };
        (column.name.clone(), json)
    }))
}

/// Fails with the difference, unless the table has the rows of the file in the columns that it names.
pub(super) fn check(
    table: &Table,
    rows: &[Vec<Value>],
    expected: &Fixture,
    zone: Zone,
) -> Result<(), String> {
    let (reader, file, name) = (
        Reader::new(expected, table, zone),
        &expected.file,
        &table.name,
    );
    if let Some(other) = reader.others().next() {
        let columns = Vec::from_iter(table.columns.iter().map(|it| &*it.name)).join(", ");
        return Err(format!(
            "{file}: table `{name}` has no column `{other}`, only: {columns}"
        ));
    }
    let text = |row: &[Value]| {
        show(table, row, |at| {
            reader.names[at].is_some() || expected.names.is_empty()
        })
    };
    let mut unexpected = BTreeMap::<_, usize>::new();
    rows.iter()
        .for_each(|row| *unexpected.entry(text(row)).or_default() += 1);
    let mut missing = Vec::new();
    for record in &expected.records {
        let row = text(
            &reader
                .values(record)
                .map_err(|cause| format!("{file}:{}: {cause}", record.line))?,
        );
        match unexpected.get_mut(&row) {
            Some(count @ 1..) => *count -= 1,
            _ => missing.push(format!("\n- {row} (line {})", record.line)),
        }
    }
    let unexpected = Vec::from_iter(
        unexpected
            .iter()
            .flat_map(|(row, count)| std::iter::repeat_n(format!("\n+ {row}"), *count)),
    );
    let shown = [&missing, &unexpected]
        .map(|it| it[..it.len().min(ROWS_SHOWN_MAX)].concat())
        .concat();
    match (missing.len(), unexpected.len()) {
        (0, 0) => Ok(()),
        (missing, unexpected) => Err(format!(
            "{file}: table `{name}` differs: {missing} missing (-), {unexpected} not expected (+){shown}"
        )),
    }
}
