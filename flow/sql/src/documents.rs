//! Decides which columns of a JSON topic a statement reads as `jsonb`.
//!
//! An object is `jsonb`, and so loses nothing that a sample has missed. Only a statement that reaches
//! into it, as in `geo.city`, gets the ROW that the sample suggests. If it also uses that ROW as a
//! whole, each record is checked for other members. So both choices give right results, and the
//! choice can be made from the statement's tokens.

use std::collections::{BTreeMap, BTreeSet};

use flow_model::{DataType, Field, Options};
use flow_plan::Table;

use crate::field_of_column;
use crate::parse::{self, Parser};

/// The option that lists the fields which are `jsonb` if they are read as `STRING`.
pub const DOCUMENTS: &str = "value.json-strict.documents";
/// The option that lists the fields of the type `STRING` which take any value. With it, all others take only strings.
pub const UNCHECKED: &str = "value.json-strict.unchecked";
/// The option that lists the rows which must have no other members. `*` is the record itself.
pub const CLOSED: &str = "value.json-strict.closed";

/// The option that lists the fields of the type `STRING` which are times, unless they are used as text.
pub const TIMES: &str = "value.json-strict.times";

/// The functions that give a row for each element or member of a `jsonb`.
pub(crate) const RETURNING_ROWS: [&str; 3] = [
    "JSONB_ARRAY_ELEMENTS",
    "JSONB_ARRAY_ELEMENTS_TEXT",
    "JSONB_OBJECT_KEYS",
];

/// Whether such an option lists a field.
pub fn lists(options: &Options, key: &str, field: &str) -> bool {
    let list = options.get(key);
    list.is_some_and(|it| format!(";{it};").contains(&format!(";{field};")))
}

/// Sets such an option, or removes it if the list is empty.
pub fn set_list(options: &mut Options, key: &str, fields: &[String]) {
    if !fields.is_empty() {
        options.set(key, fields.join(";"));
    } else if options.iter().any(|it| it.0 == key) {
        *options = options.iter().filter(|it| it.0 != key).collect();
    }
}

/// Whether a table has the format whose columns are inferred from JSON.
pub fn is_inferred(table: &Table) -> bool {
    table.options.get("value.format") == Some("json-strict")
}

/// What a statement does with a name in one place.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Use {
    /// `geo.city` or `items[1]`.
    Qualifier,
    /// `props->'page'`, with that key.
    Key(String),
    /// Any other operator or function of JSON.
    Json,
    Cast,
    /// It is compared or ordered.
    Compared,
    /// It is the argument of a function, or of an operator of text.
    Text,
    Other,
}

/// What some statements do with each name, in lower case.
#[derive(Clone, Default)]
pub struct Mentions {
    pub(crate) uses: BTreeMap<String, BTreeSet<Use>>,
    /// The names behind dots.
    pub(crate) members: BTreeSet<String>,
    pub(crate) has_star: bool,
    /// Whether they have a subscript, or a function of arrays.
    pub(crate) uses_arrays: bool,
    /// Whether they pass objects on to something that may expect a ROW.
    pub(crate) keeps_rows: bool,
}

fn has_rows(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(element) => has_rows(element),
        other => matches!(other, DataType::Row(_)),
    }
}

impl Mentions {
    /// Reads the text of some queries.
    pub fn of(text: &str) -> Self {
        let mut mentions = Self::default();
        match parse::statements(text) {
            Ok(all) => all.iter().for_each(|it| mentions.add(it, true)),
            Err(_) => (mentions.keeps_rows, mentions.has_star) = (true, true),
        }
        mentions
    }

    /// Returns those of no statement, for which each object is a ROW.
    pub fn of_rows() -> Self {
        Self {
            keeps_rows: true,
            ..Self::default()
        }
    }

    /// The readers of a view that `is_stored` are known by now.
    pub(crate) fn add(&mut self, parser: &Parser, is_stored: bool) {
        parser.lenient().note_mentions(self, is_stored);
    }

