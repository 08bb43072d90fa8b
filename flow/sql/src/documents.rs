//! Decides which columns of a JSON topic a statement reads as `jsonb`.
//!
//! An object is `jsonb`, and so loses nothing that a sample has missed. Only a statement that reaches
//! into it, as in `geo.city`, gets the ROW that the sample suggests. If it also uses that ROW as a
//! whole, each record is checked for other members. So both choices give right results, and the
//! choice can be made from the statement's tokens.

use std::collections::{BTreeMap, BTreeSet};

use flow_model::{DataType, Field, Need, Options};
use flow_plan::{Source, Table};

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
    /// `geo.city`.
    Qualifier,
    /// `items[1]`. What is done with the element is a use of the name too.
    Subscripted,
    /// `unnest(items)` in `FROM`, where the members of a row become columns.
    Unnested,
    /// `props->'page'`, with that key.
    Key(String),
    /// Any other operator or function of JSON.
    Json,
    Cast,
    /// It is compared or ordered.
    Compared,
    /// It is the argument of a function or an operator of text.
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
    matches!(innermost(data_type), DataType::Row(_))
}

/// Returns the type of the values in an array at any depth, or else the type itself.
fn innermost(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Array(element) => innermost(element),
        other => other,
    }
}

/// Where a field is, which decides how a statement can name it.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Record,
    Row,
    /// In a row within an array.
    Element,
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
            _ if self
                .uses(name)
                .any(|it| matches!(it, Use::Qualifier | Use::Subscripted)) =>
            {
                false
            }
            _ if (self.uses(name)).any(|it| matches!(it, Use::Key(_) | Use::Json)) => true,
            _ if self.keeps_rows => false,
            DataType::Row(fields) => !fields.iter().any(is_named),
            array => has_rows(array) && !self.uses_arrays,
        }
    }

    /// Returns what they do with the values of a field, or with its elements.
    fn uses_of_values(&self, name: &str) -> impl Iterator<Item = &Use> {
        self.uses(name).filter(|it| **it != Use::Subscripted)
    }

    /// Whether a string of RFC 3339 is a time. It is read as it was written if they only cast it or
    /// use it as text, since then nothing can compare it.
    fn is_time(&self, name: &str) -> bool {
        let is_raw = |it: &Use| matches!(it, Use::Cast | Use::Text);
        let is_text = self.uses(name).next().is_some() && self.uses_of_values(name).all(is_raw);
        self.uses(name).any(|it| *it == Use::Compared) || !(self.keeps_rows || is_text)
    }

    /// Whether they would mean the same if the column became `jsonb`.
    fn reads_raw_value(&self, name: &str) -> bool {
        let is_raw = |it: &Use| matches!(it, Use::Key(_) | Use::Json | Use::Cast);
        !self.has_star && self.uses(name).next().is_some() && self.uses(name).all(is_raw)
    }

    /// Adds the paths of the rows within a field whose other members would change the result.
    fn close(&self, path: String, field: &Field, is_in_whole: bool, closed: &mut Vec<String>) {
        let DataType::Row(members) = innermost(&field.data_type) else {
            return;
        };
        let is_whole = is_in_whole
            || self.uses(&field.name).any(|it| match it {
                Use::Qualifier | Use::Subscripted | Use::Unnested => false,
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

    /// Returns the type of a field in which the texts that they name are times if they can be. It fails
    /// at a member with several types that they do not cast, because its text would pass for a string.
    fn typed(
        &self,
        options: &Options,
        path: &str,
        field: &Field,
        place: Place,
    ) -> Result<DataType, String> {
        let name = &field.name;
        let is_named = match place {
            Place::Record => true,
            Place::Row => self.members.contains(&name.to_lowercase()),
            Place::Element => self.uses.contains_key(&name.to_lowercase()),
        };
        let of_type = |data_type: DataType| Field {
            data_type,
            ..field.clone()
        };
        let is_raw = |it: &Use| matches!(it, Use::Key(_) | Use::Json | Use::Cast);
        Ok(match &field.data_type {
            DataType::Array(element) => {
                let place = if has_rows(element) {
                    Place::Element
                } else {
                    place
                };
                DataType::array(self.typed(options, path, &of_type((**element).clone()), place)?)
            }
            DataType::Row(members) => {
                let place = if place == Place::Record {
                    Place::Row
                } else {
                    place
                };
                let member = |it: &Field| {
                    Ok(Field {
                        data_type: self.typed(
                            options,
                            &format!("{path}.{}", it.name),
                            it,
                            place,
                        )?,
                        ..it.clone()
                    })
                };
                DataType::Row(members.iter().map(member).collect::<Result<_, String>>()?)
            }
            DataType::String if is_named && lists(options, TIMES, path) && self.is_time(name) => {
                DataType::TimestampLtz(6)
            }
            DataType::String
                if is_named
                    && place != Place::Record
                    && lists(options, DOCUMENTS, path)
                    && !self.uses_of_values(name).all(is_raw) =>
            {
                return Err(format!(
                    "the values of field `{path}` have several types; cast it wherever it is used, as in x::numeric or x::text"
                ));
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
            } else {
                let typed = self.typed(&table.options, &field, &column.field(), Place::Record)?;
                columns.extend((typed != column.data_type).then_some(at));
                column.data_type = typed;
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

    /// Makes a field that the sample has missed an error, if a `*` passes all fields of a source on.
    /// A view then follows with a new column.
    pub(crate) fn close_record(&self, source: &mut Source) {
        let table = &mut source.table;
        let mut columns = table.columns.iter().zip(&source.needs);
        let is_whole = columns.all(|(column, need)| {
            column.metadata.is_some() || column.name == crate::KEY_COLUMN || *need == Need::All
        });
        // The definitions of release 0.6.0 lack this option, and their views keep their columns.
        let is_checked = table.options.iter().any(|it| it.0 == UNCHECKED);
        if self.has_star && is_whole && is_checked && is_inferred(table) {
            let closed = format!("*;{}", table.options.get(CLOSED).unwrap_or_default());
            table.options.set(CLOSED, closed);
        }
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
                "items",
            ),
            (
                "SELECT sku, cardinality(items) FROM t, unnest(items)",
                "geo",
                "",
            ),
            ("SELECT items[n[1]]->>'sku' FROM t", "geo", ""),
            ("SELECT items[1]->>'n' FROM t", "geo", "items"),
            ("INSERT INTO u SELECT * FROM t", "", "geo.pos;geo;items"),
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
