//! Directories of earlier builds and of this one, after a clean stop and after a kill.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId};

use super::{KEEP_ALL, account, fill, stored, tar, unpack};
use crate::harness::{Broker, batch};

/// How a directory came to its end.
#[derive(Clone, Copy, Debug)]
enum End {
    Clean,
    Killed,
}

impl End {
    const ALL: [Self; 2] = [Self::Clean, Self::Killed];

    fn name(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Killed => "killed",
        }
    }

    fn of(self, mut broker: Broker) {
        match self {
            Self::Clean => assert!(broker.terminate().success()),
            Self::Killed => {
                broker.kill();
            }
        }
    }
}

/// What the broker says of its directory, after checking that its producers can go on.
fn opens_whole(dir: &Path, expected: &str) {
    let broker = Broker::start_with(dir, KEEP_ALL);
    let mut client = broker.connect();
    let found = account::of(&mut client);
    assert!(
        found == expected,
        "{}",
        account::difference(expected, &found)
    );
    // Its idempotent producers are known: repetitions are found, and what comes next is taken.
    let mut sends = |sequence, text: &str| {
        let stamp = ProducerStamp {
            id: ProducerId(fill::PRODUCER),
            epoch: ProducerEpoch(0),
            base_sequence: sequence,
        };
        let records = batch(&[text.as_bytes().to_vec()], Some(stamp));
        client.produce("counted", 0, records).unwrap()
    };
    let last = fill::COUNTED - 1;
    assert_eq!(sends(last, "repeated"), (0, i64::from(last)));
    assert_eq!(sends(last - 4, "repeated"), (0, i64::from(last - 4)));
    assert_eq!(sends(last + 2, "too early").0, 45);
    assert_eq!(sends(last + 1, "next"), (0, i64::from(last + 1)));
    assert!(client.new_producer().unwrap() > fill::PRODUCER);
    drop(broker.kill());
    // What this build made of it is a directory that opens as well.
    let broker = Broker::start_with(dir, KEEP_ALL);
    let mut client = broker.connect();
    let counted = client.read_all("counted", 0).unwrap();
    assert_eq!(
        counted.last().unwrap(),
        &(i64::from(last + 1), b"next".to_vec())
    );
}

#[test]
fn directories_of_earlier_builds_open_whole() {
    for end in End::ALL {
        let name = format!("0.1.0-{}", end.name());
        let dir = TempDir::new().unwrap();
        unpack(&name, dir.path());
        let expected = fs::read_to_string(stored(&name, "txt")).unwrap();
        opens_whole(dir.path(), &expected);
    }
}

#[test]
fn a_directory_of_this_build_opens_whole() {
    for end in End::ALL {
        let dir = TempDir::new().unwrap();
        let mut broker = Broker::start_with(dir.path(), KEEP_ALL);
        fill::begin(&mut broker.connect());
        // Half of it is in the manifest, the other half in the journal.
        assert!(broker.terminate().success());
        let broker = Broker::start_with(dir.path(), KEEP_ALL);
        let mut client = broker.connect();
        fill::go_on(&mut client);
        let expected = account::of(&mut client);
        end.of(broker);
        if let Some(name) = std::env::var_os("THALWEG_KEEP_DATA") {
            let name = format!("{}-{}", name.to_string_lossy(), end.name());
            tar(&["-czf"], &stored(&name, "tar.gz"), dir.path());
            fs::write(stored(&name, "txt"), &expected).unwrap();
        }
        opens_whole(dir.path(), &expected);
    }
}
