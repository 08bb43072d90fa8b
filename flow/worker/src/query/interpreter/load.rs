//! `COPY … FROM`. Its rows are planned in parts, as statements `INSERT`, and are written together.

use flow_query::{Error, Load};
use flow_sql::{Command, NewRows};
use tokio::sync::mpsc;

use super::{Entrance, Failure, Interpreter, await_end};

/// A plan needs far more memory than its rows, so each has only this much text.
const PART_BYTES: usize = 128 << 10;

impl Interpreter {
    /// Writes all rows or none, and returns their number.
    pub(in crate::query) async fn load(
        &self,
        mut load: Load,
        entrance: &mut impl Entrance,
    ) -> Result<usize, Failure> {
        entrance.begin_change()?;
        let (parts, received) = mpsc::channel(1);
        let (messages, mut count) = (self.client.start_load(received), 0);
        loop {
            let part = self.next_part(&mut load).await?;
            count += part.as_ref().map_or(0, |it| it.count);
            let is_last = part.is_none();
            if parts.send(part).await.is_err() || is_last {
                return await_end(messages, entrance).await.map(|_| count);
            }
        }
    }

    async fn next_part(&self, load: &mut Load) -> Result<Option<NewRows>, Failure> {
        // Each row starts a line. `starts` has that line, and the one in the client's data.
        let (mut sql, mut starts) = (load.head.clone(), Vec::new());
        let mut next_line = 2 + sql.matches('\n').count();
        while sql.len() < load.head.len() + PART_BYTES
            && let Some((line, row)) = load.rows.next().transpose()?
        {
            sql.extend([if starts.is_empty() { "\n" } else { ",\n" }, &row]);
            starts.push((next_line, line));
            next_line += 1 + row.matches('\n').count();
        }
        if starts.is_empty() {
            return Ok(None);
        }
        let planned = self
            .session
            .with(&self.client, move |it| it.command(&sql, &[]));
        match planned.await? {
            Ok(Some(Command::Insert(rows))) => Ok(Some(rows)),
            Ok(_) => Err(Error::invalid("COPY takes only a table of the cluster").into()),
            Err(mut error) => {
                if let Some((_, line)) = starts.iter().rfind(|it| it.0 <= error.position.line) {
                    error.message = format!("COPY, line {line}: {}", error.message);
                }
                Err(error.into())
            }
        }
    }
}