    /// Whether they have a `*` for all columns.
    pub fn has_star(&self) -> bool {
        self.has_star
    }

    fn uses(&self, name: &str) -> impl Iterator<Item = &Use> {
        self.uses.get(&name.to_lowercase()).into_iter().flatten()
    }

    fn is_document(&self, name: &str, data_type: &DataType) -> bool {
        let is_named = |it: &Field| self.members.contains(&it.name.to_lowercase());
        match data_type {
            DataType::String => true,
            _ if self.uses(name).any(|it| *it == Use::Qualifier) => false,
            _ if (self.uses(name)).any(|it| matches!(it, Use::Key(_) | Use::Json)) => true,
            _ if self.keeps_rows => false,
            DataType::Row(fields) => !fields.iter().any(is_named),
            array => has_rows(array) && !self.uses_arrays,
        }
    }

    /// Whether a string of RFC 3339 is a time. A cast or a function reads it as it was written.
    fn is_time(&self, name: &str) -> bool {
        let is_raw = |it: &Use| matches!(it, Use::Cast | Use::Text);
        self.uses(name).any(|it| *it == Use::Compared)
            || !(self.keeps_rows || self.uses(name).any(is_raw))
    }

    /// Whether they would mean the same if the column became `jsonb`.
    fn reads_raw_value(&self, name: &str) -> bool {
        let is_raw = |it: &Use| matches!(it, Use::Key(_) | Use::Json | Use::Cast);
        !self.has_star && self.uses(name).next().is_some() && self.uses(name).all(is_raw)
    }

    /// Adds the paths of the rows within a field whose other members would change the result.
    fn close(&self, path: String, field: &Field, is_in_whole: bool, closed: &mut Vec<String>) {
        let DataType::Row(members) = &field.data_type else {
            return;
        };
        let is_whole = is_in_whole
            || self.uses(&field.name).any(|it| match it {
                Use::Qualifier => false,
                Use::Key(key) => {
                    !(members.iter()).any(|it| it.name == *key && !has_rows(&it.data_type))
                }
                _ => true,
            });
        for member in members.iter() {
            self.close(format!("{path}.{}", member.name), member, is_whole, closed);
        }
        closed.extend(is_whole.then_some(path));
    }

    /// Returns the type of a field in which the members that they order are times if they can be.
    /// It fails at a member with several types, whose text has another order than its numbers.
    fn ordered(&self, options: &Options, path: &str, own: &DataType) -> Result<DataType, String> {
        let member = |field: &Field| {
            let path = format!("{path}.{}", field.name);
            let is_ordered = field.data_type == DataType::String
                && self.members.contains(&field.name.to_lowercase())
                && self.uses(&field.name).any(|it| *it == Use::Compared);
            if is_ordered && lists(options, DOCUMENTS, &path) {
                return Err(format!(
                    "the values of field `{path}` have several types, so their order is not known; cast it, as in x::numeric"
                ));
            }
            let data_type = match is_ordered && lists(options, TIMES, &path) {
                true => DataType::TimestampLtz(6),
                false => self.ordered(options, &path, &field.data_type)?,
            };
            Ok(Field {
                data_type,
                ..field.clone()
            })
        };
        Ok(match own {
            DataType::Array(element) => DataType::array(self.ordered(options, path, element)?),
            DataType::Row(fields) => {
                DataType::Row(fields.iter().map(member).collect::<Result<_, String>>()?)
            }
            other => other.clone(),
        })
    }

