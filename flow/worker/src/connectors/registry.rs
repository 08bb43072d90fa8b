//! The list of all connectors.

use super::cdc::CdcConnector;
use super::datagen::DatagenConnector;
use super::filesystem::FilesystemConnector;
use super::jdbc::JdbcConnector;
use super::kafka::KafkaConnector;
use super::legacy_csv::LegacyCsvConnector;
use super::print::{BlackholeConnector, PrintConnector};
use super::schedule::ScheduleConnector;
use super::search::SearchConnector;
use super::{TableConnector, iceberg};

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
