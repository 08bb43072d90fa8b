//! The steps that run `compat-tests`: the comparison with Apache Kafka, and real clients.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::brokers::{self, BrokerSpec, System};
use crate::{cargo, paths};

/// Runs a program of `compat-tests`, which finds its files as under `cargo run`.
fn compat_tests(name: &str, args: &[&str]) -> Result<()> {
    let root = paths::workspace_root();
    cargo::run(
        Command::new(cargo::binary(name)?)
            .args(args)
            .current_dir(root)
            .env("CARGO_MANIFEST_DIR", root.join("compat-tests"))
            .env_remove("RUSTC_WORKSPACE_WRAPPER"),
    )
}

/// Sends the same requests to a new Apache Kafka and a new Thalweg, and compares the responses.
pub(super) fn differential_tests() -> Result<()> {
    compare_responses(&brokers::common_settings(), &[])?;
    // Again, as a principal without any permissions.
    compare_responses(&brokers::secured_settings(), &["--login", "alice:b"])
}

fn compare_responses(settings: &[(String, String)], options: &[&str]) -> Result<()> {
    let data = paths::cache_dir()?.join(format!("check/run-{}", std::process::id()));
    let spec = |name: &str, port: u16, thalweg: Option<PathBuf>| BrokerSpec {
        home: data.join(name),
        port,
        thalweg,
        overrides: settings.to_vec(),
    };

    let port = thalweg_testkit::free_ports(0..3)?;
    let kafka = System::Kafka.start(&spec("kafka", port, None))?;
    let thalweg =
        System::Thalweg.start(&spec("thalweg", port + 2, Some(cargo::binary("thalweg")?)))?;

    let (kafka_address, thalweg_address) = (kafka.address.to_string(), thalweg.address.to_string());
    let addresses = ["--kafka", &kafka_address, "--thalweg", &thalweg_address];
    let result = compat_tests("differential", &[&addresses[..], options].concat());

    kafka.stop()?;
    thalweg.stop()?;
    std::fs::remove_dir_all(&data)?;
    result
}

/// A short run of the tests with real clients.
pub(super) fn clients() -> Result<()> {
    let broker = cargo::binary("thalweg")?.display().to_string();
    compat_tests("thalweg-compat-tests", &["--quick", "--broker", &broker])?;
    let views = [
        "--transforms",
        "--only",
        "ends,examples",
        "--clients",
        "kcat,fluvio-python",
        "--broker",
        &broker,
    ];
    compat_tests("thalweg-compat-tests", &views)
}
