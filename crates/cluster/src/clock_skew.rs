//! Compares the nodes' clocks and warns the operator about skew. `majority_time` decides which
//! time a node uses.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{BrokerId, Now, Tick, Timestamp};

/// How often nodes send each other their time.
pub const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The tolerated skew in milliseconds. It exceeds the message delay between busy nodes.
pub(crate) const SKEW_MS_MAX: i64 = 5_000;

/// The nodes whose clocks are far from this node's.
#[derive(Debug, Default)]
pub struct ClockSkewMonitor(BTreeMap<BrokerId, Skew>);

#[derive(Debug)]
struct Skew {
    since: Tick,
    is_reported: bool,
}

impl ClockSkewMonitor {
    /// Records a peer's time. Returns a message for the operator when a skew starts or ends.
    pub fn observe(&mut self, node: BrokerId, peer_time: Timestamp, now: Now) -> Option<String> {
        let ahead = peer_time.0.saturating_sub(now.wall.0);
        if ahead.saturating_abs() <= SKEW_MS_MAX {
            let skew = self.0.remove(&node)?;
            return skew
                .is_reported
                .then(|| format!("the clocks of node {node} and of this one agree again"));
        }

        let skew = self.0.entry(node).or_insert(Skew {
            since: now.tick,
            is_reported: false,
        });
        // Messages that queued up while this node was paused arrive late and together, and look
        // like skew.
        if skew.is_reported || now.tick.since(skew.since) < CLOCK_CHECK_INTERVAL / 2 {
            return None;
        }

        skew.is_reported = true;
        let (amount, direction) = (
            format_duration(ahead.unsigned_abs()),
            if ahead > 0 { "ahead of" } else { "behind" },
        );
        Some(format!(
            "clock skew: the clock of node {node} is {amount} {direction} this node's. Timestamps and retention use the majority's time; synchronize the clocks"
        ))
    }
}

/// Formats a duration in the largest unit that gives at least about 2.
pub(crate) fn format_duration(millis: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min")];
    // Accept 1.9 units, because the message was in transit for a while.
    let unit = units.into_iter().find(|(unit, _)| 10 * millis >= 19 * unit);
    let (unit, name) = unit.unwrap_or((1_000, "s"));
    format!("{} {name}", (millis + unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistent_skew_and_its_end_are_each_reported_once() {
        let mut clocks = ClockSkewMonitor::default();
        let mut observe = |ahead: i64, seconds: u64| {
            let wall = 1_000_000_000_000;
            let now = Now {
                tick: Tick(seconds * 1_000_000),
                wall: Timestamp(wall),
            };
            clocks.observe(BrokerId(2), Timestamp(wall + ahead), now)
        };
        assert_eq!(observe(4_000, 0), None);
        assert_eq!(observe(-7_200_000, 5), None);
        assert_eq!(observe(-7_195_000, 6), None, "both may be delayed messages");
        let warning = observe(-7_199_000, 10).expect("a message is logged");
        assert!(
            warning.contains("node 2 is 2 h behind this node's"),
            "{warning}"
        );
        assert_eq!(observe(-7_200_000, 15), None, "already reported");
        assert!(
            observe(0, 20)
                .expect("a message is logged")
                .contains("agree again")
        );
        assert_eq!(observe(0, 25), None);
        assert_eq!(observe(90_000, 30), None);
        assert!(
            observe(90_000, 35)
                .expect("a message is logged")
                .contains("90 s ahead of")
        );
    }
}
