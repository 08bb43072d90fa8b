//! Settings of a server that keep writes out of its log.

use flow_connector_api::{Context, Result};

use super::position::End;
use super::session::Session;
use crate::capture::{Extent, Policy, Request};

/// Refuses a setup in which changes would go unnoticed, unless the request accepts that.
pub(super) fn report_gap(
    request: &Request,
    context: &Context,
    gap: &str,
    remedy: &str,
) -> Result<()> {
    if request.policy != Policy::Warn && request.extent != Extent::Snapshot {
        return Err(format!("{gap}; {remedy}, or set `on-unsent-change` to `warn`").into());
    }
    context.log(format_args!("warning: {gap}"));
    Ok(())
}

/// Finds a replica that does not log what it applies. Returns whether it has warned of one.
pub(super) async fn check_replication(
    session: &mut Session,
    request: &Request,
    context: &Context,
) -> Result<bool> {
    let relays = ["log_replica_updates", "log_slave_updates"].map(|it| session.variable(it));
    let has_gap = !relays.contains(&"ON") && is_replica(session).await?;
    if has_gap {
        let gap = "the server does not log the changes that it replicates from others";
        report_gap(request, context, gap, "run it with log_slave_updates = ON")?;
    }
    Ok(has_gap)
}

/// Warns of a log that leaves out some databases.
pub(super) async fn check_filters(
    session: &mut Session,
    request: &Request,
    context: &Context,
) -> Result<()> {
    if End::read(session).await?.is_filtered() && request.extent != Extent::Snapshot {
        context.log(format_args!(
            "warning: with binlog-do-db or binlog-ignore-db, TRUNCATE and other DDL go unnoticed \
            if their session's default database is not logged"
        ));
    }
    Ok(())
}

/// A node of a Galera cluster counts too.
async fn is_replica(session: &mut Session) -> Result<bool> {
    if ["read_only", "wsrep_on"]
        .map(|it| session.variable(it))
        .contains(&"ON")
    {
        return Ok(true);
    }

    // MariaDB shows its sources only to users with a further privilege. Its position shows
    // whether it has applied anything, also while replication is stopped.
    if session.dialect.is_mariadb {
        let running = session
            .value("SHOW GLOBAL STATUS LIKE 'Slaves_running'", &[])
            .await?;
        let applied = session.value("SELECT @@gtid_slave_pos", &[]).await?;
        return Ok(!matches!(&*running, "" | "0") || !applied.is_empty());
    }
    let query = match session.connection.server_version() >= (8, 0, 22) {
        true => "SHOW REPLICA STATUS",
        false => "SHOW SLAVE STATUS",
    };
    Ok(!session.table::<1>(query).await?.is_empty())
}
