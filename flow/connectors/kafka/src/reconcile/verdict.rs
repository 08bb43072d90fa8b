//! What a consumer does when the records that are left do not tell its rows, and what it says.
//!
//! A consumer repairs its rows by itself unless it meets an [`Obstacle`]. A proven loss then stops
//! it, and a suspected one is shown to its readers.

use std::fmt;

use flow_connector_api::{Context, Result};
use thalweg_client::TopicPartition;

/// The name of the position in which a connector keeps the warning of a suspected loss.
pub const SUSPECTED_LOSS: &str = "suspected loss";

/// The kinds of consumer, which differ in their remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consumer {
    /// A SQL job.
    Job,
    /// A sink connector that updates and deletes rows.
    Sink,
    /// An `iceberg-sink`.
    Iceberg,
    /// A query of a topic's current rows.
    Query,
}

/// How certain it is that a consumer lacks a record which it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// A later record supersedes each one that is gone.
    None,
    /// The broker cannot tell, and the consumer was not behind for long enough.
    Suspected,
    /// The broker says so, or the consumer was behind by `delete.retention.ms`.
    Proven,
}

impl Evidence {
    /// Returns the evidence of a loss that is at least suspected.
    pub fn proven_if(is_proven: bool) -> Self {
        if is_proven {
            Self::Proven
        } else {
            Self::Suspected
        }
    }
}

/// Why the records of a topic cannot repair a consumer's rows. The messages explain each.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the message of each variant explains it")]
pub enum Obstacle {
    NoPrimaryKey,
    LostKey,
    NeedsEveryRecord,
    KeylessRecord,
    LacksValues,
    SharedKeys,
    UnknownTables,
    AmbiguousTombstone,
    MovedKeys,
    KeySchemas,
    OtherKey,
    OtherTopic,
    OtherWriter,
    Retention,
    NoStoredKeys,
    RefusedReplay(String),
    UnorderedTruncation,
    /// The partition and the offset of a key's record from before its move, and of the one after.
    OlderTimestamp([(TopicPartition, i64); 2]),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPrimaryKey => "the table has no PRIMARY KEY by which later records could replace them",
            Self::LostKey => "it went by a key that its table no longer has",
            Self::NeedsEveryRecord => "a table without a key needs every record",
            Self::KeylessRecord => "one of them had no key, such as a TRUNCATE",
            Self::LacksValues => "an update lacks large values that they may have changed",
            Self::SharedKeys => "its tables share keys, by which a record of one can have replaced that of another",
            Self::UnknownTables => "with `source-table` in Avro, nothing shows whether its tables share keys",
            Self::AmbiguousTombstone => "a deletion is gone, while its tombstone fits several tables",
            Self::MovedKeys => "the keys may have changed partitions, which leaves the old record of a deleted key",
            Self::KeySchemas => "the keys have more than one schema, which leaves the old record of a deleted key",
            Self::OtherKey => "the records' key does not identify the rows that they have changed",
            Self::OtherTopic => "the job has rows of a topic that it no longer reads",
            Self::OtherWriter => "another writer, or a record without a key, may have added the rows that have no record",
            Self::Retention => "some rows have no record left, but retention may have removed their records",
            Self::NoStoredKeys => "the sink has stored no keys to compare with the topic's",
            Self::RefusedReplay(cause) => return write!(f, "no replay can correct the job's sinks ({cause})"),
            Self::UnorderedTruncation => "the timestamps do not tell whether a TRUNCATE came before a change in another partition",
            Self::OlderTimestamp([(earlier, old_offset), (later, new_offset)]) => {
                return write!(f, "the key of {earlier} offset {old_offset} has moved to {later} with the added partitions, but its \
                     record at offset {new_offset} there has the older timestamp");
            }
        })
    }
}

/// What a consumer does at an obstacle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Its rows are right.
    Continue,
    /// It goes on, and shows this message to its readers.
    Warn(String),
    /// It fails with this message.
    Stop(String),
}

impl Consumer {
    /// Judges an obstacle. `subject` names the topic or the table. `accepts_gaps` is the consumer's
    /// `on-gap` option. A query has no status, so it tells its reader by failing.
    pub fn judge(
        self,
        subject: &str,
        evidence: Evidence,
        obstacle: &Obstacle,
        accepts_gaps: bool,
    ) -> Verdict {
        let (holder, way_on) = match self {
            Self::Job => (
                "the job",
                ", or set 'scan.on-gap' = 'continue' to keep those rows",
            ),
            Self::Sink | Self::Iceberg => (
                "the destination",
                "; `meta.on-gap: continue` would accept the loss",
            ),
            Self::Query => ("the result", ""),
        };
        let remedy = self.remedy(obstacle);
        let message = if matches!(
            obstacle,
            Obstacle::UnorderedTruncation | Obstacle::OlderTimestamp(_)
        ) {
            format!("in {subject}, {obstacle}, so {holder} may keep outdated rows. {remedy}")
        } else {
            let harm = match obstacle {
                Obstacle::NeedsEveryRecord | Obstacle::LacksValues | Obstacle::SharedKeys => {
                    "lack changes"
                }
                _ => "keep deleted rows",
            };
            format!(
                "compaction has removed unread records from {subject}, and {obstacle}, so {holder} may {harm}. {remedy}"
            )
        };

        match evidence {
            Evidence::None => Verdict::Continue,
            _ if self == Self::Query => Verdict::Stop(message),
            Evidence::Proven if !accepts_gaps => Verdict::Stop(message + way_on),
            Evidence::Proven | Evidence::Suspected => Verdict::Warn(message),
        }
    }

