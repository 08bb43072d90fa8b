//! Reads back the rows that an updating sink has.

use std::ops::Range;

use flow_connect::tables::capabilities;
use flow_connector_api::table::{Context, PartitionOffsets};
use flow_kafka::table::history::History;
use flow_kafka::table::is_kafka;
use flow_model::{DataType, Need, Row};
use flow_plan::{Column, Sink, Source, Table};
use flow_state::{Error, MemoryBudget, Result};
use thalweg_client::TopicPartition;
use thalweg_model::batch::{BatchHeader, Record};

use super::authors::{self, Authors};
use crate::difference::{RowSet, Views};
use crate::handover::written;
use crate::job::Control;
use crate::state::latest::Latest;

pub(crate) fn is_in_catalog(table: &Table) -> bool {
    capabilities(table).is_some_and(|it| it.is_in_catalog)
}

pub(crate) fn is_readable(table: &Table) -> bool {
    written::is_readable(table) || is_in_catalog(table)
}

/// Returns a source of only these columns of a sink.
fn source_of_columns(sink: &Sink, columns: &[usize]) -> Source {
    let mut source = written::source_of(sink);
    source.needs.fill(Need::Nothing);
    columns.iter().for_each(|at| source.needs[*at] = Need::All);
    source
}

/// Whether a topic was ever written, or another table has a row now.
pub(crate) fn has_rows(sink: &Sink, context: &Context, control: &Control) -> Result<bool> {
    if let Some(end) = context
        .runtime
        .block_on(written::end(sink, &context.defaults))?
    {
        return Ok(end > 0);
    } else if !is_readable(&sink.table) {
        return Err("its connector cannot read it".to_owned().into());
    }
    let (source, mut has_rows) = (source_of_columns(sink, &sink.table.primary_key), false);
    let result = written::read_source(&source, context, control, &mut |rows| {
        has_rows = !rows.is_empty();
        if has_rows {
            Err(Error::Stopped)
        } else {
            Ok(())
        }
    });
    if has_rows {
        Ok(true)
    } else {
        result.map(|()| false)
    }
}

/// As [`has_rows`], for a table that need not exist or be readable.
pub(crate) fn is_known_to_have_rows(
    sink: &Sink,
    context: &Context,
    control: &Control,
) -> Result<bool> {
    match has_rows(sink, context, control) {
        Err(Error::Failed(_) | Error::Denied(_)) => Ok(false),
        result => result,
    }
}

/// Reads the rows in the files whose names have this start. Returns the number of other rows.
pub(super) fn read_files(
    mut source: Source,
    start: &str,
    context: &Context,
    control: &Control,
    visit: &mut dyn FnMut(&Row) -> Result<()>,
) -> Result<usize> {
    source.needs.push(Need::All);
    source.table.columns.push(Column {
        name: String::new(),
        data_type: DataType::String,
        nullable: true,
        required_elements: 0,
        metadata: Some("file.name".to_owned()),
    });
    let mut others = 0;
    written::read_source(&source, context, control, &mut |rows| {
        for mut row in rows {
            match row
                .values
                .pop()
                .is_some_and(|it| it.as_str().starts_with(start))
            {
                true => visit(&row)?,
                false => others += 1,
            }
        }
        Ok(())
    })?;
    Ok(others)
}

/// Returns for each offset of a range whether it can be skipped, because it has no record or a later
/// one is known to replace its key. That costs far less than decoding the records.
async fn replaced_offsets(
    history: &History,
    partition: &TopicPartition,
    range: Range<i64>,
    bytes_max: usize,
    control: &Control,
) -> Result<Vec<bool>> {
    let (mut latest, mut replaced) = (
        Latest::default(),
        vec![true; (range.end - range.start) as usize],
    );
    let mut note = |record: &Record<'_>| {
        replaced[(record.offset.value() - range.start) as usize] = false;
        if latest.bytes() > bytes_max {
            latest = Latest::default();
        }
        if let Some(earlier) = record
            .key
            .and_then(|key| latest.set(key, &[], record.offset.value() - range.start))
        {
            replaced[earlier as usize] = true;
        }
        false
    };
    let reached = history
        .read_batches(
            partition,
            range.clone(),
            false,
            &mut note,
            &mut |_, _, _| control.check_stop(),
        )
        .await?;
    replaced.truncate((reached - range.start) as usize);
    Ok(replaced)
}

fn apply(rows: &mut RowSet, views: &mut Views, changes: &[Row], bytes_max: usize) -> Result<()> {
    for change in changes {
        rows.apply(change);
        views.apply(change);
    }
    rows.store_beyond(bytes_max)?;
    views.store_beyond(bytes_max)
}

/// How far a sink is read.
#[derive(Clone, Copy)]
pub(crate) enum Until<'a> {
    /// The job may still write it. A topic is read as far as it is committed, and no other table.
    Now,
    /// To its end.
    End,
    /// A topic is read up to these offsets.
    Offsets(&'a PartitionOffsets),
}

