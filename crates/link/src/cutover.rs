//! Whether mirror topics can be promoted without losing anything.

use std::sync::Arc;

use thalweg_client::{Offsets, TopicPartition};
use thalweg_metadata::record::{MirrorSet, MirrorState};

use crate::blocker::{Blocker, Obstacle};
use crate::report::{PartitionReport, Reports};
use crate::survey::Catalog;

/// Both clusters just before a promotion.
#[derive(Debug, Default)]
pub struct Observed {
    /// The source's topics.
    pub catalog: Catalog,
    /// The source's high watermarks, some time apart.
    pub source_ends: [Offsets; 2],
    /// The mirrors, between those two times.
    pub reports: Reports,
}

impl Observed {
    /// Why promoting this topic would lose or break something, in one sentence; `None` if it is
    /// safe.
    #[must_use]
    pub fn blocker(&self, mirror: &MirrorSet) -> Option<Blocker> {
        let stopped = |reason| Some(Obstacle::TopicStopped.because(reason));
        let name = &mirror.name;
        if mirror.state == MirrorState::Failed {
            return stopped(format!("topic '{name}' has failed: {}", mirror.cause));
        }

        let Some(source) = self
            .catalog
            .topics
            .get(name)
            .filter(|topic| topic.id == mirror.source)
        else {
            return stopped(format!("topic '{name}' cannot be found at the source"));
        };

        let mut obstacles = source.leaders.keys().filter_map(|&index| {
            let partition = TopicPartition::new(Arc::clone(name), index);
            let ends = self
                .source_ends
                .each_ref()
                .map(|ends| ends.get(&partition).copied());
            let reason = obstacle(self.reports.get(mirror.topic, index), ends)?;
            Some(format!("{partition} {reason}"))
        });
        let first = obstacles.next()?;
        Some(match obstacles.count() {
            0 => first.into(),
            more => format!("{first}; {more} more of its partitions are not ready").into(),
        })
    }
}

fn obstacle(report: Option<&PartitionReport>, source_ends: [Option<i64>; 2]) -> Option<String> {
    let [Some(before), Some(end)] = source_ends else {
        return Some("has no reachable leader at the source".to_owned());
    };
    let Some(report) = report else {
        return Some("has no leader here".to_owned());
    };

    Some(if end != before {
        "is still being written at the source; stop its producers".to_owned()
    } else if !report.problem.is_empty() {
        format!("is stopped: {}", report.problem)
    } else if report.end != end {
        format!(
            "ends at offset {} here and at {end} at the source",
            report.end
        )
    } else if report.open_transactions > 0 {
        format!(
            "has {} open transactions; wait until they commit or time out",
            report.open_transactions
        )
    } else if !report.is_settled {
        "has not been compared with the source yet".to_owned()
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_drained_and_quiet_partition_may_be_promoted() {
        let drained = PartitionReport {
            end: 9,
            is_settled: true,
            ..PartitionReport::default()
        };
        let changed = |change: fn(&mut PartitionReport)| {
            let mut report = drained.clone();
            change(&mut report);
            Some(report)
        };
        let quiet = [Some(9); 2];
        assert_eq!(obstacle(Some(&drained), quiet), None);
        for (report, ends, expected) in [
            (changed(|_| ()), [Some(8), Some(9)], "still being written"),
            (changed(|_| ()), [Some(9), None], "no reachable leader"),
            (None, quiet, "no leader here"),
            (changed(|report| report.end = 8), quiet, "ends at offset 8"),
            (
                changed(|report| report.end = 10),
                quiet,
                "ends at offset 10",
            ),
            (
                changed(|report| report.open_transactions = 1),
                quiet,
                "open transactions",
            ),
            (
                changed(|report| report.is_settled = false),
                quiet,
                "not been compared",
            ),
            (
                changed(|report| report.problem.push('x')),
                quiet,
                "is stopped",
            ),
        ] {
            assert!(
                obstacle(report.as_ref(), ends).unwrap().contains(expected),
                "{expected}"
            );
        }
    }
}
