//! Corrupted files: the broker must report the damage and its location, and never serve it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::faults::client_load::{self, ClientLoad};
use crate::faults::fault::{Fault, Storage};
use crate::faults::harness::Harness;
use crate::faults::ledger::StoredRecord;

pub(crate) const SEGMENT: Fault = Fault {
    name: "damaged-segments",
    title: "A bit of an old record of each library is flipped while the broker is down; then the writers go on, whoever reads from the beginning gets an error and no wrong record, and when the bit is put right all is there",
    storage: Storage::Disk,
    settings: &[],
    run_scenario: segments,
};

pub(crate) const FILES: Fault = Fault {
    name: "damaged-files",
    title: "Files of every kind get a flipped bit, are cut, emptied or removed, one at a time; each time the broker is started and a library reads everything: it gets what was written, or the broker names the file",
    storage: Storage::Disk,
    settings: &[],
    run_scenario: files,
};

/// The partition of each topic whose segment is damaged.
const DAMAGED: usize = 1;

fn segments(harness: &mut Harness) -> Result<()> {
    harness.node.terminate()?;
    let topics: Vec<_> = harness
        .clients
        .loads
        .iter()
        .map(|load| load.topic.clone())
        .collect();

    let mut flipped = Vec::new();
    for topic in &topics {
        let log = harness
            .node
            .data
            .join(format!("{topic}-{DAMAGED}/00000000000000000000.log"));
        let position = fs::metadata(&log)?.len() / 4;
        flip(&log, position)?;
        flipped.push((log, position));
    }

    harness.node.start()?;
    harness.await_progress("beside the damage")?;
    let address = harness.node.address();
    for load in &harness.clients.loads {
        let count = load.ledger.acknowledged();
        let (read, _is_all) =
            client_load::try_consume(&load.client, &address, &[&load.topic], count, 4)?;
        for (_, record) in &read {
            check_record(load, record)?;
        }
        // Count only the damaged partition, because the others stay readable.
        let got = read
            .iter()
            .filter(|(_, record)| record.partition == DAMAGED);
        let known = load
            .reads()
            .keys()
            .filter(|(partition, _)| *partition == DAMAGED);
        let (got, known) = (got.count(), known.count());
        ensure!(
            got < known,
            "{} read {got} of {known} past the damage",
            load.client.name
        );
    }

    for (log, _) in &flipped {
        let name = log.strip_prefix(&harness.node.data)?.display();
        harness.expect_logged(&format!("{name} is damaged at "))?;
    }

    harness.node.terminate()?;
    for (log, position) in &flipped {
        flip(log, *position)?;
    }
    harness.node.start()?;
    harness.await_progress("the bits are right again")
}

fn flip(path: &Path, position: u64) -> Result<()> {
    let file = fs::File::options().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, position)?;
    file.write_all_at(&[byte[0] ^ 0x10], position)?;
    Ok(())
}

/// Checks a record against the one that the group consumer read at that offset, if any.
fn check_record(load: &ClientLoad, record: &StoredRecord) -> Result<()> {
    let known = load.reads().get(&(record.partition, record.offset));
    ensure!(
        known.is_none_or(|number| *number == record.number),
        "{record:?} was read where {known:?} is"
    );
    Ok(())
}

/// A way to corrupt a file.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// Flips a bit at this percentage of the file's used length.
    Flip(usize),
    Half,
    Empty,
    Gone,
}

const DAMAGES: [Damage; 4] = [Damage::Flip(45), Damage::Half, Damage::Empty, Damage::Gone];

impl Damage {
    fn apply(self, path: &Path, bytes: &[u8]) -> Result<()> {
        let mut bytes = bytes.to_vec();
        match self {
            Self::Flip(percent) => {
                // Most of a journal is empty.
                let used = bytes.iter().rposition(|&byte| byte != 0).unwrap_or(0) + 1;
                if let Some(byte) = bytes.get_mut(used * percent / 100) {
                    *byte ^= 0x10;
                }
            }
            Self::Half => bytes.truncate(bytes.len() / 2),
            Self::Empty => bytes.clear(),
            Self::Gone => return fs::remove_file(path).context("removing"),
        }
        fs::write(path, bytes).context("damaging")
    }
}

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Reads all files below a directory, except its lock file.
fn contents(dir: &Path, found: &mut Files) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            contents(&path, found)?;
        } else if !path.ends_with(".lock") {
            found.insert(path.clone(), fs::read(&path)?);
        }
    }
    Ok(())
}

/// One file of each kind, by extension and type of folder.
fn one_per_kind(dir: &Path, all: &Files) -> Vec<(String, PathBuf)> {
    let mut kinds = BTreeMap::new();
    for (path, bytes) in all {
        let inside = path.strip_prefix(dir).unwrap_or(path);
        let folder = inside.parent().map(|folder| folder.display().to_string());
        let folder = folder.unwrap_or_default();
        let folder = match folder.split_once("steady-") {
            Some(_) => "a topic",
            None => folder.trim_end_matches(|c: char| c == '-' || c.is_ascii_digit()),
        };
        let name = inside
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let end = name.rsplit_once('.').map_or(&*name, |(_, end)| end);
        if !bytes.is_empty() {
            kinds
                .entry(format!("{folder}/{end}"))
                .or_insert_with(|| path.clone());
        }
    }
    kinds.into_iter().collect()
}

