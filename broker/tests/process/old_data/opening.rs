//! Directories of earlier builds and of this one, after a clean stop and after a kill.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId};

use super::{KEEP_ALL, dump, fill, stored, tar, unpack};
use crate::harness::{Broker, batch};

/// How the broker that wrote a directory was stopped.
#[derive(Clone, Copy, Debug)]
enum Shutdown {
    Clean,
    Killed,
}

impl Shutdown {
    const ALL: [Self; 2] = [Self::Clean, Self::Killed];

    fn name(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Killed => "killed",
        }
    }

    fn apply(self, mut broker: Broker) {
        match self {
            Self::Clean => assert!(broker.terminate().success()),
            Self::Killed => {
                broker.kill();
            }
        }
    }
}

/// Asserts that the directory's dump is as expected, and that its producers can continue.
fn assert_opens_intact(dir: &Path, expected: &str) {
    let broker = Broker::start_with(dir, KEEP_ALL);
    let mut client = broker.connect();
    let found = dump::of(&mut client);
    assert!(found == expected, "{}", dump::difference(expected, &found));

    // The producer state survives: duplicates are detected, and the next sequence is accepted.
    let mut send = |sequence, text: &str| {
        let stamp = ProducerStamp {
            id: ProducerId(fill::PRODUCER),
            epoch: ProducerEpoch(0),
            base_sequence: sequence,
        };
        let records = batch(&[text.as_bytes().to_vec()], Some(stamp));
        client.produce("counted", 0, records).unwrap()
    };
    let last = fill::COUNTED - 1;
    assert_eq!(send(last, "repeated"), (0, i64::from(last)));
    assert_eq!(send(last - 4, "repeated"), (0, i64::from(last - 4)));
    assert_eq!(send(last + 2, "too early").0, 45);
    assert_eq!(send(last + 1, "next"), (0, i64::from(last + 1)));
    assert!(client.init_producer_id().unwrap() > fill::PRODUCER);
    drop(broker.kill());

    // The directory also opens after this build has written to it.
    let broker = Broker::start_with(dir, KEEP_ALL);
    let mut client = broker.connect();
    let counted = client.read_all("counted", 0).unwrap();
    assert_eq!(
        counted.last().unwrap(),
        &(i64::from(last + 1), b"next".to_vec())
    );
}

#[test]
fn directories_of_earlier_builds_open_intact() {
    for name in [
        "0.1.0-clean",
        "0.1.0-killed",
        "0.4.0-clean",
        "0.4.0-killed",
        "0.5.0-clean",
        "0.5.0-format-5",
        "0.6.0-clean",
        "0.6.0-killed",
        "0.6.0-format-5",
    ] {
        let dir = TempDir::new().unwrap();
        unpack(name, dir.path());
        let expected = fs::read_to_string(stored(name, "txt")).unwrap();
        assert_opens_intact(dir.path(), &expected);
    }
}

#[test]
fn directory_of_this_build_opens_intact() {
    for shutdown in Shutdown::ALL {
        let dir = TempDir::new().unwrap();
        let mut broker = Broker::start_with(dir.path(), KEEP_ALL);
        fill::first_half(&mut broker.connect());
        // Half of it is in the manifest, the other half in the journal.
        assert!(broker.terminate().success());
        let broker = Broker::start_with(dir.path(), KEEP_ALL);
        let mut client = broker.connect();
        fill::second_half(&mut client);
        let expected = dump::of(&mut client);
        shutdown.apply(broker);
        if let Some(name) = std::env::var_os("THALWEG_KEEP_DATA") {
            let name = format!("{}-{}", name.to_string_lossy(), shutdown.name());
            tar(&["-czf"], &stored(&name, "tar.gz"), dir.path());
            fs::write(stored(&name, "txt"), &expected).unwrap();
        }
        assert_opens_intact(dir.path(), &expected);
    }
}