/// The rows of a sink, as far as they were read.
pub(crate) struct Contents {
    pub(crate) rows: RowSet,
    pub(crate) views: Views,
    source: Source,
    offsets: PartitionOffsets,
    buffer_bytes: usize,
    /// The memory for the keys of a topic. No engine runs meanwhile, so it is that of the cache.
    index_bytes: usize,
    pub(crate) was_read: bool,
    pub(crate) authors: Authors,
    pub(crate) skipped_rows: usize,
}

impl Contents {
    /// With `only_identity`, the columns that do not identify a row are not read.
    pub(crate) fn new(
        sink: &Sink,
        rows: RowSet,
        only_identity: bool,
        memory: MemoryBudget,
    ) -> Self {
        let source = match only_identity {
            true => source_of_columns(sink, &rows.identity.columns),
            false => written::source_of(sink),
        };
        Self {
            rows,
            views: Views::default(),
            source,
            offsets: PartitionOffsets::new(),
            buffer_bytes: memory.collected_rows(),
            index_bytes: memory.state_cache(),
            was_read: false,
            authors: Authors::All,
            skipped_rows: 0,
        }
    }

    /// Continues to read a topic, or reads another table from its start.
    pub(crate) fn read(
        &mut self,
        until: Until<'_>,
        context: &Context,
        control: &Control,
    ) -> Result<()> {
        if !is_kafka(&self.source.table)
            && !matches!(until, Until::Now)
            && std::mem::replace(&mut self.was_read, true)
        {
            self.rows = self.rows.sibling();
            self.views.clear();
        }
        self.was_read |= is_kafka(&self.source.table);
        let result = match until {
            _ if is_kafka(&self.source.table) => context
                .runtime
                .block_on(self.read_topics(until, context, control)),
            Until::Now => Ok(()),
            _ if let Authors::Files(start) = &self.authors => {
                let mut visit = |row: &Row| {
                    let (rows, views) = (&mut self.rows, &mut self.views);
                    apply(rows, views, std::slice::from_ref(row), self.buffer_bytes)
                };
                read_files(self.source.clone(), start, context, control, &mut visit)
                    .map(|others| self.skipped_rows = others)
            }
            Until::End | Until::Offsets(_) => {
                written::read_source(&self.source, context, control, &mut |rows| {
                    apply(&mut self.rows, &mut self.views, &rows, self.buffer_bytes)
                })
            }
        };
        result.map_err(|error| error.in_table(&self.source.table.name))?;
        self.add(&[])
    }

    /// Applies changes that follow those that were read, and stores all rows.
    pub(super) fn add(&mut self, changes: &[Row]) -> Result<()> {
        apply(&mut self.rows, &mut self.views, changes, 0)
    }

    /// Records that cannot be decoded are of earlier definitions, whose rows were all taken back.
    async fn read_topics(
        &mut self,
        until: Until<'_>,
        context: &Context,
        control: &Control,
    ) -> Result<()> {
        let history = History::open(&self.source, &context.defaults).await?;
        if history
            .extents
            .iter()
            .all(|it| self.offsets.get(&it.name) == Some(&it.retained.end))
        {
            return Ok(());
        }
        let own = match &self.authors {
            Authors::Producers(home, record) => {
                authors::of_job(home, &context.job, &history, record, control).await?
            }
            Authors::All | Authors::Transactions(_) | Authors::Files(_) => Default::default(),
        };
        let (is_key, offsets_max) = (self.rows.identity.is_key, self.buffer_bytes as i64 / 2);
        for extent in &history.extents {
            let mut visit = |rows: Vec<Row>, _: &[i64], batch: &BatchHeader| {
                if self.authors.include(extent, batch, &own) {
                    apply(&mut self.rows, &mut self.views, &rows, self.buffer_bytes)?;
                } else {
                    self.skipped_rows += rows.len();
                    // The key has passed to the other writer.
                    let replacing = if self.rows.identity.is_key {
                        &rows[..]
                    } else {
                        &[]
                    };
                    replacing
                        .iter()
                        .for_each(|row| self.rows.add(&row.values, -1));
                    self.rows.store_beyond(self.buffer_bytes)?;
                }
                control.check_stop()
            };
            let end = match until {
                Until::Offsets(ends) => ends
                    .get(&extent.name)
                    .map_or(0, |end| extent.retained.end.min(*end)),
                Until::Now | Until::End => extent.retained.end,
            };
            let next = self
                .offsets
                .entry(extent.name.clone())
                .or_insert(extent.retained.start);
            let waits = !matches!(until, Until::Now);
            while *next < end {
                let (start, stop) = (*next, end.min(*next + offsets_max));
                let replaced = match is_key {
                    true => {
                        replaced_offsets(
                            &history,
                            &extent.partition,
                            start..stop,
                            self.index_bytes,
                            control,
                        )
                        .await?
                    }
                    false => Vec::new(),
                };
                let mut is_wanted = |it: &Record<'_>| {
                    replaced.get((it.offset.value() - start) as usize) != Some(&true)
                };
                let skipped = replaced.iter().take_while(|it| **it).count();
                *next = history
                    .read_batches(
                        &extent.partition,
                        start + skipped as i64..stop,
                        waits,
                        &mut is_wanted,
                        &mut visit,
                    )
                    .await?;
                if *next < stop {
                    break;
                }
            }
        }
        Ok(())
    }
}
