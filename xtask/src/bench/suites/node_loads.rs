//! The loads of the suite `node`.

use crate::bench::scenario::{Scenario, Work};

const HEADER_VALIDATION: &[(&str, &str)] = &[("log.record.validation", "header")];

/// In the order of the report.
pub(super) const LOADS: &[Scenario] = &[
    Scenario {
        name: "idle-1000",
        description: "An idle node with 1,000 partitions",
        partitions: 1000,
        thalweg: &[],
        work: Work::Idle,
    },
    Scenario {
        name: "idle-10000",
        description: "An idle node with 10,000 partitions",
        partitions: 10_000,
        thalweg: &[],
        work: Work::Idle,
    },
    Scenario {
        name: "produce-java-16",
        description: "Kafka's producer, 1 KiB records, 16 partitions",
        partitions: 16,
        thalweg: &[],
        work: Work::JavaProduce {
            records: 1_000_000,
            size: 1024,
        },
    },
    Scenario {
        name: "produce-java-16-100b",
        description: "Kafka's producer, 100 B records, 16 partitions",
        partitions: 16,
        thalweg: &[],
        work: Work::JavaProduce {
            records: 5_000_000,
            size: 100,
        },
    },
    Scenario {
        name: "produce-16",
        description: "franz-go, 1 KiB records, 16 partitions, 16 KiB batches",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--batch=16384"],
        },
    },
    Scenario {
        name: "produce-1",
        description: "franz-go, 1 KiB records, 1 partition, 64 KiB batches",
        partitions: 1,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--batch=65536"],
        },
    },
    Scenario {
        name: "produce-64",
        description: "franz-go, 1 KiB records, 64 partitions, 16 KiB batches",
        partitions: 64,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--batch=16384"],
        },
    },
    Scenario {
        name: "produce-256",
        description: "franz-go, 1 KiB records, 256 partitions, 16 KiB batches",
        partitions: 256,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--batch=16384"],
        },
    },
    Scenario {
        name: "produce-256-64k",
        description: "franz-go, 1 KiB records, 256 partitions, 64 KiB batches as in `produce-1`",
        partitions: 256,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--batch=65536"],
        },
    },
    Scenario {
        name: "produce-16-100b",
        description: "franz-go, 100 B records, 16 partitions, 16 KiB batches",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--size=100", "--batch=16384"],
        },
    },
    Scenario {
        name: "batches-16",
        description: "Prebuilt 16 KiB batches, 16 partitions, all of them in each request",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "batches",
            flags: &["--spread=16"],
        },
    },
    Scenario {
        name: "batches-16-100b",
        description: "Prebuilt 16 KiB batches of 100 B records, 16 partitions",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "batches",
            flags: &["--spread=16", "--size=100"],
        },
    },
    Scenario {
        name: "batches-256",
        description: "Prebuilt 16 KiB batches, 256 partitions, 64 of them in each request",
        partitions: 256,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "batches",
            flags: &["--spread=64"],
        },
    },
    Scenario {
        name: "produce-lz4",
        description: "franz-go, 1 KiB records, 16 partitions, lz4 in 64 KiB batches",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--codec=lz4", "--batch=65536"],
        },
    },
    Scenario {
        name: "produce-lz4-header",
        description: "As `produce-lz4`, but with `log.record.validation=header`, so Thalweg does not decompress",
        partitions: 16,
        thalweg: HEADER_VALIDATION,
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--codec=lz4", "--batch=65536"],
        },
    },
    Scenario {
        name: "produce-zstd",
        description: "franz-go, 1 KiB records, 16 partitions, zstd in 64 KiB batches",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--codec=zstd", "--batch=65536"],
        },
    },
    Scenario {
        name: "produce-zstd-header",
        description: "As `produce-zstd`, but with `log.record.validation=header`, so Thalweg does not decompress",
        partitions: 16,
        thalweg: HEADER_VALIDATION,
        work: Work::BenchLoad {
            command: "produce",
            flags: &["--codec=zstd", "--batch=65536"],
        },
    },
    Scenario {
        name: "consume-16",
        description: "A light consumer from the start of 16 partitions, 1 KiB records",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoadRead { filled: 1_000_000 },
    },
    Scenario {
        name: "consume-cold",
        description: "A light consumer from the start of 4 partitions of 1 KiB records that are not in the page cache",
        partitions: 4,
        thalweg: &[],
        work: Work::ColdRead { filled: 3_000_000 },
    },
    Scenario {
        name: "consume-java-16",
        description: "Kafka's consumer in a group from the start of 16 partitions, 1 KiB records",
        partitions: 16,
        thalweg: &[],
        work: Work::JavaConsume { records: 1_000_000 },
    },
    Scenario {
        name: "tail-16",
        description: "50 MB/s in an open loop, 1 KiB records, 16 partitions, one consumer at the tail",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "latency",
            flags: &["--rate=50e6"],
        },
    },
    Scenario {
        name: "end-to-end-10",
        description: "10 MB/s in an open loop, 1 KiB records, 16 partitions: end-to-end latency",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "latency",
            flags: &["--rate=10e6"],
        },
    },
    Scenario {
        name: "sync-1",
        description: "One record at a time: the latency of a single produce",
        partitions: 1,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "sync",
            flags: &[],
        },
    },
    Scenario {
        name: "slow-clients",
        description: "As `sync-1`, beside 1,000 connections that are idle, stall in a request, trickle bytes or read no responses",
        partitions: 1,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "crowded",
            flags: &[],
        },
    },
    Scenario {
        name: "transactions",
        description: "8 producers, transactions of two 100 B records in 2 partitions; records are transactions",
        partitions: 2,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "transact",
            flags: &["--size=100"],
        },
    },
    Scenario {
        name: "compaction",
        description: "300 MB of updates of 1,000 keys, from the change of `cleanup.policy` until three quarters of the topic are gone",
        partitions: 1,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "compact",
            flags: &["--records=300000"],
        },
    },
    Scenario {
        name: "compaction-beside",
        description: "A million updates of 1,000 keys are compacted; latencies are those of another topic that gets 1 MB/s",
        partitions: 1,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "beside",
            flags: &["--records=1000000", "--size=500", "--rate=1e6"],
        },
    },
    Scenario {
        name: "end-to-end-java",
        description: "Kafka's EndToEndLatency: one 100 B record at a time, to the consumer. It prints percentiles in whole milliseconds, so its mean stands for p50",
        partitions: 1,
        thalweg: &[],
        work: Work::JavaEndToEnd { records: 5_000 },
    },
];
