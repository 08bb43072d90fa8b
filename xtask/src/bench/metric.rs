//! The benchmark metrics. Their names, in snake case, are the keys of stored results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One run's figures.
pub(super) type Sample = BTreeMap<Metric, f64>;

/// How a metric is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// In the report, with a ratio.
    Main,
    /// With a ratio, but in the report only where a scenario is about it.
    Detail,
    /// In the report, without a ratio: it shows under which conditions the others hold.
    Condition,
}

macro_rules! metrics {
    ($($name:ident: $role:ident, $label:literal;)*) => {
        /// In the order of the tables.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub(super) enum Metric {
            $($name,)*
        }

        impl Metric {
            /// Its name with its unit.
            pub(super) fn label(self) -> &'static str {
                match self {
                    $(Self::$name => $label,)*
                }
            }

            pub(super) fn role(self) -> Role {
                match self {
                    $(Self::$name => Role::$role,)*
                }
            }
        }
    };
}

metrics! {
    InstructionsPerRecord: Main, "instructions per record";
    ShardInstructionsPerRecord: Main, "shard thread, instructions per record";
    ShardMicrosPerRecord: Main, "shard threads, CPU-µs per record";
    WakeUpsPerRecord: Detail, "wake-ups per record";
    JournalBlocksPerRecord: Detail, "synced journal blocks per record";
    DeviceBytesPerRecord: Detail, "bytes written to the device per record";

    DeviceBytesPerByte: Main, "bytes written to the device per byte";
    ShareOfSequentialRead: Main, "share of the sequential read rate";
    ShareOfSyncedWrite: Main, "share of the synced write rate";
    ShareOfWriteLimit: Main, "share of the write limit";
    MegabytesPerSecond: Main, "MB/s";
    RecordsPerSecond: Detail, "records/s";
    CpuSecondsPerGigabyte: Main, "CPU-s per GB";
    CpuMicrosPerRecord: Detail, "CPU-µs per record";
    ShardCpuPerGigabyte: Detail, "shard thread, CPU-s per GB";
    NetworkCpuPerGigabyte: Detail, "network threads, CPU-s per GB";
    OtherCpuPerGigabyte: Detail, "other threads, CPU-s per GB";
    BusiestThreadPercent: Detail, "busiest thread, % of its process";
    NetworkSpreadPercent: Detail, "spread between network threads, %";
    ProjectedCeiling: Detail, "projected ceiling, GB/s";
    JournalBlocksPerGigabyte: Detail, "journal blocks per GB";
    CopierCpuPerGigabyte: Main, "copier alone, CPU-s per GB";
    SourceCpuPerGigabyte: Main, "source, CPU-s per GB";
    GeneratorCpuPerGigabyte: Detail, "generator, CPU-s per GB";

    EventsPerCpuSecond: Main, "events per CPU-s";
    EventsPerCpuSecondWithBroker: Main, "events per CPU-s, broker included";
    MegabytesPerCpuSecond: Main, "MB per CPU-s";
    RecordsPerCpuSecond: Main, "records per CPU-s";
    RecordsPerCpuSecondOfAll: Main, "records per CPU-s, servers included";
    CpuSeconds: Main, "CPU-s";
    BrokerCpuSeconds: Condition, "broker CPU-s";
    CpuMsPerQuery: Main, "CPU-ms per query";
    BrokerCpuMsPerQuery: Condition, "broker, CPU-ms per query";
    PeakMebibytes: Main, "peak RSS, MiB";
    StateMebibytes: Condition, "state, MiB";
    ResultRows: Detail, "result rows";
    InputEventsPerSecond: Condition, "input, events/s";

    LatencyP50: Main, "latency p50, ms";
    LatencyP99: Main, "latency p99, ms";
    LatencyP999: Main, "latency p99.9, ms";
    LatencyMax: Main, "highest latency, ms";
    Elections: Condition, "elections";
    StallCpuMs: Condition, "longest step of a shard thread, CPU-ms";
    LoadSeconds: Condition, "duration of the load, s";
    QuietLatencyP99: Main, "latency p99 undisturbed, ms";
    LatencyP99ByQuiet: Detail, "latency p99 disturbed / undisturbed";
    UsualLatencyP99: Main, "latency p99 without moves, ms";
    LatencyP99ByUsual: Main, "latency p99 during the moves / without them";
    RebalanceSeconds: Condition, "rebalanced after, s";
    LeftMegabytes: Detail, "left after compaction, MB";

    ReadyMs: Main, "ready after, ms";
    FirstProduceMs: Main, "first produce acknowledged after, ms";
    FirstResultMs: Main, "first result after, ms";
    FormedSeconds: Main, "each node lists all nodes after, s";
    FranzGoDelayMs: Main, "longest delay of franz-go, ms";
    JavaDelayMs: Main, "longest delay of the Java client, ms";
    CreatedSeconds: Main, "all partitions created and led after, s";
    FailoverSeconds: Main, "failover of all partitions of a killed node, s";
    StartAfterKillSeconds: Main, "start after `kill -9`, s";
    StopSeconds: Main, "clean stop, s";
    StartAfterStopSeconds: Main, "start after a clean stop, s";
    IdleCpuPercent: Main, "idle CPU, % of a core";
    BrokerIdleCpuPercent: Condition, "idle CPU of the broker, % of a core";
    WakeUpsPerSecond: Condition, "wake-ups/s";
    MegabytesPerDay: Main, "written, MB per day";
    ResidentMegabytes: Main, "resident memory, MB";

    DeviceWriteRate: Condition, "written to the device, MB/s";
    DeviceReadBytesPerByte: Condition, "bytes read from the device per byte";
    SequentialReadRate: Condition, "sequential read rate of the device, MB/s";
    SyncedWriteRate: Condition, "synced write rate of the device, MB/s";
    CompilerPercent: Condition, "JIT compilers, % of CPU";
    ForeignCpuPercent: Condition, "foreign CPU, % of the machine";

    ProbeSyncMs: Condition, "4 KiB append and sync, ms";
    ProbeWriteRate: Condition, "write of 256 MiB, MB/s";
    ProbeReadRate: Condition, "read of 256 MiB, MB/s";
}
