//! `COPY … TO STDOUT`, with which clients read results in bulk.

use std::fmt::Debug;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast::{CopySource, CopyTarget, Statement};
use futures::{Sink, SinkExt, TryStreamExt};
use pgwire::api::portal::Format;
use pgwire::api::results::Tag;
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage as Message;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};

use super::{BINARY_HEADER, ESCAPES, Kind, Options, query_of};
use crate::Result;
use crate::erased::Erased;
use crate::postgres::encode;
use crate::result_names::shown;

/// A parsed `COPY … TO STDOUT`.
pub(in crate::postgres) struct CopyOut {
    pub(in crate::postgres) query: Erased<Statement>,
    options: Options,
}

impl CopyOut {
    /// Recognizes the statement. Returns `None` for any other, including a `COPY` that would write.
    pub(in crate::postgres) fn of(statement: &Statement) -> Result<Option<Self>> {
        let Statement::Copy {
            source,
            to: true,
            target: CopyTarget::Stdout,
            options: listed,
            legacy_options,
            ..
        } = statement
        else {
            return Ok(None);
        };
        let query = match source {
            CopySource::Query(query) => Statement::Query(query.clone()),
            CopySource::Table {
                table_name,
                columns,
            } => query_of(table_name, columns)?,
        };
        Ok(Some(Self {
            query: Erased::new(query),
            options: Options::new(listed, legacy_options)?,
        }))
    }

    /// Sends the result of its query.
    pub(in crate::postgres) async fn send<C>(
        &self,
        client: &mut C,
        batches: SendableRecordBatchStream,
    ) -> PgWireResult<Tag>
    where
        C: Sink<Message> + Unpin,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let is_binary = self.options.kind == Kind::Binary;
        let format = if is_binary {
            Format::UnifiedBinary
        } else {
            Format::UnifiedText
        };
        let fields = encode::fields(&batches.schema(), &format)?;
        let start = CopyOutResponse::new(
            is_binary.into(),
            fields.len() as i16,
            vec![is_binary.into(); fields.len()],
        );
        client.feed(Message::CopyOutResponse(start)).await?;

        // Clients expect the binary header in one message with the first row.
        let mut out = BytesMut::from(if is_binary { BINARY_HEADER } else { b"" });
        let message = |out: &mut BytesMut| Message::CopyData(CopyData::new(out.split().freeze()));
        if self.options.has_header && !is_binary {
            let names = fields
                .iter()
                .map(|field| Some(shown(field.name()).to_owned()));
            self.options.write_line(&mut out, &Vec::from_iter(names));
            client.feed(message(&mut out)).await?;
        }

        let (mut rows, mut count) = (encode::response(fields, batches).data_rows, 0);
        while let Some(row) = rows.try_next().await? {
            if is_binary {
                out.put_i16(row.field_count);
                out.put_slice(&row.data);
            } else {
                self.options.write_line(&mut out, &cells(row.data.freeze()));
            }
            client.feed(message(&mut out)).await?;
            count += 1;
        }

        if is_binary {
            out.put_i16(-1);
            client.feed(message(&mut out)).await?;
        }
        client.feed(Message::CopyDone(CopyDone::new())).await?;
        Ok(Tag::new("COPY").with_rows(count))
    }
}

/// The values of a row in the text format, each of which follows its length.
fn cells(mut row: Bytes) -> Vec<Option<String>> {
    let mut cells = Vec::new();
    while row.has_remaining() {
        let length = usize::try_from(row.get_i32()).ok();
        cells
            .push(length.map(|length| String::from_utf8_lossy(&row.split_to(length)).into_owned()));
    }
    cells
}

impl Options {
    pub(super) fn write_line(&self, out: &mut BytesMut, cells: &[Option<String>]) {
        let is_csv = self.kind == Kind::Csv;
        let (delimiter, null, quote) = (self.delimiter(), self.null(), self.quote());
        let in_quotes = |c: char| match c == quote || c == self.escape() {
            true => format!("{}{c}", self.escape()),
            false => c.to_string(),
        };
        let escape = |c: char| match ESCAPES.0.find(c) {
            Some(at) => format!("\\{}", &ESCAPES.1[at..=at]),
            None if c == '\\' || c == delimiter => format!("\\{c}"),
            None => c.to_string(),
        };
        let texts = cells.iter().map(|cell| match cell {
            None => null.to_owned(),
            Some(text) if !is_csv => text.chars().map(escape).collect(),
            Some(text)
                if text == null
                    || text == "\\."
                    || text.contains([delimiter, quote, '\n', '\r']) =>
            {
                format!(
                    "{quote}{}{quote}",
                    String::from_iter(text.chars().map(in_quotes))
                )
            }
            Some(text) => text.clone(),
        });
        out.put_slice(
            Vec::from_iter(texts)
                .join(&delimiter.to_string())
                .as_bytes(),
        );
        out.put_u8(b'\n');
    }
}
