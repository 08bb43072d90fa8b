//! How much retention leaves of a topic.

use std::collections::BTreeMap;

const UNLIMITED: u64 = u64::MAX;

/// The age, and the size of a partition, beyond which a topic's records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    ms: u64,
    bytes: u64,
}

impl Limits {
    pub(super) const NONE: Self = Self {
        ms: UNLIMITED,
        bytes: UNLIMITED,
    };

    pub(super) fn of(configs: &BTreeMap<String, String>) -> Self {
        let limit = |key| {
            configs
                .get(key)
                .and_then(|it| it.parse().ok())
                .unwrap_or(UNLIMITED)
        };
        match configs.get("cleanup.policy") {
            Some(policy) if !policy.contains("delete") => Self::NONE,
            _ => Self {
                ms: limit("retention.ms"),
                bytes: limit("retention.bytes"),
            },
        }
    }

    /// Returns the limits with which one partition holds as much as this many do.
    pub(super) fn for_partitions(self, count: usize) -> Self {
        Self {
            bytes: self.bytes.saturating_mul(count.max(1) as u64),
            ..self
        }
    }

    pub(super) fn longest(self, other: Self) -> Self {
        Self {
            ms: self.ms.max(other.ms),
            bytes: self.bytes.max(other.bytes),
        }
    }

    pub(crate) fn configs(self) -> [(&'static str, String); 2] {
        [("retention.ms", self.ms), ("retention.bytes", self.bytes)]
            .map(|(key, limit)| (key, i64::try_from(limit).unwrap_or(-1).to_string()))
    }

    /// Returns the warning for the topic of a table, if it keeps less than is `needed`.
    pub(super) fn warning(self, topic: &str, needed: Self) -> Option<String> {
        // Two finite sizes do not tell which topic reaches further back.
        let are_short = [
            self.ms < needed.ms,
            self.bytes < UNLIMITED && needed.bytes == UNLIMITED,
        ];
        let list = |limits: Self, separator| {
            let short = limits
                .configs()
                .into_iter()
                .zip(are_short)
                .filter(|it| it.1);
            Vec::from_iter(short.map(|((key, value), _)| format!("{key}={value}"))).join(separator)
        };
        are_short.contains(&true).then(|| {
            format!(
                "rows of the table in topic '{topic}' will expire, because it has {}; `thalweg topic alter {topic} --set {}` keeps them",
                list(self, " and "),
                list(needed, " --set ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(values: &str) -> Limits {
        let keys = ["cleanup.policy", "retention.ms", "retention.bytes"].map(str::to_owned);
        Limits::of(
            &keys
                .into_iter()
                .zip(values.split(' ').map(str::to_owned))
                .collect(),
        )
    }

    #[test]
    fn the_command_raises_each_limit_that_is_too_low() {
        for (own, needed, settings) in [
            ("compact 5 5", "delete -1 -1", None),
            ("delete 5 5", "delete 5 9", None),
            ("delete 5 -1", "delete 9 -1", Some("retention.ms=9")),
            ("delete -1 5", "delete 9 -1", Some("retention.bytes=-1")),
            (
                "compact,delete 5 5",
                "compact 1 1",
                Some("retention.ms=-1 --set retention.bytes=-1"),
            ),
        ] {
            let warning = limits(own).warning("t", limits(needed));
            let command = warning.as_ref().and_then(|it| it.split('`').nth(1));
            let expected = settings.map(|it| format!("thalweg topic alter t --set {it}"));
            assert_eq!(command, expected.as_deref(), "{own} for {needed}");
        }
    }
}
