//! The named statements and portals of a connection, which hold memory and connections to brokers
//! until they are closed.

use std::collections::{BTreeMap, BTreeSet};

use pgwire::api::store::PortalStore;
use pgwire::messages::PgWireFrontendMessage;
use pgwire::messages::extendedquery::{Bind, Parse};

use crate::error::code;
use crate::{Error, Result};

const STATEMENTS_MAX: usize = 1024;
const STATEMENT_BYTES_MAX: usize = 8 << 20;
const PORTALS_MAX: usize = 16;

/// Includes all names in the connection's store, which cannot list them.
#[derive(Default)]
pub(super) struct Retained {
    /// The size of each prepared statement's text, by name.
    statements: BTreeMap<String, usize>,
    portals: BTreeSet<String>,
}

impl Retained {
    /// Counts what a message would add to the store, or refuses it.
    pub(super) fn admit(
        &mut self,
        store: &impl PortalStore,
        message: &PgWireFrontendMessage,
    ) -> Result<()> {
        match message {
            PgWireFrontendMessage::Parse(Parse {
                name: Some(name),
                query,
                ..
            }) => {
                self.statements
                    .retain(|name, _| store.get_statement(name).is_some());
                let bytes = name.len() + query.len();
                if self.statements.len() >= STATEMENTS_MAX
                    || self.statements.values().sum::<usize>() + bytes > STATEMENT_BYTES_MAX
                {
                    let message = format!(
                        "a connection has at most {STATEMENTS_MAX} prepared statements, of {STATEMENT_BYTES_MAX} bytes together"
                    );
                    return Err(Error::new(code::LIMIT, message));
                }
                self.statements.insert(name.clone(), bytes);
            }
            PgWireFrontendMessage::Bind(Bind {
                portal_name: Some(name),
                ..
            }) => {
                self.portals.retain(|name| store.get_portal(name).is_some());
                if self.portals.len() >= PORTALS_MAX {
                    let message = format!("a connection has at most {PORTALS_MAX} open portals");
                    return Err(Error::new(code::LIMIT, message));
                }
                self.portals.insert(name.clone());
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn deallocate_all(&mut self, store: &impl PortalStore) {
        for name in std::mem::take(&mut self.statements).keys() {
            store.rm_statement(name);
        }
    }
}
