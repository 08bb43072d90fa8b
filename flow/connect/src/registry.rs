//! The list of all connectors.

use flow_connector_api::Endpoint;
use flow_connector_api::table::TableConnector;
use flow_connector_api::table_sink::TableSink;
use flow_database::cdc::CdcConnector;
use flow_database::jdbc::JdbcConnector;
use flow_database::sink::{DuckDb, Sql};
use flow_database::sources::mysql::MySql;
use flow_database::sources::postgres::Postgres;
use flow_files::filesystem::FilesystemConnector;
use flow_files::legacy_csv::LegacyCsvConnector;
use flow_files::{s3_sink, s3_source};
use flow_generators::datagen::DatagenConnector;
use flow_generators::print::{BlackholeConnector, PrintConnector};
use flow_generators::schedule::ScheduleConnector;
use flow_kafka::table::KafkaConnector;
use flow_search::sink::Search;
use flow_search::table::SearchConnector;
use flow_services::program::Program;
use flow_services::{sinks, sources};
use flow_yaml::{Error, Spanned};
use serde::Deserialize;

use crate::file::{ApiVersion, check_at, checked_transforms};
use crate::{Connector, Direction, Meta, TransformSpec, iceberg};

/// The connectors of SQL tables, in the order in which messages list them.
pub(crate) const TABLES: &[&dyn TableConnector] = &[
    &KafkaConnector,
    &FilesystemConnector,
    &LegacyCsvConnector,
    &CdcConnector,
    &iceberg::IcebergConnector,
    &JdbcConnector,
    &SearchConnector,
    &DatagenConnector,
    &PrintConnector,
    &BlackholeConnector,
];

/// The connectors that only dataflows use, and that no script can name.
pub(crate) const DATAFLOW_TABLES: &[&dyn TableConnector] = &[&ScheduleConnector];

pub(crate) const WEBHOOK: &str = "webhook";

type Reader = fn(&str, &str) -> Result<Connector, Error>;

/// A row of [`TYPES`]. Each type has a struct of its own, so that any other section is an unknown
/// key.
macro_rules! connector_type {
    ($kind:expr, $key:ident, $direction:ident, $section:ty) => {
        ($kind, |file, text| {
            #[derive(Deserialize)]
            #[serde(deny_unknown_fields)]
            struct File {
                #[serde(rename = "apiVersion")]
                _version: Option<ApiVersion>,
                meta: Spanned<Meta>,
                $key: Spanned<$section>,
                transforms: Option<Vec<Spanned<TransformSpec>>>,
            }
            let parsed: File = flow_yaml::parse(file, text)?;
            let (meta, section) = (parsed.meta, parsed.$key);
            check_at(file, &meta, "meta", meta.value.check())?;
            check_at(file, &section, stringify!($key), section.value.check())?;
            Ok(Connector {
                kind: $kind,
                meta: meta.value,
                direction: Direction::$direction(Box::new(section.value)),
                transforms: checked_transforms(file, parsed.transforms.unwrap_or_default())?,
            })
        })
    };
}

/// The types of connector files: `meta.type`, the key of the section, its direction and its struct.
pub(crate) const TYPES: &[(&str, Reader)] = &[
    connector_type!("http-source", http, Source, sources::Http),
    connector_type!(WEBHOOK, webhook, Source, sources::Webhook),
    connector_type!("mqtt-source", mqtt, Source, sources::Mqtt),
    connector_type!("nats-source", nats, Source, sources::Nats),
    connector_type!("kafka-source", kafka, Source, flow_kafka::source::Kafka),
    connector_type!("s3-source", s3, Source, s3_source::S3),
    connector_type!("postgres-source", postgres, Source, Postgres),
    connector_type!("mysql-source", mysql, Source, MySql),
    connector_type!("program-source", program, Source, Program),
    connector_type!("http-sink", http, Sink, sinks::Http),
    connector_type!("kafka-sink", kafka, Sink, flow_kafka::sink::Kafka),
    connector_type!("sql-sink", sql, Sink, Sql),
    connector_type!("duckdb-sink", duckdb, Sink, DuckDb),
    connector_type!("s3-sink", s3, Sink, s3_sink::S3),
    connector_type!("iceberg-sink", iceberg, Table, TableSink),
    connector_type!("elasticsearch-sink", elasticsearch, Sink, Search),
    connector_type!("opensearch-sink", opensearch, Sink, Search),
    connector_type!("graphite-sink", graphite, Sink, sinks::Graphite),
    connector_type!("qdrant-sink", qdrant, Sink, sinks::Qdrant),
    connector_type!("program-sink", program, Sink, Program),
];
