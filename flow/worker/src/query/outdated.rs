//! Refuses to read a topic as a table if it may show rows that were deleted or replaced.

use flow_kafka::reconcile::{Consumer, Evidence, Obstacle, Removals, Verdict, judge_current_rows};
use flow_runtime::catalog::records::Records;
use flow_state::Result;

fn apply(verdict: Verdict, topic: &str) -> Result<()> {
    match verdict {
        Verdict::Continue => Ok(()),
        Verdict::Warn(message) | Verdict::Stop(message) => Err(format!(
            "{message}. This reads the records as they are: SELECT * FROM topics.\"{topic}\""
        )
        .into()),
    }
}

/// Fails if compaction has removed changes of a table that has since lost its key.
pub(super) async fn check_lost_key(records: &Records, topic: &str) -> Result<()> {
    let evidence = match Removals::is_rewritten(&records.client, topic).await? {
        Some(true) => Evidence::Proven,
        Some(false) | None => Evidence::None,
    };
    let subject = format!("topic '{topic}'");
    apply(
        Consumer::Query.judge(&subject, evidence, &Obstacle::LostKey, false),
        topic,
    )
}

/// Reads a topic whose keys have changed partitions or schemas, and fails if the newest record of a
/// key may not be its current row.
pub(super) async fn check_outdated_rows(records: &Records, topic: &str) -> Result<()> {
    apply(judge_current_rows(&records.client, topic).await?, topic)
}
