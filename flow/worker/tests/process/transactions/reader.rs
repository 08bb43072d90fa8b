//! A client of PostgreSQL or of the worker's listener that sees notices and survives errors.

use std::sync::mpsc::{Receiver, channel};

use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{AsyncMessage, Client, NoTls, SimpleQueryMessage};

use crate::harness::TIME_LIMIT;

pub(super) struct Reader {
    url: String,
    connection: Option<(Client, Receiver<String>)>,
    runtime: Runtime,
}

/// Sorts rows whose values are separated by commas. Numbers lose their trailing zeros, and the
/// largest doubles their last digits.
pub(super) fn normalized<'a>(rows: impl Iterator<Item = &'a str>) -> String {
    let value = |text: &str| match text.parse::<f64>() {
        Ok(number) if number.abs() > 1e19 => format!("{number:.6e}"),
        Ok(_) if text.contains('.') => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        _ => text.to_owned(),
    };
    let mut rows =
        Vec::from_iter(rows.map(|it| Vec::from_iter(it.split(',').map(value)).join(",")));
    rows.sort();
    rows.join(" ")
}

impl Reader {
    pub(super) fn new(url: String) -> Self {
        Self {
            url,
            connection: None,
            runtime: Builder::new_current_thread().enable_all().build().unwrap(),
        }
    }

    /// Returns the [normalized] rows and the notices of some statements.
    pub(super) fn run(&mut self, sql: &str) -> Result<(String, String), String> {
        let query = async {
            let (client, notices) = match self.connection.take() {
                Some(connection) => connection,
                None => connect(&self.url).await?,
            };
            let mut rows = Vec::new();
            for message in tokio::time::timeout(TIME_LIMIT, client.simple_query(sql))
                .await
                .expect(sql)?
            {
                if let SimpleQueryMessage::Row(row) = message {
                    let values = (0..row.len()).map(|it| row.get(it).unwrap_or_default());
                    rows.push(Vec::from_iter(values).join(","));
                }
            }
            let said = notices.try_iter().collect();
            self.connection = Some((client, notices));
            Ok((normalized(rows.iter().map(String::as_str)), said))
        };
        self.runtime
            .block_on(query)
            .map_err(|error: tokio_postgres::Error| match error.as_db_error() {
                Some(error) => error.message().to_owned(),
                None => error.to_string(),
            })
    }
}

async fn connect(url: &str) -> Result<(Client, Receiver<String>), tokio_postgres::Error> {
    let ((client, mut socket), (sender, notices)) =
        (tokio_postgres::connect(url, NoTls).await?, channel());
    tokio::spawn(async move {
        while let Some(Ok(message)) = std::future::poll_fn(|it| socket.poll_message(it)).await {
            if let AsyncMessage::Notice(notice) = message {
                let _ = sender.send(notice.message().to_owned());
            }
        }
    });
    Ok((client, notices))
}
