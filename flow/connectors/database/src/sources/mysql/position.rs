//! Places in the binary log: where to start, where it ends, and how much of it queries see.

use std::collections::BTreeSet;
use std::fmt;

use flow_connector_api::{Error, Result};
use serde::{Deserialize, Serialize};

use super::gtid::{Gtid, GtidSet};
use super::session::Session;
use crate::capture::Names;

/// The offset of the first event in a file.
pub(super) const FIRST_OFFSET: u64 = 4;

/// Where a reader without stored positions starts in the log.
#[derive(Clone, PartialEq, Eq)]
pub enum MySqlStart {
    /// The end of the log.
    Latest,
    /// The start of the log.
    Earliest,
    /// At the first transaction from this time on, in milliseconds since 1970.
    Timestamp(i64),
    /// A file of the log, and an offset in it.
    Offset(String, u32),
    /// The place after this set of GTIDs.
    Gtids(String),
}

impl MySqlStart {
    /// Checks the text of a set of GTIDs.
    pub fn after_gtids(text: &str) -> Result<Self, String> {
        GtidSet::try_from(text.to_owned()).map(|set| Self::Gtids(set.into()))
    }
}

/// A place in the log of one server.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) file: String,
    pub(super) offset: u64,
}

impl Place {
    fn new(file: &str, offset: &str) -> Result<Self> {
        let offset = offset.parse().map_err(|_| "the server has no binary log")?;
        Ok(Self {
            file: file.to_owned(),
            offset,
        })
    }

    pub(super) fn start_of(file: &str) -> Self {
        Self {
            file: file.to_owned(),
            offset: FIRST_OFFSET,
        }
    }

    /// The number at the end of a file's name can gain a digit.
    pub(super) fn is_before(&self, other: &Self) -> bool {
        (self.file.len(), &self.file, self.offset) < (other.file.len(), &other.file, other.offset)
    }

    /// The type and the description of the next events in its file.
    pub(super) async fn events(
        &self,
        session: &mut Session,
        count: usize,
    ) -> Result<Vec<[String; 2]>> {
        let (file, offset) = (
            mysql_async::Value::from(&self.file).as_sql(false),
            self.offset,
        );
        let query = format!("SHOW BINLOG EVENTS IN {file} FROM {offset} LIMIT {count}");
        let events = session.table::<6>(&query).await?.into_iter();
        Ok(events
            .map(|[_, _, kind, _, _, description]| [kind, description])
            .collect())
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.offset)
    }
}

/// The transaction of which only the first rows have been read.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Partial {
    pub(super) gtid: Option<Gtid>,
    pub(super) rows: u64,
}

/// The stored position of a reader in the binary log.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The server that `place` refers to.
    pub(super) server: String,
    /// The place after the last whole transaction.
    pub(super) place: Place,
    /// When that file was begun. After a reset of the log, another file takes its name.
    pub(super) file_time: Option<u32>,
    /// The whole transactions. If they are known, they decide where to go on.
    pub(super) gtids: Option<GtidSet>,
    pub(super) partial: Option<Partial>,
    /// Transactions are left out until one is from this time or later.
    pub(super) skips_until_ms: Option<i64>,
    /// The prepared XA transactions that are known to leave the captured tables alone.
    #[serde(default)]
    pub(super) harmless_xids: BTreeSet<String>,
}

/// The present end of the log.
pub(super) struct End {
    pub(super) place: Place,
    pub(super) gtids: String,
    included_databases: String,
    excluded_databases: String,
}

impl End {
    pub(super) async fn read(session: &mut Session) -> Result<Self> {
        let is_recent =
            !session.dialect.is_mariadb && session.connection.server_version() >= (8, 2, 0);
        let query = if is_recent {
            "SHOW BINARY LOG STATUS"
        } else {
            "SHOW MASTER STATUS"
        };
        let [file, offset, included_databases, excluded_databases, gtids] =
            session.table::<5>(query).await?.pop().unwrap_or_default();
        Ok(Self {
            place: Place::new(&file, &offset)?,
            gtids,
            included_databases,
            excluded_databases,
        })
    }

