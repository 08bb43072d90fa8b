//! Settings of group coordination, as Kafka names them.

/// The directions in which a non-empty group may migrate between the classic and consumer
/// protocols.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// No migration: a group never mixes members of both protocols.
    Disabled,
    /// To the classic protocol, when the last member of the consumer protocol leaves.
    Downgrade,
    /// To the consumer protocol, when the first member that uses it joins.
    Upgrade,
    /// Both directions.
    #[default]
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses a policy name, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [
            ("disabled", Self::Disabled),
            ("downgrade", Self::Downgrade),
            ("upgrade", Self::Upgrade),
            ("bidirectional", Self::Bidirectional),
        ];
        let found = all
            .iter()
            .find(|(candidate, _)| candidate.eq_ignore_ascii_case(name));
        found.map(|(_, policy)| *policy)
    }

    pub(crate) fn upgrades(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    pub(crate) fn downgrades(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

/// The broker's group coordinator settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_ms_min: i32,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_ms_max: i32,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: u64,
    /// `group.max.size`.
    pub members_max: usize,
    /// `group.consumer.session.timeout.ms`.
    pub consumer_session_timeout_ms: u64,
    /// `group.consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_ms: i32,
    /// `group.consumer.max.size`.
    pub consumers_max: usize,
    /// `group.share.session.timeout.ms`.
    pub share_session_timeout_ms: u64,
    /// `group.share.heartbeat.interval.ms`.
    pub share_heartbeat_interval_ms: i32,
    /// `group.share.max.size`.
    pub sharers_max: usize,
    /// `group.consumer.migration.policy`.
    pub migration: MigrationPolicy,
    /// `group.streams.*`.
    pub streams: StreamsConfig,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval_ms: u64,
    /// `offsets.commit.timeout.ms`.
    pub offsets_commit_timeout_ms: u64,
    /// `offset.metadata.max.bytes`; counted in UTF-16 units, as Kafka does.
    pub offset_metadata_max: usize,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            session_timeout_ms_min: 6_000,
            session_timeout_ms_max: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            members_max: i32::MAX.unsigned_abs().try_into().unwrap_or(usize::MAX),
            consumer_session_timeout_ms: 45_000,
            consumer_heartbeat_interval_ms: 5_000,
            consumers_max: i32::MAX.unsigned_abs().try_into().unwrap_or(usize::MAX),
            share_session_timeout_ms: 45_000,
            share_heartbeat_interval_ms: 5_000,
            sharers_max: 200,
            migration: MigrationPolicy::Bidirectional,
            streams: StreamsConfig::default(),
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
            offsets_commit_timeout_ms: 5_000,
            offset_metadata_max: 4_096,
        }
    }
}

/// The broker's settings for streams groups. A group may override them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsConfig {
    /// `group.streams.session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// `group.streams.max.size`.
    pub members_max: usize,
    /// `group.streams.num.standby.replicas`.
    pub standby_replicas: usize,
    /// `group.streams.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: u64,
    /// `group.streams.assignment.interval.ms`.
    pub assignment_interval_ms: u64,
    /// `group.streams.rack.aware.assignment.tags`.
    pub rack_tags: Vec<String>,
}

impl Default for StreamsConfig {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            members_max: i32::MAX.unsigned_abs().try_into().unwrap_or(usize::MAX),
            standby_replicas: 0,
            initial_rebalance_delay_ms: 3_000,
            assignment_interval_ms: 1_000,
            rack_tags: Vec::new(),
        }
    }
}
