//! The paths under which release 0.4.0 offered the items that other crates now hold.

pub use flow_state::{Error, Result};

/// The connection settings and the client of a Kafka cluster.
pub mod cluster {
    pub use flow_state::cluster::{Cluster, ClusterConfig};
}

/// Sources and sinks, with Flink's names and options.
pub mod connectors {
    pub use flow_connect::tables::{BuiltIn, location, open_sink, open_source};
    pub use flow_connector_api::table::{
        Availability, Context, Emit, PartitionOffsets, Sink, Source,
    };

    /// The `kafka` and `upsert-kafka` connectors.
    pub mod kafka {
        pub use flow_kafka::table::{TableFormat, cluster_config};
    }
}

/// An epoch: the output, state changes and offsets that a job commits in one transaction.
pub mod epoch {
    pub use flow_state::epoch::{Epoch, Route};
}

/// One job: its script, and the loop that reads, computes and commits it.
pub mod job {
    pub use flow_connector_api::table::TableStatus;
    pub use flow_runtime::job::{
        Bundle, Environment, Job, JobStatus, OperatorStatus, Phase, SourceStatus, check_name,
    };
    pub use flow_runtime::runner::RunningJob;
    pub use flow_runtime::script::Script;
    pub use flow_state::MemoryBudget;
}

/// A job's state. The changelog topic is the source of truth, and RocksDB is a local copy of it.
pub mod state {
    pub use flow_state::{Checkpoints, LocalStore};

    /// A job's changelog topic, and the transactional producer that owns it.
    pub mod changelog {
        pub use flow_runtime::state::changelog::{read_manifest, read_tables};
        pub use flow_state::names::{client_id, job_name, topic_name};
    }

    /// The manifest of a job's stored state: its sources, sinks and states. It decides whether a
    /// changed script can continue from that state.
    pub mod manifest {
        pub use flow_runtime::state::manifest::Manifest;
    }

    /// The sink tables that a job publishes in its changelog, so that queries read them without its
    /// script.
    pub mod tables {
        pub use flow_runtime::state::tables::{PublishedTable, PublishedTables};
    }
}
