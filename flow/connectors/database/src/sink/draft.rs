//! A change whose cells are still being collected.

use std::borrow::Cow;

use flow_connector_api::Result;

use super::Dialect;
use crate::change::{Action, Cell, Children};

/// A change while it is being decoded.
pub(super) struct Draft<'a> {
    pub(super) action: Action,
    pub(super) table: Cow<'a, str>,
    pub(super) children: Children,
    pub(super) columns: Vec<Cow<'a, str>>,
    pub(super) values: Vec<Cell<'a>>,
    pub(super) key: Vec<usize>,
    pub(super) binary: Vec<usize>,
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|_| "the record is not UTF-8 text".to_owned())
}

/// A truth value as the database reads it from text.
pub(super) fn boolean(dialect: Dialect, value: bool) -> Cell<'static> {
    let texts = match dialect {
        Dialect::MySql | Dialect::Sqlite => ["0", "1"],
        Dialect::Postgres | Dialect::DuckDb => ["false", "true"],
    };
    Some(texts[usize::from(value)].into())
}

impl<'a> Draft<'a> {
    pub(super) fn new(action: Action, table: Cow<'a, str>, width: usize) -> Self {
        Self {
            action,
            table,
            children: Children::Included,
            columns: Vec::with_capacity(width),
            values: Vec::with_capacity(width),
            key: Vec::new(),
            binary: Vec::new(),
        }
    }

    pub(super) fn set_key<'n>(
        &mut self,
        names: impl Iterator<Item = &'n str>,
    ) -> Result<(), String> {
        for name in names {
            let index = self.columns.iter().position(|column| column == name);
            self.key
                .push(index.ok_or_else(|| format!("key column {name:?} has no value"))?);
        }
        Ok(())
    }
}