fn files(harness: &mut Harness) -> Result<()> {
    harness.stop_clients()?;
    let mut found = Vec::new();

    harness.node.kill();
    damage_each(
        harness,
        "killed",
        |kind| kind.starts_with("journal"),
        &mut found,
    )?;

    harness.node.start()?;
    harness.node.terminate()?;
    damage_each(harness, "ended", |_| true, &mut found)?;

    let mut tally: BTreeMap<&str, usize> = BTreeMap::new();
    let mut wrong = Vec::new();
    for (description, verdict) in &found {
        match verdict {
            Ok(handling) => *tally.entry(handling).or_default() += 1,
            Err(reason) => wrong.push(format!("{description}: {reason}")),
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let tally = tally
        .iter()
        .map(|(handling, count)| format!("{handling}: {count}"));
    harness
        .log_excerpts
        .push(tally.collect::<Vec<_>>().join("\n"));
    harness.node.start()
}

/// Each injected damage, with the broker's handling of it or the failure.
type Verdicts = Vec<(String, Result<&'static str, String>)>;

/// Applies each damage to one file of each selected kind.
fn damage_each(
    harness: &mut Harness,
    end: &str,
    is_wanted: fn(&str) -> bool,
    found: &mut Verdicts,
) -> Result<()> {
    let data = harness.node.data.clone();
    let mut all = Files::new();
    contents(&data, &mut all)?;
    let mut kinds = one_per_kind(&data, &all);
    kinds.retain(|(kind, _)| is_wanted(kind));

    for (kind, path) in kinds {
        for damage in DAMAGES {
            damage.apply(&path, &all[&path])?;
            harness.node.mark_log();
            let verdict = verify(harness, &path, found.len());
            harness.node.kill();
            restore(&data, &all)?;
            let verdict = verdict.map_err(|reason| format!("{reason:#}"));
            found.push((format!("{end}, {kind} {damage:?}"), verdict));
        }
    }

    let lines: Vec<_> = found
        .iter()
        .map(|(description, verdict)| format!("{description}: {verdict:?}"))
        .collect();
    fs::write(harness.folder.join("damages"), lines.join("\n"))?;
    Ok(())
}

/// Restores a directory's files.
fn restore(dir: &Path, all: &Files) -> Result<()> {
    let mut now = Files::new();
    contents(dir, &mut now)?;
    for path in now.keys().filter(|path| !all.contains_key(*path)) {
        fs::remove_file(path)?;
    }
    for (path, bytes) in all {
        if now.get(path) != Some(bytes) {
            fs::write(path, bytes)?;
        }
    }
    Ok(())
}

/// Classifies how the broker handles a damaged file. The libraries take turns as the reader.
fn verify(harness: &mut Harness, path: &Path, turn: usize) -> Result<&'static str> {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();

    let before = fs::metadata(path).map_or(0, |file| file.len());
    if let Err(refusal) = harness.node.start() {
        let output = format!("{refusal:#}");
        ensure!(
            output.contains(&name) && !output.contains("panicked"),
            "not named: {output}"
        );
        return Ok("named at the start");
    }
    let reader = harness.clients.loads[turn % harness.clients.loads.len()]
        .client
        .clone();
    let topics: Vec<_> = harness
        .clients
        .loads
        .iter()
        .map(|load| &*load.topic)
        .collect();
    let count = harness.clients.acknowledged().into_iter().sum();
    let address = harness.node.address();
    let mut is_complete = false;
    // An error shows up quickly. If there is none, the reader may just be slow, so retry for
    // longer.
    for seconds in [4, 20] {
        let (read, is_all) = client_load::try_consume(&reader, &address, &topics, count, seconds)?;
        for (topic, record) in &read {
            let mut loads = harness.clients.loads.iter();
            let load = loads.find(|load| load.topic == *topic);
            check_record(load.context("only requested topics are read")?, record)?;
        }
        is_complete = is_all && read.len() == count;
        if is_complete
            || harness
                .node
                .log_lines()
                .iter()
                .any(|line| line.contains(&name))
        {
            break;
        }
    }

    let after = fs::metadata(path).map_or(0, |file| file.len());
    ensure!(
        !name.ends_with(".log") || after >= before,
        "it was cut from {before} to {after}"
    );

    let output = harness.node.log_lines().join("\n");
    ensure!(!output.contains("panicked"), "{output}");
    match (is_complete, output.contains(&name)) {
        (true, false) => Ok("read whole all the same"),
        (true, true) => Ok("read whole, and named"),
        (false, true) => Ok("named when it is read"),
        (false, false) => bail!(
            "not all is read with {}, and nothing is named: {output}",
            reader.name
        ),
    }
}
