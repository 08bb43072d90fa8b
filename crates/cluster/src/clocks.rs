//! Nodes tell one another the time: a person is told when a clock is wrong, for records are dated and kept by the clock of the
//! node that leads them. Nothing else depends on it.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{BrokerId, Now, Tick, Timestamp};

/// How often nodes tell one another the time.
pub const COMPARED_EVERY: Duration = Duration::from_secs(5);

/// How far the clocks of two nodes may be apart, in milliseconds: more than a message between them takes when they are busy.
const APART_MS_MAX: i64 = 5_000;

/// The nodes whose clocks are far from this node's.
#[derive(Debug, Default)]
pub struct Clocks(BTreeMap<BrokerId, Apart>);

#[derive(Debug)]
struct Apart {
    since: Tick,
    is_told: bool,
}

impl Clocks {
    /// A node said what time it is; what a person should know, if that has changed.
    pub fn hear(&mut self, node: BrokerId, theirs: Timestamp, now: Now) -> Option<String> {
        let ahead = theirs.0.saturating_sub(now.wall.0);
        if ahead.saturating_abs() <= APART_MS_MAX {
            let apart = self.0.remove(&node)?;
            return apart
                .is_told
                .then(|| format!("the clocks of node {node} and of this one agree again"));
        }
        let apart = self.0.entry(node).or_insert(Apart {
            since: now.tick,
            is_told: false,
        });
        // What waited while this node stood still comes late, and all at once.
        if apart.is_told || now.tick.since(apart.since) < COMPARED_EVERY / 2 {
            return None;
        }
        apart.is_told = true;
        let (by, way) = (
            text(ahead.unsigned_abs()),
            if ahead > 0 { "ahead of" } else { "behind" },
        );
        Some(format!(
            "clock skew: the clock of node {node} is {by} {way} this node's. Timestamps and retention use the leader's clock; synchronize the clocks"
        ))
    }
}

/// A time in the largest unit of which there are about two.
fn text(millis: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min")];
    // What says it was on its way for a while.
    let unit = units.into_iter().find(|(unit, _)| 10 * millis >= 19 * unit);
    let (unit, name) = unit.unwrap_or((1_000, "s"));
    format!("{} {name}", (millis + unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_stays_wrong_is_told_once_and_so_is_its_end() {
        let mut clocks = Clocks::default();
        let mut hear = |ahead: i64, seconds: u64| {
            let wall = 1_000_000_000_000;
            let now = Now {
                tick: Tick(seconds * 1_000_000),
                wall: Timestamp(wall),
            };
            clocks.hear(BrokerId(2), Timestamp(wall + ahead), now)
        };
        assert_eq!(hear(4_000, 0), None);
        assert_eq!(hear(-7_200_000, 5), None);
        assert_eq!(hear(-7_195_000, 6), None, "both waited");
        let told = hear(-7_199_000, 10).expect("it is told");
        assert!(told.contains("node 2 is 2 h behind this node's"), "{told}");
        assert_eq!(hear(-7_200_000, 15), None, "it was told");
        assert!(hear(0, 20).expect("it is told").contains("agree again"));
        assert_eq!(hear(0, 25), None);
        assert_eq!(hear(90_000, 30), None);
        assert!(
            hear(90_000, 35)
                .expect("it is told")
                .contains("90 s ahead of")
        );
    }
}
