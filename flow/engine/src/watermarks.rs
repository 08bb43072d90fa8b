//! The watermark of a source: the lowest of its active partitions.

use std::collections::BTreeMap;

use flow_expr::{Context, Expr, ExprKind};
use flow_model::{DataType, Row, Value, codec};

use crate::state::decode;
use crate::{Changes, Store, StoreError};

/// About what Flink reads in its default interval. A faster job keeps no more windows open than it
/// does.
const PERIOD_ROWS_MAX: usize = 20_000;

/// Whether a partition holds the watermark back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// The partition holds the watermark back.
    Active,
    /// The partition is ignored until its next row.
    Idle,
    /// The partition has no more rows.
    Finished,
}

/// The activity and the watermark of one partition.
pub(crate) struct Partition {
    pub(crate) activity: Activity,
    pub(crate) watermark: i64,
}

/// Combines the watermarks of a source's partitions, and stores them.
pub(crate) struct SourceWatermark {
    pub(crate) partitions: BTreeMap<String, Partition>,
    pub(crate) current: i64,
    pub(crate) finished: bool,
    /// The watermark that rows cannot make the source pass.
    pub(crate) limit: i64,
    /// See [`crate::Engine::leading_row`].
    pub(crate) leading_row: Option<usize>,
    /// See [`flow_plan::Source::watermark_interval_ms`].
    pub(crate) interval_ms: Option<i64>,
    /// When the current period ends, and the rows in it.
    due_ms: i64,
    pub(crate) rows: usize,
    key: Vec<u8>,
    stored: Vec<u8>,
}

impl SourceWatermark {
    /// `key` is where the watermarks are stored.
    pub(crate) fn restore(
        key: Vec<u8>,
        interval_ms: Option<i64>,
        store: &dyn Store,
    ) -> Result<Self, StoreError> {
        let stored = store.get(&key)?.unwrap_or_default();
        let mut values = decode(&stored);
        let current = values.pop().map_or(i64::MIN, |value| value.as_int());
        let partition = |pair: &[Value]| {
            (
                pair[0].as_str().to_owned(),
                Partition {
                    activity: Activity::Idle,
                    watermark: pair[1].as_int(),
                },
            )
        };
        Ok(Self {
            partitions: values.chunks_exact(2).map(partition).collect(),
            current,
            finished: false,
            limit: i64::MAX,
            leading_row: None,
            interval_ms,
            due_ms: i64::MIN,
            rows: 0,
            key,
            stored,
        })
    }

    pub(crate) fn save(&mut self, changes: &mut Changes) {
        let mut bytes = Vec::new();
        for (name, partition) in self
            .partitions
            .iter()
            .filter(|(_, partition)| partition.watermark > self.current)
        {
            codec::put_all(
                &mut bytes,
                &[Value::string(name), partition.watermark.into()],
            );
        }
        codec::put_int(&mut bytes, self.current);
        if bytes != self.stored {
            changes.push(&[&self.key], Some(&bytes));
            self.stored = bytes;
        }
    }

    pub(crate) fn set(&mut self, name: &str, activity: Activity) -> &mut Partition {
        if !self.partitions.contains_key(name) {
            let watermark = self.current;
            (self.partitions).insert(
                name.to_owned(),
                Partition {
                    activity,
                    watermark,
                },
            );
        }
        let partition = self.partitions.get_mut(name).expect("it was just added");
        partition.activity = activity;
        partition
    }

    /// Counts the next rows of a partition, and returns the highest watermark that they may give the
    /// source, which is at `watermark`.
    pub(crate) fn begin_rows(&mut self, partition: &str, rows: usize, watermark: i64) -> i64 {
        self.set(partition, Activity::Idle);
        self.rows += rows;
        let limit = match self.interval_ms {
            Some(_) => watermark,
            None => self.lowest_active().unwrap_or(i64::MAX),
        };
        limit.min(self.limit)
    }

    /// Notes the watermark behind those rows.
    pub(crate) fn end_rows(&mut self, watermark: i64, leading_row: Option<usize>) {
        assert!(
            watermark >= self.current,
            "the watermark of a source never goes back"
        );
        (self.current, self.leading_row) = (watermark, leading_row);
    }

    pub(crate) fn lowest_active(&self) -> Option<i64> {
        self.partitions
            .values()
            .filter(|partition| partition.activity == Activity::Active)
            .map(|partition| partition.watermark)
            .min()
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.finished
            && self.lowest_active().is_none()
            && self
                .partitions
                .values()
                .any(|partition| partition.activity == Activity::Idle)
    }

    pub(crate) fn end_period(&mut self) {
        self.due_ms = i64::MIN;
    }

    /// Follows the partitions, unless the watermark is periodic.
    pub(crate) fn refresh_within_period(&mut self, now_ms: i64) -> i64 {
        match self.interval_ms {
            Some(_) => self.current,
            None => self.refresh(now_ms),
        }
    }

    /// Follows the partitions, unless the period is not over. With none active, the furthest one
    /// counts.
    pub(crate) fn refresh(&mut self, now_ms: i64) -> i64 {
        if now_ms < self.due_ms
            && self.rows < PERIOD_ROWS_MAX
            && self.lowest_active().is_some()
            && !self.finished
        {
            return self.current;
        }
        (self.due_ms, self.rows) = (now_ms.saturating_add(self.interval_ms.unwrap_or(0)), 0);
        let reached = self.lowest_active().or_else(|| {
            self.partitions
                .values()
                .map(|partition| partition.watermark)
                .max()
        });
        self.current = if self.finished {
            i64::MAX
        } else {
            self.current
                .max(reached.unwrap_or(i64::MIN).min(self.limit))
        };
        self.current
    }
}

/// Splits the usual expression of a watermark, `time - INTERVAL …`, so that a row costs no call.
pub(crate) fn time_and_delay(watermark: &Expr) -> (&Expr, i64) {
    if let ExprKind::Call(function, args) = &watermark.kind
        && let ("-", [time, delay]) = (function.name(), &args[..])
        && time.data_type.is_timestamp()
        && let (DataType::IntervalMillis, Some(Value::Int(delay_ms @ 0..))) =
            (&delay.data_type, delay.as_literal())
    {
        return (time, *delay_ms);
    }
    (watermark, 0)
}

/// Returns the watermark that a row allows, or `i64::MIN` if it has no time.
#[inline(always)]
pub(crate) fn of_row(
    (time, delay_ms): (&Expr, i64),
    row: &Row,
    context: &mut Context,
) -> Result<i64, String> {
    time.with(&row.values, context, |time, _| {
        Ok(match time.is_null() {
            true => i64::MIN,
            false => time.as_timestamp().plus(-delay_ms).millis,
        })
    })
}