    fn remedy(self, obstacle: &Obstacle) -> String {
        const COPY_AGAIN: &str =
            "the destination, and use --reset with `meta.consumer.offset.start: beginning`";
        let rewrite = match obstacle {
            Obstacle::NoPrimaryKey => return "Declare the PRIMARY KEY".to_owned(),
            Obstacle::LostKey => {
                return "Wait until its source has written a TRUNCATE and all rows".to_owned();
            }
            Obstacle::NoStoredKeys => return format!("Empty {COPY_AGAIN}"),
            Obstacle::RefusedReplay(_) => {
                return "Start it with --rebuild, which says what it needs".to_owned();
            }
            Obstacle::OlderTimestamp(_) => {
                return "Write the current row of such keys again".to_owned();
            }
            Obstacle::SharedKeys | Obstacle::AmbiguousTombstone => {
                "Write each table to a new topic of its own"
            }
            Obstacle::UnknownTables => {
                "If the topic has only ever had this table, remove that option. Otherwise write each table to a new topic of its own"
            }
            Obstacle::LacksValues => {
                "Set REPLICA IDENTITY FULL on the source table, write that to a new topic"
            }
            Obstacle::NeedsEveryRecord
            | Obstacle::KeylessRecord
            | Obstacle::MovedKeys
            | Obstacle::KeySchemas
            | Obstacle::OtherKey
            | Obstacle::OtherTopic
            | Obstacle::OtherWriter
            | Obstacle::Retention
            | Obstacle::UnorderedTruncation => "Write the table to a new topic",
        };
        match self {
            Self::Job => {
                format!("{rewrite} and start the job on that with --reset --allow-inexact")
            }
            Self::Sink => format!("{rewrite}, empty {COPY_AGAIN}"),
            Self::Iceberg => format!("{rewrite}, drop the Iceberg table, and use --reset"),
            Self::Query => rewrite.to_owned(),
        }
    }

    /// Applies the verdict to a connector. Returns the warning to store as [`SUSPECTED_LOSS`].
    pub fn report(
        self,
        context: &Context,
        evidence: Evidence,
        obstacle: &Obstacle,
    ) -> Result<Option<String>> {
        let subject = format!("topic '{}'", context.topic);
        self.judge(&subject, evidence, obstacle, context.continues_after_gap)
            .apply(context)
    }

    /// Reports a proven loss, which stops a connector unless it accepts gaps.
    pub fn report_proven(self, context: &Context, obstacle: &Obstacle) -> Result<()> {
        self.report(context, Evidence::Proven, obstacle).map(drop)
    }
}

impl Verdict {
    /// Stops a connector, or logs its warning and returns that.
    pub fn apply(self, context: &Context) -> Result<Option<String>> {
        match self {
            Self::Continue => Ok(None),
            Self::Stop(message) => Err(message.into()),
            Self::Warn(message) => {
                context.log(format_args!("warning: {message}"));
                Ok(Some(message))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proven_loss_stops_every_consumer_and_a_suspected_one_is_never_silent() {
        let consumers = [
            Consumer::Job,
            Consumer::Sink,
            Consumer::Iceberg,
            Consumer::Query,
        ];
        for (evidence, accepts_gaps, expected) in [
            (Evidence::None, false, ["continue"; 4]),
            (Evidence::Suspected, false, ["warn", "warn", "warn", "stop"]),
            (Evidence::Proven, false, ["stop"; 4]),
            (Evidence::Proven, true, ["warn", "warn", "warn", "stop"]),
        ] {
            let found = consumers.map(|it| {
                match it.judge("t", evidence, &Obstacle::MovedKeys, accepts_gaps) {
                    Verdict::Continue => "continue",
                    Verdict::Warn(message) | Verdict::Stop(message)
                        if !message.contains("new topic") =>
                    {
                        "no remedy"
                    }
                    Verdict::Warn(_) => "warn",
                    Verdict::Stop(_) => "stop",
                }
            });
            assert_eq!(found, expected, "{evidence:?}");
        }
    }
}
