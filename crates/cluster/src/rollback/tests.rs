//! The waits in the `history` files of release 0.5.0 are still pending after a start.
//! `tests/golden/history-0.5.0/README.md` describes the files.

use prost::Message;
use thalweg_log::GroupId;
use thalweg_model::{BrokerId, Uuid};

use super::history::History;
use super::{HoldCause, StoredHistory};

const ABSENT: BrokerId = BrokerId(1);
const WITNESS: BrokerId = BrokerId(3);
const DAMAGED: GroupId = GroupId(7);
const HEALTHY: GroupId = GroupId(8);

/// The broker writes a checksum and the identity of the file before the history.
const HEADER_BYTES: usize = 44;

/// Starts from an original file on a volume that has stayed mounted, which adds no suspicion.
fn start(name: &str) -> History {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/history-0.5.0");
    let file = std::fs::read(format!("{folder}/{name}")).unwrap();
    let stored = StoredHistory {
        bytes: file[HEADER_BYTES..].to_vec(),
        is_copy: false,
        has_stayed_mounted: true,
    };
    let [directory, incarnation] = [2, 99].map(|byte| Uuid::from_bytes([byte; 16]));
    let history = History::start(Some(&stored), directory, incarnation, 100);
    assert_eq!(history.known_nodes(), [ABSENT, WITNESS].into(), "{name}");
    history
}

#[test]
fn waits_for_an_absent_node_are_still_pending() {
    for (name, cause, awaits, is_strict) in [
        ("stopped", HoldCause::Crashed, false, false),
        ("caching", HoldCause::Crashed, true, false),
        ("crashed", HoldCause::Crashed, true, false),
        ("power-loss", HoldCause::Crashed, false, true),
        ("copied", HoldCause::Copied, true, false),
        ("moved", HoldCause::Copied, true, false),
        ("all-moved", HoldCause::Copied, true, false),
        ("unknown-start", HoldCause::UnknownStart, false, true),
        ("rolled-back", HoldCause::RolledBack, true, true),
    ] {
        let history = start(name);
        assert_eq!(history.cause(), cause, "{name}");
        assert_eq!(history.awaits(ABSENT), awaits, "{name}");
        assert_eq!(history.awaits_strictly(ABSENT), is_strict, "{name}");
        // Only the witness of `moved` has an original disk that shows the end of the copied run.
        let is_in_doubt = is_strict || matches!(name, "copied" | "all-moved");
        assert_eq!(history.is_in_doubt(), is_in_doubt, "{name}");
    }
}

#[test]
fn lost_write_caches_still_await_their_nodes() {
    // A `StoredScope` has private fields, so these compare its encoding: the groups, then the nodes.
    const BOTH: &[u8] = &[10, 2, 7, 8, 18, 2, 1, 3];
    const ONLY_DAMAGED: &[u8] = &[10, 1, 7, 18, 2, 1, 3];
    for (name, expected) in [
        ("caching", BOTH),
        ("lost-cache", BOTH),
        ("damaged", ONLY_DAMAGED),
    ] {
        let mut history = start(name);
        history.check_cache(|_| name == "caching");
        let lost: Vec<_> = history.lost_caches().map(Message::encode_to_vec).collect();
        assert_eq!(lost, [expected], "{name}");
    }
}

#[test]
fn damaged_replicas_still_have_to_catch_up() {
    for (name, is_restored) in [("damaged", false), ("damaged-copy", true)] {
        let history = start(name);
        assert!(history.has_missed_survey(DAMAGED) && !history.has_missed_survey(HEALTHY));
        assert_eq!(history.was_restored_while_damaged(DAMAGED), is_restored);
    }
}

#[test]
fn nodes_are_still_given_up_or_bypassed() {
    let history = start("gave-up");
    assert_eq!(history.given_up, [ABSENT.0]);
    assert_eq!(history.applied_recovery, [5; 16]);
    assert_eq!(history.bypassed, [(ABSENT.0, true)].into());
    assert_eq!(start("bypassed").bypassed, [(ABSENT.0, false)].into());
    assert!(start("was-given-up").was_given_up);
    assert!(start("was-bypassed").keeps_conflicts);
}
