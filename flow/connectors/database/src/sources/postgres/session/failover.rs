//! Slots of which a standby keeps a copy, from PostgreSQL 17 on.

use std::cell::RefCell;

use flow_connector_api::Result;

use super::Session;
use super::replication::Replication;

/// The slots in `synchronized_standby_slots` that hold back a failover slot, because no standby
/// uses them.
const AWAITED: &str = r#"SELECT string_agg(name, ', ')
    FROM regexp_split_to_table(lower(current_setting('synchronized_standby_slots', true)), '[\s,"]+') AS name
    WHERE name <> ''
        AND EXISTS (SELECT FROM pg_replication_slots AS s WHERE slot_name = $1 AND to_jsonb(s) ->> 'failover' = 'true')
        AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = name AND active)"#;

/// Whether the slot of a session is to survive a failover.
#[derive(Default)]
pub(in crate::sources::postgres) struct Failover {
    /// The user's choice. Without one, a new slot is a failover slot, and another stays as it is.
    choice: Option<bool>,
    /// The standbys that the last warning has named.
    awaited: RefCell<Option<String>>,
}

impl Failover {
    pub(in crate::sources::postgres) fn new(choice: Option<bool>) -> Self {
        Self {
            choice,
            ..Self::default()
        }
    }
}

impl Session<'_> {
    pub(super) async fn creates_failover_slot(&self) -> Result<bool> {
        let query = "SELECT current_setting('server_version_num')::int >= 170000";
        let is_supported: bool = self.client.query_one(query, &[]).await?.get(0);
        Ok(is_supported && self.failover.choice != Some(false))
    }

    /// Applies the user's choice to a slot that exists.
    pub(in crate::sources::postgres) async fn apply_failover(
        &self,
        holder: &mut Replication,
    ) -> Result<()> {
        let query = "SELECT FROM pg_replication_slots AS s WHERE slot_name = $1 AND (to_jsonb(s) ->> 'failover')::bool <> $2";
        if let Some(choice) = self.failover.choice
            && self
                .client
                .query_opt(query, &[&self.slot, &choice])
                .await?
                .is_some()
        {
            let command = format!(
                "ALTER_REPLICATION_SLOT \"{}\" (FAILOVER {choice})",
                self.slot
            );
            holder.client.simple_query(&command).await?;
        }
        Ok(())
    }

    /// Warns once if the server holds back all changes for a standby.
    pub(in crate::sources::postgres) async fn check_standbys(&self) -> Result<()> {
        let awaited: Option<String> = self.client.query_one(AWAITED, &[&self.slot]).await?.get(0);
        if self.failover.awaited.replace(awaited.clone()) != awaited
            && let Some(names) = awaited
        {
            let option = match self.request {
                Some(_) => ", or set 'debezium.slot.failover' = 'false'",
                None => "",
            };
            self.warn(format_args!(
                "PostgreSQL sends no changes while the standby of slot '{names}' is down; start it, or remove it from synchronized_standby_slots{option}"
            ));
        }
        Ok(())
    }
}
