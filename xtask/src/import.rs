//! `cargo xtask check import`: what Apache Kafka wrote is the same on a Thalweg that took it over.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};

use crate::brokers::{Place, System, alike};
use crate::stopwatch::Stopwatch;
use crate::{kafka, paths};

/// Where users log in, from the port of a node on.
const LOGINS: u16 = 10;

/// How users log in there, and who may do everything.
const USERS: &[(&str, &str)] = &[
    (
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:ANONYMOUS"),
];

/// Fills a broker, and tells what is there.
const WITNESS: &str = "xtask/reference-kafka/Witness.java";

/// A topic whose last batch is torn where Kafka did not end in good order.
const TORN: &str = "stamped-0/00000000000000000000.log";

/// Fills Kafka, imports its directory twice, and compares what is there; once the directory is as a crash leaves it.
pub(crate) fn check(thalweg: &Path) -> Result<()> {
    let home = paths::cache_dir()?.join(format!("import/run-{}", std::process::id()));
    let mut overrides = alike();
    overrides.push(("log.cleaner.backoff.ms".to_owned(), "1000".to_owned()));
    for often in [
        "log.initial.task.delay.ms",
        "log.flush.start.offset.checkpoint.interval.ms",
    ] {
        overrides.push((often.to_owned(), "500".to_owned()));
    }
    let users = USERS.iter();
    overrides.extend(users.map(|&(key, value)| (key.to_owned(), value.to_owned())));
    for mechanism in ["256", "512"] {
        let key = format!("listener.name.users.scram-sha-{mechanism}.sasl.jaas.config");
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        overrides.push((key, module.to_owned()));
    }
    let place = |name: &str, port| {
        let mut overrides = overrides.clone();
        let clients = format!(
            "PLAINTEXT://127.0.0.1:{port},USERS://127.0.0.1:{}",
            port + LOGINS
        );
        overrides.push(("advertised.listeners".to_owned(), clients.clone()));
        let all = format!("{clients},CONTROLLER://127.0.0.1:{}", port + 1);
        overrides.push(("listeners".to_owned(), all));
        Place {
            home: home.join(name),
            port,
            thalweg: Some(thalweg.to_path_buf()),
            overrides,
        }
    };
    let first = thalweg_testkit::free_ports((0..6).chain(LOGINS..LOGINS + 6))?;
    let running = System::Kafka.start(&place("kafka", first))?;
    witness("fill", running.address)?;
    let expected = tell(running.address)?;
    let (ended, torn) = (home.join("kafka/logs"), home.join("torn"));
    await_log_start(&ended)?;
    copy(&ended, &torn)?;
    running.stop()?;
    tear(&torn.join(TORN))?;
    for (name, from, port) in [("ended", ended, first + 2), ("crashed", torn, first + 4)] {
        let place = place(name, port);
        let before = files(&from)?;
        let said = import(thalweg, &from, &place.home.join("data"))?;
        ensure!(before == files(&from)?, "Kafka's own directory was changed");
        ensure!(
            said.contains("quotas: 5") && !said.contains("is not imported: request_percentage"),
            "quotas of every type are imported: {said}"
        );
        ensure!(
            said.contains("were torn") == (name == "crashed"),
            "what is torn is said: {said}"
        );
        let running = System::Thalweg.start(&place)?;
        let found = tell(running.address)?;
        compare(&expected, &found).with_context(|| format!("a Kafka that {name}"))?;
        witness("go-on", running.address)?;
        running.stop()?;
    }
    fs::remove_dir_all(&home)?;
    println!("{} lines are the same", expected.lines().count());
    Ok(())
}

/// Waits until Kafka has written down where the log begins whose first records were deleted: a crash forgets what it has not.
fn await_log_start(logs: &Path) -> Result<()> {
    let started = Stopwatch::start();
    let kept = logs.join("log-start-offset-checkpoint");
    while !fs::read_to_string(&kept).is_ok_and(|starts| starts.contains("deleted 0 40")) {
        ensure!(
            started.elapsed() < Duration::from_secs(60),
            "Kafka does not write down where logs begin"
        );
        sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// What there is, and what users see of it.
fn tell(address: SocketAddr) -> Result<String> {
    let users = SocketAddr::new(address.ip(), address.port() + LOGINS);
    Ok(witness("tell", address)? + &witness("log-in", users)?)
}

fn witness(what: &str, address: SocketAddr) -> Result<String> {
    let source = paths::workspace_root().join(WITNESS);
    let args = [what.to_owned(), address.to_string()];
    let out = kafka::tool(&source.display().to_string(), &args)?.output()?;
    let said = String::from_utf8_lossy(&out.stderr);
    ensure!(
        out.status.success() && !said.contains("Exception in"),
        "{what}: {said}"
    );
    Ok(String::from_utf8_lossy(&out.stdout).into_owned())
}

fn import(thalweg: &Path, from: &Path, to: &Path) -> Result<String> {
    let mut command = Command::new(thalweg);
    command.arg("import").arg("--log-dir").arg(from);
    let out = command.arg("--data").arg(to).output()?;
    let said = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    ensure!(out.status.success(), "{said}");
    Ok(said)
}

fn compare(expected: &str, found: &str) -> Result<()> {
    let (mut expected, mut found) = (expected.lines(), found.lines());
    loop {
        match (expected.next(), found.next()) {
            (None, None) => return Ok(()),
            (kafka, thalweg) if kafka == thalweg => {}
            (kafka, thalweg) => bail!("Kafka:   {kafka:?}\nThalweg: {thalweg:?}"),
        }
    }
}

/// Every file with its length and when it was changed.
fn files(dir: &Path) -> Result<BTreeMap<PathBuf, (u64, SystemTime)>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            let meta = fs::metadata(&path)?;
            found.insert(path, (meta.len(), meta.modified()?));
        }
    }
    Ok(found)
}

/// Copies what a running Kafka has, but for the indexes, which are large and nearly empty.
fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        let target = to.join(path.file_name().context("an entry has a name")?);
        let end = path.extension().and_then(|end| end.to_str());
        if path.is_dir() {
            copy(&path, &target)?;
        } else if !matches!(end, Some("index" | "timeindex" | "deleted")) {
            match fs::copy(&path, target) {
                // Kafka writes its checkpoints beside the old ones and renames them.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                copied => drop(copied.with_context(|| path.display().to_string())?),
            }
        }
    }
    Ok(())
}

/// Puts the beginning of a batch behind the last one.
fn tear(log: &Path) -> Result<()> {
    let bytes = fs::read(log)?;
    let half = bytes.get(..70).context("the log has a batch")?;
    OpenOptions::new().append(true).open(log)?.write_all(half)?;
    Ok(())
}
