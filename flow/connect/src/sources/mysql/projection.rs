//! Makes the rows that a consumer wants from the columns of a table.

use std::sync::Arc;

use flow_model::{Value, Zone};

use super::column::{Column, Type};
use super::schema::Schema;
use super::value::{Raw, kind};
use crate::capture::{self, Demand, Image, Layout, Names, Request};

pub(super) struct Projection {
    pub(super) layout: Arc<Layout>,
    pub(super) columns: Vec<Column>,
    /// Indexes into `columns`.
    pub(super) key: Vec<usize>,
    /// For each value of a row, an index into `columns`.
    sources: Vec<Option<usize>>,
}

impl Projection {
    pub(super) fn new(
        names: &Names,
        schema: &Schema,
        request: &Request,
        zone: Option<Zone>,
    ) -> Self {
        let (columns, key) = (schema.columns.clone(), schema.key_indexes());
        let sources = request.project(&columns.iter().map(|it| &*it.name).collect::<Vec<_>>());

        let describe = |at: usize| capture::Column {
            name: columns[at].name.clone(),
            kind: kind(&columns[at]),
        };
        let place = |at: &usize| sources.iter().position(|source| *source == Some(*at));
        let layout = Arc::new(Layout {
            names: names.clone(),
            columns: sources.iter().map(|source| source.map(describe)).collect(),
            key: key.iter().filter_map(place).collect(),
            zone,
        });
        Self {
            layout,
            columns,
            key,
            sources,
        }
    }

    pub(super) fn uses(&self, column: usize) -> bool {
        self.key.contains(&column) || self.sources.contains(&Some(column))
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
            let value = read(at, column).and_then(|raw| raw.into_value(column));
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
        Ok(Image {
            values,
            unknown: Vec::new(),
            key,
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
