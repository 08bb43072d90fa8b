//! The dependency rules: which crates may depend on each other and on third-party crates.
//!
//! The list is complete. A new edge needs a decision in `docs/adr/`.

/// The crates of the workspace by folder, and the folders each may depend on.
pub(crate) const ALLOWED_EDGES: &[(&str, &[&str])] = &[
    ("model", &[]),
    ("wire", &["model"]),
    ("wire-json", &[]),
    ("log", &["model"]),
    ("consensus", &["model"]),
    ("smartmodule-host", &["model"]),
    ("credentials", &[]),
    ("kerberos", &["credentials"]),
    ("registry", &[]),
    ("replica", &["model", "log", "consensus"]),
    ("coordinator", &["model", "wire"]),
    ("metadata", &["model", "wire"]),
    ("planner", &["model"]),
    (
        "cluster",
        &[
            "model",
            "log",
            "replica",
            "metadata",
            "coordinator",
            "planner",
        ],
    ),
    ("tiering", &["model", "log", "replica"]),
    ("dataflow", &["model", "smartmodule-host"]),
    ("client", &["model", "wire", "credentials"]),
    ("link", &["model", "wire", "metadata", "client"]),
    (
        "compat",
        &[
            "model",
            "wire",
            "wire-json",
            "credentials",
            "metadata",
            "client",
            "link",
        ],
    ),
    (
        "cli",
        &[
            "compat",
            "model",
            "wire",
            "credentials",
            "client",
            "link",
            "planner",
            "registry",
            "smartmodule-host",
        ],
    ),
    ("api", &["model", "wire", "metadata", "registry", "client"]),
    (
        "broker",
        &[
            "api",
            "model",
            "wire",
            "log",
            "consensus",
            "smartmodule-host",
            "credentials",
            "kerberos",
            "replica",
            "coordinator",
            "metadata",
            "cluster",
            "tiering",
            "dataflow",
            "client",
            "link",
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
            "tiering",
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
            "registry",
            "cli",
        ],
    ),
    ("testkit", &[]),
    ("compat-tests", &["wire-json", "testkit"]),
    ("examples", &[]),
    ("xtask", &["testkit"]),
    ("flow/model", &[]),
    ("flow/yaml", &[]),
    ("flow/cdc", &[]),
    ("flow/guest", &[]),
    ("flow/transforms", &[]),
    ("flow/udf", &["flow/model"]),
    ("flow/format", &["flow/cdc", "flow/model", "registry"]),
    ("flow/expr", &["flow/model", "flow/format"]),
    ("flow/plan", &["flow/model", "flow/expr"]),
    ("flow/sql", &["flow/model", "flow/expr", "flow/plan"]),
    ("flow/engine", &["flow/model", "flow/expr", "flow/plan"]),
    ("flow/query", &["flow/model"]),
    (
        "flow/connect",
        &[
            "flow/cdc",
            "flow/model",
            "flow/transforms",
            "flow/yaml",
            "client",
            "model",
        ],
    ),
    (
        "flow/iceberg",
        &[
            "flow/cdc",
            "flow/connect",
            "flow/format",
            "flow/model",
            "flow/transforms",
        ],
    ),
    (
        "flow/dataflow",
        &[
            "flow/engine",
            "flow/format",
            "flow/model",
            "flow/plan",
            "flow/sql",
            "flow/udf",
            "flow/yaml",
            "credentials",
            "model",
        ],
    ),
    (
        "flow/worker",
        &[
            "flow/cdc",
            "flow/connect",
            "flow/dataflow",
            "flow/engine",
            "flow/expr",
            "flow/format",
            "flow/iceberg",
            "flow/model",
            "flow/plan",
            "flow/query",
            "flow/sql",
            "flow/transforms",
            "flow/yaml",
            "client",
            "model",
            "registry",
            "smartmodule-host",
            "wire",
        ],
    ),
    ("flow/bench", &["flow/model", "client", "model", "testkit"]),
];

/// The crate that tests the released items of all others.
pub(crate) const USES_ALL: &str = "released";

/// Dependencies that only tests may have. The simulator checks the histories of real processes, the
/// client stands in for a worker, the engine's tests are written in SQL, and `testkit` starts
/// servers.
pub(crate) const TEST_EDGES: &[(&str, &str)] = &[
    ("broker", "client"),
    ("broker", "sim"),
    ("broker", "testkit"),
    ("flow/engine", "flow/sql"),
    ("flow/worker", "testkit"),
];

/// Third-party crates, and the only workspace crates that may depend on each, even in tests.
pub(crate) const RESTRICTED: &[(&str, &[&str])] = &[
    (
        "tokio",
        &[
            "broker",
            "api",
            "client",
            "compat",
            "cli",
            "compat-tests",
            "flow/connect",
            "flow/iceberg",
            "flow/query",
            "flow/worker",
            "flow/bench",
        ],
    ),
    ("raft", &["consensus"]),
    ("rocksdb", &["flow/worker"]),
    ("datafusion", &["flow/query"]),
    ("wasmtime", &["smartmodule-host", "flow/udf"]),
    ("rand", &["sim", "compat-tests", "xtask"]),
];

/// Libraries that check the product, and so may appear only under `dev-dependencies` or in
/// `compat-tests`.
pub(crate) const TEST_ONLY: &[&str] = &["kafka-protocol", "crc32c", "proptest"];

/// Crates without clock, randomness, threads or hash order: the same events give the same bytes.
pub(crate) const PURE: &[&str] = &[
    "model",
    "kerberos",
    "wire",
    "log",
    "consensus",
    "replica",
    "coordinator",
    "metadata",
    "planner",
    "cluster",
    "tiering",
    "dataflow",
    "sim",
];

/// The top-level modules of `broker/src`, lowest layer first. A module may use only those of lower
/// layers.
pub(crate) const BROKER_LAYERS: &[&[&str]] = &[
    &[
        "clock",
        "errors",
        "lifecycle",
        "limits",
        "logging",
        "random",
        "runtime",
        "task",
    ],
    &["memory", "metrics", "saturation", "security"],
    &["allocator", "config"],
    &["environment"],
    &["net", "storage"],
    &["peers"],
    &["partition"],
    &["cluster"],
    &["coordinators", "links", "telemetry", "tiered", "transform"],
    &["records"],
    &["edge", "shares"],
    &["kafka"],
    &["fluvio", "http", "debug", "import"],
    &["repair"],
    &["recover"],
    &["broker", "export"],
    &["main"],
];

/// The modules of `broker/src` that may borrow the shard.
pub(crate) const SHARD_USERS: &[&str] = &["partition", "cluster"];
