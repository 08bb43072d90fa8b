//! When a partition is complete, and gets a file that says so.

use std::collections::BTreeMap;

use flow_connector_api::table::TypedOptions;
use flow_model::{Options, Zone, time};

use super::partition::unescape;

const PATTERN: &str = "partition.time-extractor.timestamp-pattern";

/// The options `sink.partition-commit.*`.
pub(super) struct CommitPolicy {
    pub(super) file_name: String,
    delay_ms: i64,
    /// Whether the delay counts in event time from the partition's own time, and not from its first
    /// row's arrival.
    uses_partition_time: bool,
    /// A timestamp with `$column` for the partition's values. By default, the first value.
    pattern: Option<String>,
    zone: Zone,
}

/// The partitions with rows since their last commit, and the time from which each one's delay
/// counts.
pub(super) type Pending = BTreeMap<String, i64>;

impl CommitPolicy {
    pub(super) fn parse(options: &Options) -> Result<Option<Self>, String> {
        let key = |name: &str| format!("sink.partition-commit.{name}");
        options.choice("partition.time-extractor.kind", &["default"])?;
        let zone = options.parsed(&key("watermark-time-zone"), |name| {
            Zone::parse(name).ok_or_else(|| format!("unknown time zone '{name}'"))
        })?;
        let policy = Self {
            file_name: options
                .get(&key("success-file.name"))
                .unwrap_or("_SUCCESS")
                .to_owned(),
            delay_ms: options
                .duration(&key("delay"))?
                .unwrap_or_default()
                .as_millis() as i64,
            uses_partition_time: options
                .choice(&key("trigger"), &["process-time", "partition-time"])?
                == "partition-time",
            pattern: options.get(PATTERN).map(str::to_owned),
            zone: zone.unwrap_or(Zone::UTC),
        };
        let kind = key("policy.kind");
        options.choice(&kind, &["success-file"])?;
        Ok(options.get(&kind).map(|_| policy))
    }

    /// The time from which the delay of a new partition counts.
    pub(super) fn start_of(&self, directory: &str, now_ms: i64) -> Result<i64, String> {
        if !self.uses_partition_time {
            return Ok(now_ms);
        }
        let parts = directory.split('/').filter_map(|part| part.split_once('='));
        let mut values: Vec<_> = parts
            .map(|(name, value)| (format!("${}", unescape(name)), unescape(value)))
            .collect();
        let mut text = self
            .pattern
            .clone()
            .or_else(|| Some(values.first()?.0.clone()))
            .unwrap_or_default();
        // One name may be the start of another.
        values.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
        for (name, value) in &values {
            text = text.replace(name, value);
        }
        let local = time::parse_short_timestamp(&text).ok_or_else(|| {
            format!("the time of partition '{directory}' is '{text}'; '{PATTERN}' must give one such as 2024-01-31 10:00:00")
        })?;
        Ok(self.zone.to_instant(local).millis)
    }

    pub(super) fn is_due(&self, start: i64, now_ms: i64, watermark: i64) -> bool {
        let deadline = start.saturating_add(self.delay_ms);
        watermark == i64::MAX
            || if self.uses_partition_time {
                watermark > deadline
            } else {
                now_ms >= deadline
            }
    }
}
