//! The reference Kafka as a node of `testkit`, and stopping one that runs in the background.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::{Kafka, NodeConfig, Pid, Program};

use super::jars;

/// Kafka's controlled shutdown takes a few seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The pinned Kafka with this heap size, as in `-Xmx`.
pub(crate) fn program(heap: &str) -> Result<Program> {
    let kafka = Kafka::for_production(&jars::jar_dir()?, heap, &jars::log4j_config());
    Ok(Program::Kafka(kafka))
}

/// A node on fixed ports that advertises its plaintext listener.
pub(crate) fn node_config(
    program: Program,
    home: PathBuf,
    port: u16,
    controller_port: u16,
    overrides: &[(impl AsRef<str>, impl AsRef<str>)],
) -> NodeConfig {
    let mut settings = vec![format!("advertised.listeners=PLAINTEXT://127.0.0.1:{port}")];
    for (key, value) in overrides {
        settings.push(format!("{}={}", key.as_ref(), value.as_ref()));
    }
    NodeConfig {
        program,
        home,
        port,
        controller_port,
        settings,
    }
}

/// Holds the process id of the background node in `home`.
pub(super) fn pid_file(home: &Path) -> PathBuf {
    home.join("pid")
}

/// Stops the node that was started with `home`, if it still runs.
pub(super) fn stop_by_home(home: &Path) -> Result<()> {
    let file = pid_file(home);
    let raw = fs::read_to_string(&file).with_context(|| format!("no {}", file.display()))?;
    let pid = Pid::new(raw.trim().parse()?)?;
    if pid.is_alive() {
        let line = pid.command_line()?;
        ensure!(
            line.contains("kafka.Kafka"),
            "process {} is not Kafka: {line}",
            pid.raw()
        );
        pid.stop(STOP_TIMEOUT)?;
    }
    fs::remove_file(file)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_refuses_a_process_that_is_not_kafka() {
        let home = std::env::temp_dir().join(format!("xtask-stop-{}", std::process::id()));
        fs::create_dir_all(&home).unwrap();
        fs::write(home.join("pid"), std::process::id().to_string()).unwrap();
        let error = stop_by_home(&home).unwrap_err();
        assert!(error.to_string().contains("is not Kafka"), "{error}");
        fs::remove_dir_all(home).unwrap();
    }
}
