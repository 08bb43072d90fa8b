//! Makes the rows that a consumer wants from the columns of a table.

use std::sync::Arc;

use flow_connector_api::Result;
use flow_connector_api::source_host::CapturedTable;
use flow_model::Value;

use super::charset::Charset;
use super::column::{Column, Type};
use super::exclusions::excluded_columns;
use super::schema::Schema;
use super::session::Session;
use super::value::{Raw, kind, parent, type_name};
use crate::capture::{self, Demand, Image, Layout, Names, Request};
use crate::sources::topics::types_header;

/// Returns the definition that is stored with a table's topic.
pub(super) fn definition(names: &Names, schema: &Schema, excluded: &[usize]) -> CapturedTable {
    let columns = || {
        (0..schema.columns.len())
            .filter(|at| !excluded.contains(at))
            .map(|at| &schema.columns[at])
    };
    let source_types = columns().filter_map(|column| {
        let name = match column.data_type {
            Type::Enum(_) | Type::Set(_) => "enum",
            Type::Inet4 => "inet",
            Type::Geometry | Type::Inet6 => "opaque",
            Type::Uuid => "uuid",
            // It can be negative, and longer than a day.
            Type::Time(_) => "interval",
            _ => return None,
        };
        Some((column.name.clone(), name.to_owned()))
    });
    CapturedTable {
        name: names.join("."),
        types: types_header(columns().map(|it| (&*it.name, type_name(it)))),
        key: schema.key.clone(),
        source_types: source_types.collect(),
        has_children: false,
    }
}

/// Selects and decodes the columns that the consumer has requested.
pub(super) struct Projection {
    pub(super) layout: Arc<Layout>,
    pub(super) columns: Vec<Column>,
    /// Indexes into `columns`.
    pub(super) key: Vec<usize>,
    /// The index into `columns` of each value of a row.
    sources: Vec<Option<usize>>,
    /// The character set of each of `columns`. It is UTF-8 for those that are not read as strings.
    charsets: Vec<Arc<Charset>>,
    /// The names and the indexes of the columns of each foreign key that the mirror indexes.
    foreign_keys: Vec<(Vec<String>, Vec<usize>)>,
    definition: Option<Arc<CapturedTable>>,
}

impl Projection {
    pub(super) async fn new(
        names: &Names,
        schema: &Schema,
        indexed: &[Vec<String>],
        request: &Request,
        session: &mut Session,
    ) -> Result<Self> {
        let (columns, key) = (schema.columns.clone(), schema.key_indexes());
        let mut sources = request.project(&columns.iter().map(|it| &*it.name).collect::<Vec<_>>());
        let excluded = excluded_columns(&request.excluded, names, schema)?;
        sources.retain(|it| it.is_none_or(|at| !excluded.contains(&at)));

        let mut charsets = vec![Arc::default(); columns.len()];
        for at in sources.iter().flatten().copied() {
            if let Type::String { .. } = columns[at].data_type {
                charsets[at] = session.charset(&columns[at].charset).await?;
            }
        }

        let describe = |at: usize| capture::Column {
            name: columns[at].name.clone(),
            kind: kind(&columns[at]),
        };
        let place = |at: &usize| sources.iter().position(|source| *source == Some(*at));
        let layout = Arc::new(Layout {
            names: names.clone(),
            columns: sources.iter().map(|source| source.map(describe)).collect(),
            key: key.iter().filter_map(place).collect(),
            zone: session.zone(),
        });
        let foreign_keys = indexed.iter().filter_map(|names| {
            let indexes = names.iter().map(|name| schema.find(name));
            Some((names.clone(), indexes.collect::<Option<_>>()?))
        });

        Ok(Self {
            foreign_keys: foreign_keys.collect(),
            definition: request
                .is_for_topic()
                .then(|| definition(names, schema, &excluded).into()),
            layout,
            columns,
            key,
            sources,
            charsets,
        })
    }

    pub(super) fn uses(&self, column: usize) -> bool {
        self.key.contains(&column)
            || self.sources.contains(&Some(column))
            || self.foreign_keys.iter().any(|(_, it)| it.contains(&column))
    }

    /// `read` gives the value of the column with an index.
    pub(super) fn image<'a>(
        &self,
        demand: Demand,
        read: impl Fn(usize, &Column) -> Option<Raw<'a>>,
    ) -> Result<Image, String> {
        let mut values = Vec::with_capacity(self.sources.len());
        for source in &self.sources {
            let Some(at) = *source else {
                values.push(Value::Null);
                continue;
            };
            let column = &self.columns[at];
            let value = read(at, column).and_then(|raw| raw.into_value(column, &self.charsets[at]));
            values.push(value.ok_or_else(|| undecodable(column))?);
        }

        let mut key = Vec::new();
        if demand == Demand::RowsAndKeys {
            key.reserve_exact(self.key.len());
            for at in &self.key {
                let part = read(*at, &self.columns[*at]).and_then(Raw::into_key);
                key.push(part.ok_or_else(|| undecodable(&self.columns[*at]))?);
            }
        }
        let parents = self.foreign_keys.iter().filter_map(|(names, indexes)| {
            parent(
                names,
                indexes.iter().map(|at| read(*at, &self.columns[*at])),
            )
        });
        Ok(Image {
            values,
            unknown: Vec::new(),
            key,
            parents: parents.collect(),
            definition: self.definition.clone(),
        })
    }
}

fn undecodable(
    Column {
        name,
        data_type,
        charset,
        ..
    }: &Column,
) -> String {
    match data_type {
        Type::String { .. } => {
            format!("cannot decode column {name:?} from the character set {charset}")
        }
        Type::Enum(_) | Type::Set(_) => format!(
            "column {name:?} has a label that the table's definition does not spell out; each start looks for a row that has it"
        ),
        _ => format!("cannot decode a value of column {name:?}"),
    }
}
