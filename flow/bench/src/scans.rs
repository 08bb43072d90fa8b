//! Queries on a JSON topic, beside DuckDB on a file with the same records.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::process::Command;

use fastrand::Rng;

use crate::backfills::sorted;
use crate::broker::{Broker, Message};
use crate::digest::hash;
use crate::process::Process;
use crate::{Result, figures};

const QUERIES: [(&str, &str); 3] = [
    ("count", "SELECT count(*) FROM bids"),
    (
        "filter",
        "SELECT auction, price FROM bids WHERE auction % 123 = 0",
    ),
    (
        "GROUP BY",
        "SELECT channel, count(*), sum(price) FROM bids GROUP BY channel",
    ),
];

fn bid(number: u64) -> Message {
    let rng = &mut Rng::with_seed(hash(number));
    let [auction, bidder, price, channel] =
        [100_000, 20_000, 1_000_000, 1000].map(|it| rng.u32(..it));
    let note = String::from_iter((0..60).map(|_| rng.lowercase()));
    let json = format!(
        r#"{{"auction":{auction},"bidder":{bidder},"price":{price},"channel":"channel-{channel}","url":"https://example.com/item/{number}","note":"{note}"}}"#
    );
    (number, json)
}

/// Returns the program that `scripts/setup.sh connectors` installs.
fn duckdb() -> PathBuf {
    let home = || std::env::home_dir().unwrap_or_default().join(".cache");
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from);
    cache.join("thalweg/duckdb/bin/duckdb")
}

pub(crate) fn measure(broker: &Broker, records: u64) -> Result {
    let directory = broker.directory.path();
    broker.writer("bids")?.write((0..records).map(bid))?;
    let mut file = BufWriter::new(File::create(directory.join("bids.json"))?);
    (0..records).try_for_each(|number| writeln!(file, "{}", bid(number).1))?;
    file.flush()?;

    let run = |command: &mut Command| {
        let output = directory.join("result.csv");
        command
            .current_dir(directory)
            .stdout(File::create(&output)?);
        let (usage, of_broker) = broker.cpu_during(|| Process::spawn(command)?.finish())?;
        let measured = [
            ("cpu_seconds", usage.cpu_seconds),
            ("broker_cpu_seconds", of_broker),
            ("peak_mebibytes", usage.peak_mib),
        ];
        Result::Ok((
            measured,
            sorted(std::fs::read_to_string(output)?.lines().skip(1)),
        ))
    };
    for (name, query) in QUERIES {
        let of_file = format!("SET threads = 1; {}", query.replace("bids", "'bids.json'"));
        let (theirs, expected) = run(Command::new(duckdb()).args(["-csv", "-c", &of_file]))?;
        let (ours, found) = run(Command::new(&broker.worker).args([
            "sql",
            "-o",
            "csv",
            "-b",
            &broker.address,
            "-e",
            query,
        ]))?;
        if found != expected {
            return Err(format!("`{query}` differs from DuckDB's result").into());
        }
        figures::of_variant("DuckDB", name, &theirs);
        figures::of_worker(name, &ours);
    }
    Ok(())
}