    /// Makes a table what these statements read. Returns the columns that are `jsonb` or have got times.
    pub fn apply(&self, table: &mut Table) -> Result<Vec<usize>, String> {
        let (mut columns, mut documents, mut closed) = (Vec::new(), Vec::new(), Vec::new());
        if !is_inferred(table) {
            return Ok(columns);
        }
        for (at, column) in table.columns.iter_mut().enumerate() {
            let field = field_of_column(&column.name).to_owned();
            if column.metadata.is_some() || column.name == crate::KEY_COLUMN {
                continue;
            } else if lists(&table.options, DOCUMENTS, &field)
                && self.is_document(&column.name, &column.data_type)
            {
                column.data_type = DataType::String;
                columns.push(at);
                documents.push(field);
            } else if lists(&table.options, TIMES, &field)
                && column.data_type == DataType::String
                && self.is_time(&column.name)
            {
                column.data_type = DataType::TimestampLtz(6);
                columns.push(at);
            } else {
                let ordered = self.ordered(&table.options, &field, &column.data_type)?;
                columns.extend((ordered != column.data_type).then_some(at));
                column.data_type = ordered;
                self.close(field, &column.field(), self.has_star, &mut closed);
            }
        }
        set_list(&mut table.options, DOCUMENTS, &documents);
        set_list(&mut table.options, CLOSED, &closed);
        Ok(columns)
    }

    /// As [`Self::apply`]. It also lists the columns that a view may turn into `jsonb` once their
    /// values have several types.
    pub(crate) fn apply_for_job(&self, table: &mut Table) -> Result<Vec<usize>, String> {
        let documents = self.apply(table)?;
        if is_inferred(table) {
            let listed = table.columns.iter().enumerate().filter(|(at, it)| {
                (documents.contains(at) && it.data_type == DataType::String)
                    || (it.data_type != DataType::String && self.reads_raw_value(&it.name))
            });
            let names = Vec::from_iter(listed.map(|it| field_of_column(&it.1.name).to_owned()));
            set_list(&mut table.options, DOCUMENTS, &names);
        }
        Ok(documents)
    }
}

#[cfg(test)]
mod tests {
    use flow_plan::{Column, Position};

    use super::*;

    #[test]
    fn an_object_is_jsonb_unless_a_statement_reaches_into_it() {
        let columns = [
            ("geo", "ROW<city STRING, pos ROW<x DOUBLE>>"),
            ("items", "ARRAY<ROW<sku STRING>>"),
            ("tags", "ARRAY<STRING>"),
        ];
        for (query, documents, closed) in [
            ("SELECT * FROM t", "geo;items", ""),
            ("SELECT n * 2, count(*), GEO.city FROM t", "items", ""),
            ("SELECT (geo).pos, items[1].sku FROM t", "", "geo.pos"),
            (
                "SELECT g.city FROM (SELECT geo AS g FROM t) u",
                "items",
                "geo.pos;geo",
            ),
            (
                "SELECT geo.city, geo->>'city' FROM t WHERE geo IS NULL",
                "items",
                "",
            ),
            (
                "SELECT geo.city, geo->>'zip' FROM t",
                "items",
                "geo.pos;geo",
            ),
            (
                "SELECT t.city, t.\"geo\"#>>'{a}', tags->>0 FROM t",
                "geo;items;tags",
                "",
            ),
            (
                "SELECT unnest(items), jsonb_array_length(t.tags) FROM t",
                "geo;tags",
                "",
            ),
            ("INSERT INTO u SELECT * FROM t", "", "geo.pos;geo"),
        ] {
            let mut table = Table {
                name: "t".to_owned(),
                columns: columns
                    .map(|it| Column::new(crate::field(it.0, it.1).unwrap(), None))
                    .into(),
                primary_key: Vec::new(),
                partition_keys: Vec::new(),
                options: Options::from_iter([
                    ("value.format", "json-strict"),
                    (DOCUMENTS, "geo;items;tags"),
                ]),
                position: Position::default(),
            };
            Mentions::of(query).apply(&mut table).unwrap();
            let found = [DOCUMENTS, CLOSED].map(|it| table.options.get(it).unwrap_or_default());
            assert_eq!(found, [documents, closed], "{query}");
        }
    }
}