    pub(super) fn is_filtered(&self) -> bool {
        !self.included_databases.is_empty() || !self.excluded_databases.is_empty()
    }

    pub(super) fn is_logged(&self, [database, _]: &Names) -> bool {
        let is_in = |list: &str| list.split(',').any(|name| name == database);
        match &*self.included_databases {
            "" => !is_in(&self.excluded_databases),
            included => is_in(included),
        }
    }

    pub(super) fn check_logged(&self, names: &Names) -> Result<(), String> {
        self.is_logged(names).then_some(()).ok_or_else(|| {
            let label = names.join(".");
            format!("binlog-do-db or binlog-ignore-db keeps table {label} out of the log")
        })
    }
}

impl Position {
    /// Prepares it for the log of this server, which may have taken over from another.
    pub(super) async fn move_to(&mut self, session: &mut Session) -> Result<()> {
        let is_other = self.server != session.identity();
        if self.gtids.is_none() && is_other {
            return Err(format!(
                "the position {} is in the log of server {}, and without GTIDs it cannot be found on server {}; --reset starts over",
                self.place, self.server, session.identity()
            ).into());
        } else if is_other && !session.dialect.is_mariadb && !self.is_visible(session).await? {
            return Err(Error::Unavailable(
                "the server lacks transactions that were read from its predecessor; if they are lost, --reset starts over".to_owned(),
            ));
        }

        if self.gtids.is_some() {
            (self.place, self.file_time) = (Place::default(), None);
            self.server = session.identity().to_owned();
        }
        Ok(())
    }

    /// Whether queries see all transactions before it.
    pub(super) async fn is_visible(&self, session: &mut Session) -> Result<bool> {
        if session.dialect.is_mariadb {
            let status = session
                .table::<2>("SHOW STATUS LIKE 'binlog_snapshot_%'")
                .await?;
            let [[_, file], [_, offset]] = &status[..] else {
                return Err("MariaDB does not report binlog_snapshot_position".into());
            };
            return Ok(!Place::new(file, offset)?.is_before(&self.place));
        } else if let Some(gtids) = &self.gtids {
            let query = "SELECT GTID_SUBSET(?, @@global.gtid_executed)";
            return Ok(session.value(query, &[&gtids.to_string()]).await? == "1");
        }

        // The server ends a file only when all its transactions are committed.
        let committing = count_committing(session).await?;
        if committing == 0 || End::read(session).await?.place.file != self.place.file {
            return Ok(true);
        }

        // Commits are in the order of the log. While one before this place is under way, so are all
        // after it, and their number is then less than that of the commits under way.
        let later = self
            .place
            .events(session, 256 * committing.min(256))
            .await?;
        let later = later
            .iter()
            .filter(|[kind, _]| kind.ends_with("Gtid"))
            .count();
        Ok(session.variable("binlog_order_commits") == "ON"
            && count_committing(session).await? <= later)
    }

    /// The bytes of the log after it.
    pub(super) async fn lag(&self, session: &mut Session) -> Result<u64> {
        let end = End::read(session).await?.place;
        let mut bytes = end.offset;
        if end.file != self.place.file {
            let files = session.table::<2>("SHOW BINARY LOGS").await?;
            let unread = files
                .iter()
                .skip_while(|[file, _]| *file != self.place.file);
            bytes = unread
                .filter_map(|[_, size]| size.parse::<u64>().ok())
                .sum();
        }
        Ok(bytes.saturating_sub(self.place.offset))
    }
}

/// A transaction owns its GTID, or counts as anonymous, from its logging to its commit.
async fn count_committing(session: &mut Session) -> Result<usize> {
    let query = "SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'";
    let anonymous = session.value(query, &[]).await?.parse::<usize>();
    let anonymous =
        anonymous.map_err(|_| "a snapshot needs MySQL 5.7 or later, or gtid_mode = ON")?;
    let owned = session.value("SELECT @@global.gtid_owned", &[]).await?;
    Ok(anonymous + owned.matches('#').count())
}
