//! Finds the position in the binary log at which a new reader starts.

use flow_connector_api::{Context, Result};

use super::gtid::GtidSet;
use super::position::{End, FIRST_OFFSET, Place, Position};
use super::session::Session;
use super::{MySqlStart, stream};
use crate::mysql::Server;

impl Position {
    pub(super) async fn first(
        session: &mut Session,
        server: &Server,
        start: &MySqlStart,
        context: &Context,
    ) -> Result<Self> {
        let end = End::read(session).await?;
        let has_gtids = session.variable("gtid_mode") == "ON";
        let files: Vec<[String; 1]> = session.table("SHOW BINARY LOGS").await?;
        let files = files.as_flattened();
        let oldest = files.first().ok_or("the server has no binary log")?;

        let (mut gtids, mut skips_until_ms) = (None, None);
        let place = match start {
            MySqlStart::Latest => {
                gtids = has_gtids.then_some(end.gtids);
                end.place
            }
            MySqlStart::Gtids(text) => {
                gtids = Some(text.clone());
                Place::default()
            }
            MySqlStart::Earliest => Place::start_of(oldest),
            MySqlStart::Offset(file, offset) => Place {
                file: file.clone(),
                offset: FIRST_OFFSET.max((*offset).into()),
            },
            MySqlStart::Timestamp(ms) => {
                skips_until_ms = Some(*ms);
                let file = last_file_before(server, files, *ms, context).await?;
                if file.is_none() {
                    context.log("warning: the binary log begins after the time to start at");
                }
                Place::start_of(file.unwrap_or(oldest))
            }
        };

        if gtids.is_none() && session.dialect.is_mariadb {
            let parameters = [&*place.file, &place.offset.to_string()];
            let known = session
                .value("SELECT BINLOG_GTID_POS(?, ?)", &parameters)
                .await?;
            gtids = Some(known).filter(|known| !known.is_empty());
        } else if gtids.is_none() && has_gtids && place.offset == FIRST_OFFSET {
            let purged = session.value("SELECT @@global.gtid_purged", &[]).await?;
            let previous = place.events(session, 2).await?.pop();
            let previous = previous.filter(|[kind, _]| kind == "Previous_gtids");
            gtids = previous.map(|[_, previous]| format!("{previous},{purged}"));
        }
        Ok(Self {
            server: session.identity().to_owned(),
            place,
            gtids: gtids.map(GtidSet::try_from).transpose()?,
            skips_until_ms,
            ..Self::default()
        })
    }
}

async fn last_file_before<'a>(
    server: &Server,
    mut files: &'a [String],
    ms: i64,
    context: &Context,
) -> Result<Option<&'a String>> {
    let mut found = None;
    while let (earlier, [middle, later @ ..]) = files.split_at(files.len() / 2) {
        let seconds = stream::file_time(server, Place::start_of(middle), context).await?;
        match i64::from(seconds) < ms / 1000 {
            true => (found, files) = (Some(middle), later),
            false => files = earlier,
        }
    }
    Ok(found)
}
