//! The command lines of the drivers.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Failure, Settings};
use crate::{Policy, python};

const JAVA_DRIVER: &[u8] = include_bytes!("../../java/driver.jar");
const PYTHON_DRIVER: &str = include_str!("pyflink_driver.py");

/// Names the directory of Flink's jars, in place of `$FLINK_HOME/lib`.
pub const LIB_SETTING: &str = "thalweg.flink.lib";

/// Flink's default configuration opens these to reflection, on which users' libraries rely.
const OPENED_PACKAGES: &str = "lang lang.reflect net io nio text time util util.concurrent \
    util.concurrent.atomic util.concurrent.locks";

/// Log4j's simple logger writes to standard error, and starts much faster than its usual one.
const LOGGING: [&str; 2] = [
    "-Dlog4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory",
    "-Dorg.apache.logging.log4j.simplelog.level=INFO",
];
const INITIAL_HEAP_BYTES: usize = 32 << 20;

/// What runs a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Platform {
    /// A JVM with Flink's jars.
    Java,
    /// An interpreter with PyFlink.
    Python,
}

impl Platform {
    /// The program, if the policy allows it.
    pub fn program(self, policy: &Policy) -> Result<&Path, String> {
        let (program, flag) = match self {
            Self::Java => (&policy.java, "--allow-java"),
            Self::Python => (&policy.python, "--allow-python"),
        };
        let refusal =
            || format!("{self:?} runs without a sandbox, so a worker must be started with {flag}");
        program.as_deref().ok_or_else(refusal)
    }

    /// How a user chooses another program.
    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Java => "install Java 11 or later, or set JAVA_HOME",
            Self::Python => "--python or THALWEG_FLOW_PYTHON names the interpreter",
        }
    }

    /// `shared` is the shared file, in a directory of its own.
    pub(super) fn command(
        self,
        policy: &Policy,
        settings: &Settings,
        shared: &Path,
    ) -> Result<Command, Failure> {
        let mut command = python::isolated(self.program(policy).map_err(Failure::Other)?, policy);
        let local = ["TZ", "LC_ALL"].map(|name| Some((name, std::env::var_os(name)?)));
        command.envs(local.into_iter().flatten());
        if self == Self::Python {
            // Arrow's own allocator would reserve more than the limit.
            command.env("ARROW_DEFAULT_MEMORY_POOL", "system");
            command
                .args(["-u", "-c", PYTHON_DRIVER])
                .arg(shared)
                .arg(policy.memory_bytes.to_string());
            return Ok(command);
        }

        let (lib, driver) = (flink_lib(settings)?, shared.with_file_name("driver.jar"));
        std::fs::write(&driver, JAVA_DRIVER).map_err(|cause| {
            Failure::Other(format!("cannot write {}: {cause}", driver.display()))
        })?;
        let opened = OPENED_PACKAGES.split_whitespace();
        command
            .args(opened.map(|name| format!("--add-opens=java.base/java.{name}=ALL-UNNAMED")))
            .args([
                "-XX:+UseSerialGC",
                "-XX:-UsePerfData",
                "-Dfile.encoding=UTF-8",
            ])
            .args(LOGGING)
            .arg(format!(
                "-Xms{}m",
                policy.memory_bytes.min(INITIAL_HEAP_BYTES) >> 20
            ))
            .arg(format!("-Xmx{}m", policy.memory_bytes >> 20))
            .arg(format!("-D{LIB_SETTING}={}", lib.display()))
            .arg(format!(
                "--class-path={}:{}/*",
                driver.display(),
                lib.display()
            ))
            .arg("thalweg.Driver")
            .arg(shared);
        Ok(command)
    }
}

fn flink_lib(settings: &Settings) -> Result<PathBuf, Failure> {
    let home = std::env::var_os("FLINK_HOME").filter(|home| !home.is_empty());
    let named = settings.get(LIB_SETTING).map(PathBuf::from);
    named
        .or(home.map(|home| Path::new(&home).join("lib")))
        .ok_or_else(|| {
            Failure::Missing(format!(
                "it needs the jars flink-dist, flink-table-api-java-uber and flink-table-runtime; \
             set FLINK_HOME, or SET '{LIB_SETTING}' to their directory"
            ))
        })
}
