//! The paths under which release 0.4.0 offered the items that other crates now hold.

pub use flow_connector_api::http::client_builder as http_client_builder;
pub use flow_connector_api::{
    Backoff, Context, Endpoint, Error, RECORD_BYTES_MAX, Record, Result, Secrets,
};

/// Reads the rows of database tables in chunks, and their changes from the database's log.
pub mod capture {
    pub use flow_database::capture::{
        Batch, Change, Column, Consumer, Emptied, Extent, Image, Kind, Layout, Names, Origin,
        Policy, PositionChanges, Request, TableFilter, Truncation,
    };
    pub use flow_database::sources::mysql::{MySqlCapture, MySqlStart};
    pub use flow_database::sources::postgres::PostgresCapture;
}

/// Changes to the rows of tables, and how consecutive ones are combined into few statements.
pub mod change {
    pub use flow_database::change::{
        Action, Cell, Change, ChangeWriter, Children, Shape, Statement, overwritten_deletions,
        quote, statements,
    };
}

/// Detects binary content, and decompresses files and bodies.
pub mod content {
    pub use flow_connector_api::content::{Compression, HEAD_BYTES, binary_kind};
}

/// The Kafka layer of all jobs: SQL tables, dataflows and connectors read and write topics with it.
pub mod kafka {
    pub use flow_kafka::client::{
        Consumer, Event, MARK, OtherUsers, Pace, Partitions, Polled, Position, ReaderOptions,
        Recovery, Spread, Start, TAKEOVER_DELAY, TOPIC_ID, TRANSACTION_TIMEOUT_KEY, TopicReader,
        TopicWriter, WriterOptions, ensure_topic, epoch_position, parse_transaction_timeout,
        report_offsets,
    };
}

/// MySQL and MariaDB, for the SQL sink, the CDC source and the tables of SQL jobs.
pub mod mysql {
    pub use flow_database::mysql::{Server, TableWriter, driver_zone, quote, server_zone};

    /// Tables as the server describes them, and their values as the parameters of statements.
    /// Statements take their column names from here, never from a record.
    pub mod columns {
        pub use flow_database::mysql::columns::{Column, Kind, Table};
    }
}

/// PostgreSQL, for the SQL sink, the CDC source and the `jdbc` tables of SQL jobs.
pub mod postgres {
    pub use flow_database::postgres::{Column, Server, Table, TableWriter};
}

/// How connectors reach a bucket. Credentials never come from instance metadata.
pub mod s3 {
    pub use flow_files::s3::{Access, Files, Object, Settings, setting_name};
}

/// The bulk API of Elasticsearch and OpenSearch, for connector files and the tables of SQL jobs.
pub mod search {
    pub use flow_search::bulk::{Actions, Client, Operation, Settings};
}

/// The interface that every sink connector implements.
pub mod sink {
    pub use flow_connector_api::sink::{Batch, Batching, Ownership, Sink, Writer};
}

/// The interface that every source connector implements, and the queue between a source and the
/// runtime.
pub mod source {
    pub use flow_connector_api::source::{
        Acknowledgement, Chunk, Input, Output, Positions, Progress, Source, position, queue,
    };
}

/// The section of `iceberg-sink`. The crate `flow-iceberg` does the writing.
pub mod table {
    pub use flow_connector_api::table_sink::{RecordFormat, TableSink};
}
