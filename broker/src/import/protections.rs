//! Keeps the records and the protection of an imported directory if its node starts without Kafka's
//! settings. The import cannot copy those, so it leaves a file that says what depends on them.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use thalweg_cli::StartOptions;
use thalweg_metadata::MetadataRecord;

use crate::config::BrokerConfig;
use crate::storage::data_dir::value;

const FILE: &str = "imported.properties";
const NEEDS_AUTHORIZER: &str = "needs.authorizer";
const NEEDS_LOGIN: &str = "needs.login";

const RETENTION: [&str; 3] = [
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
];

/// Why a node does not start on an imported directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unprotected {
    #[error(
        "the data was imported with {imported}, but {lack}, so every client could read it. Start with Kafka's server.properties, \
         or set {settings}. To open the data to all clients, delete the line {key} in {}", .file.display()
    )]
    Open {
        imported: &'static str,
        lack: &'static str,
        settings: &'static str,
        key: &'static str,
        file: PathBuf,
    },
    #[error("cannot read {}: {cause}", .file.display())]
    Unreadable { file: PathBuf, cause: io::Error },
}

/// Marks a directory into which these ACLs and users are imported.
pub(super) fn write(directory: &Path, security: &[MetadataRecord]) -> io::Result<()> {
    let mut file = File::create(directory.join(FILE))?;
    writeln!(
        file,
        "# Written by thalweg import. Without a retention time in its settings, this node keeps all records."
    )?;
    if security
        .iter()
        .any(|it| matches!(it, MetadataRecord::AclSet(_)))
    {
        writeln!(file, "{NEEDS_AUTHORIZER}=true")?;
    }
    if security
        .iter()
        .any(|it| matches!(it, MetadataRecord::ScramSet(_)))
    {
        writeln!(file, "{NEEDS_LOGIN}=true")?;
    }
    file.sync_all()
}

/// Checks the settings of a node. Returns other options if it needs them to keep its records.
pub(crate) fn check(
    config: &BrokerConfig,
    options: &StartOptions,
) -> Result<Option<StartOptions>, Unprotected> {
    let file = config.data().join(FILE);
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(cause) if cause.kind() == io::ErrorKind::PermissionDenied && file.exists() => {
            return Err(Unprotected::Unreadable { file, cause });
        }
        // Opening the directory reports what else is wrong with it.
        Err(_) => return Ok(None),
    };
    let needs = |key| value(&text, key).is_some_and(|it| it == "true");
    if needs(NEEDS_AUTHORIZER) && config.authorizer().is_none() {
        return Err(Unprotected::Open {
            imported: "ACLs",
            lack: "there is no authorizer",
            settings: "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer and super.users",
            key: NEEDS_AUTHORIZER,
            file,
        });
    }
    if needs(NEEDS_LOGIN)
        && config.authorizer().is_none()
        && !config
            .all_listener_security()
            .any(|(_, it)| it.sasl.is_some())
    {
        return Err(Unprotected::Open {
            imported: "SCRAM users",
            lack: "no listener asks for a login",
            settings: "listeners with SASL_SSL and sasl.enabled.mechanisms",
            key: NEEDS_LOGIN,
            file,
        });
    }

    if RETENTION
        .iter()
        .any(|key| config.static_configs().get(key).is_some())
    {
        return Ok(None);
    }
    let mut options = options.clone();
    options.defaults.extend([
        ("log.retention.ms".to_owned(), "-1".to_owned()),
        ("offsets.retention.minutes".to_owned(), i32::MAX.to_string()),
    ]);
    options.notices.push(
        "the data was imported and Kafka's retention is not known, so records and offsets are kept without a time limit; set log.retention.hours, for which Kafka's default is 168"
            .to_owned(),
    );
    Ok(Some(options))
}
