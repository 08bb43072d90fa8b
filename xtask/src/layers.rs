//! The layers: which crate may depend on which, and who may use what from outside.
//!
//! The whole list. A new edge needs a decision in `docs/adr/`.

/// The crates of the workspace by folder, and the folders each may depend on.
pub(crate) const ALLOWED_EDGES: &[(&str, &[&str])] = &[
    ("model", &[]),
    ("wire", &["model"]),
    ("log", &["model"]),
    ("consensus", &["model"]),
    ("smartmodule-host", &["model"]),
    ("credentials", &[]),
    ("replica", &["model", "log", "consensus"]),
    ("coordinator", &["model", "wire"]),
    ("metadata", &["model", "wire"]),
    (
        "cluster",
        &["model", "log", "replica", "metadata", "coordinator"],
    ),
    ("dataflow", &["model", "smartmodule-host"]),
    ("client", &["model", "wire", "credentials"]),
    ("cli", &["model", "wire", "credentials", "client"]),
    (
        "broker",
        &[
            "model",
            "wire",
            "log",
            "consensus",
            "smartmodule-host",
            "credentials",
            "replica",
            "coordinator",
            "metadata",
            "cluster",
            "dataflow",
            "cli",
        ],
    ),
    (
        "sim",
        &[
            "model",
            "log",
            "consensus",
            "replica",
            "coordinator",
            "metadata",
            "cluster",
        ],
    ),
    (
        "fuzz",
        &[
            "model",
            "wire",
            "log",
            "replica",
            "coordinator",
            "metadata",
            "cluster",
            "credentials",
            "cli",
        ],
    ),
    ("compat-tests", &[]),
    ("examples", &[]),
    ("xtask", &[]),
];

/// Edges that tests alone may have: histories of real processes are checked as those of the simulator are.
pub(crate) const TEST_EDGES: &[(&str, &str)] = &[("broker", "sim")];

/// Crates from outside that only some of ours may depend on, tests included.
pub(crate) const RESTRICTED: &[(&str, &[&str])] = &[
    ("tokio", &["broker", "client", "cli", "compat-tests"]),
    ("raft", &["consensus"]),
    ("rocksdb", &["broker"]),
    ("wasmtime", &["smartmodule-host"]),
    ("rand", &["sim", "compat-tests", "xtask"]),
];

/// Crates from outside that may appear under `dev-dependencies` only: oracles of tests.
pub(crate) const TEST_ONLY: &[&str] = &["kafka-protocol", "crc32c", "proptest"];

/// Crates without clock, randomness, threads or hash order: the same events give the same bytes.
pub(crate) const PURE: &[&str] = &[
    "model",
    "wire",
    "log",
    "consensus",
    "replica",
    "coordinator",
    "metadata",
    "cluster",
    "dataflow",
    "sim",
];

/// Inside `broker/src`: a folder, and the modules it must not name. What is below never knows who
/// asked.
pub(crate) const BROKER_DIRECTION: &[(&str, &[&str])] = &[
    (
        "api",
        &["net::connection", "net::dispatch", "net::listener"],
    ),
    ("fluvio", &["api", "partition", "storage"]),
    ("records", &["api", "net"]),
    ("transform", &["api", "net", "records"]),
    ("partition", &["api", "net", "coordinators"]),
    ("storage", &["api", "net", "partition", "coordinators"]),
    (
        "config",
        &[
            "api",
            "net",
            "partition",
            "storage",
            "cluster",
            "coordinators",
        ],
    ),
    ("coordinators", &["api", "net"]),
    ("cluster", &["api", "net"]),
    (
        "peers",
        &["api", "net", "partition", "cluster", "coordinators"],
    ),
    ("observe", &["api", "net"]),
    (
        "import",
        &["api", "net", "partition", "coordinators", "peers"],
    ),
    ("security", &["api", "net"]),
    ("quota", &["api", "net"]),
];
