//! Older records that are kept elsewhere, too.

use thalweg_log::partition::{ReadError, Tier, TierList};
use thalweg_log::{LogConfig, TieringConfig};
use thalweg_model::{LeaderEpoch, Offset};

use super::fixture::{EVERY_ENTRY, Fixture, at, offset, small_segments};

/// Nothing stays here that is elsewhere.
fn tiered() -> LogConfig {
    LogConfig {
        tiering: Some(TieringConfig {
            local_retention_ms: None,
            local_retention_bytes: Some(0),
        }),
        ..small_segments()
    }
}

fn tier(number: u32, end: Offset) -> Tier {
    Tier {
        list: TierList {
            epoch: LeaderEpoch::ZERO,
            number,
        },
        checksum: 7,
        end,
        bytes: 1_000,
    }
}

on_both_disks! {
    fn only_what_is_elsewhere_goes_and_the_log_begins_where_it_did(disk, home) {
        let mut log = Fixture::new(disk, home, tiered());
        log.fill(20);
        log.log.retention(at(0), (offset(60), EVERY_ENTRY)).unwrap();
        assert_eq!(log.log.local_start(), offset(0), "nothing is elsewhere");
        let copy = log.log.next_to_tier(offset(60)).unwrap().unwrap();
        let seam = log.log.segments().next().unwrap().next_offset;
        assert_eq!((copy.read.first, copy.read.next), (offset(0), seam));
        let early = log.log.next_to_tier(offset(seam.value() - 1)).unwrap();
        assert!(early.is_none(), "a transaction is open");

        log.log.set_tier(Some(tier(2, seam)), offset(0)).unwrap();
        log.log.set_tier(Some(tier(1, offset(0))), offset(0)).unwrap();
        assert_eq!(log.log.tier(), Some(&tier(2, seam)), "older news changes nothing");
        log.log.retention(at(0), (offset(60), EVERY_ENTRY)).unwrap();
        let state = log.checkpoint();
        log.reopen(&state);
        assert_eq!((log.log.log_start(), log.log.local_start()), (offset(0), seam));
        assert_eq!(log.log.tier(), Some(&tier(2, seam)));
        let elsewhere = log.log.read(offset(0), 1, offset(60), true);
        assert!(matches!(elsewhere, Err(ReadError::Elsewhere { .. })));
        let next = log.log.next_to_tier(offset(60)).unwrap().unwrap();
        assert_eq!(next.read.first, seam);

        log.log.set_tier(None, offset(0)).unwrap();
        assert_eq!(log.log.log_start(), seam, "what is only elsewhere is no part of it");
    }

    fn the_newest_segment_is_closed_when_it_is_to_go(disk, home) {
        let mut log = Fixture::new(disk, home, tiered());
        log.fill(20);
        while let Some(copy) = log.log.next_to_tier(offset(60)).unwrap() {
            log.log.set_tier(Some(tier(1, copy.read.next)), offset(0)).unwrap();
        }
        assert!(log.log.tier().unwrap().end < offset(60));
        log.log.seal_to_tier(at(0), offset(59)).unwrap();
        assert!(log.log.next_to_tier(offset(60)).unwrap().is_none(), "not all is committed");
        log.log.seal_to_tier(at(0), offset(60)).unwrap();
        let last = log.log.next_to_tier(offset(60)).unwrap().unwrap();
        assert_eq!(last.read.next, offset(60));
        log.log.set_tier(Some(tier(2, offset(60))), offset(0)).unwrap();
        log.log.retention(at(0), (offset(60), EVERY_ENTRY)).unwrap();
        log.fill(1);
        assert_eq!(log.log.log_start(), offset(0));
        assert_eq!(log.bases(60), [60]);
    }

    fn nothing_more_is_copied_when_nobody_wants_that(disk, home) {
        let mut log = Fixture::new(disk, home, small_segments());
        log.fill(20);
        assert!(log.log.next_to_tier(offset(60)).unwrap().is_none());
    }
}
