//! Tests of log truncation.

use bytes::Bytes;
use thalweg_log::disk::Disk;
use thalweg_model::{LeaderEpoch, Term, Timestamp};

use super::fixture::{self, Fixture, batch, idempotent, index, offset, small_segments, stamp};

/// Twenty entries of three records in terms 1 to 4, and a producer for each term.
fn four_terms<D: Disk>(log: &mut Fixture<D>) {
    for at in 0_i64..20 {
        let term = at / 5 + 1;
        let sequence = i32::try_from(at % 5 * 3).unwrap();
        let batch = idempotent(3, stamp(term, 0, sequence), false);
        log.append_in(u64::try_from(term).unwrap(), vec![batch]);
    }
}

/// The observable state of a log, as text.
fn observable_state<D: Disk>(log: &mut Fixture<D>) -> String {
    let last = log.log.last_entry();
    let first = log.log.first_index();
    let entries = log
        .log
        .entries(first, last.index.next(), u64::MAX)
        .unwrap()
        .perform()
        .unwrap();
    let ends: Vec<_> = (0..6)
        .map(|epoch| log.log.end_of_epoch(LeaderEpoch::from_wire(epoch).unwrap()))
        .collect();
    let latest = log.log.max_timestamp(log.log.log_end()).unwrap();
    let early = log
        .log
        .offset_for_timestamp(Timestamp(0), log.log.log_end())
        .unwrap();
    let producers: Vec<_> = log.log.producers().active().collect();
    format!("{last:?} {entries:?} {ends:?} {producers:?} {latest:?} {early:?}")
}

on_both_disks! {
    fn truncated_log_equals_one_that_never_had_the_entries(disk, home) {
        for kept in 1..=20_u64 {
            let mut truncated = Fixture::new(disk, &home.join(format!("cut-{kept}")), small_segments());
            four_terms(&mut truncated);
            if kept % 2 == 0 {
                truncated.checkpoint();
            }
            truncated.log.truncate_to(index(kept)).unwrap();
            let mut reference = Fixture::new(disk, &home.join(format!("never-{kept}")), small_segments());
            for entry in truncated.log.entries(index(1), index(kept + 1), u64::MAX).unwrap().perform().unwrap() {
                let at = i64::try_from(entry.index.0).unwrap() - 1;
                let sequence = i32::try_from(at % 5 * 3).unwrap();
                let batch = idempotent(3, stamp(at / 5 + 1, 0, sequence), false);
                reference.append_in(entry.term.0, vec![batch]);
            }
            assert_eq!(observable_state(&mut truncated), observable_state(&mut reference), "{kept} kept");
            for log in [&mut truncated, &mut reference] {
                log.append_in(9, vec![batch(&[7_000], 30)]);
            }
            assert_eq!(observable_state(&mut truncated), observable_state(&mut reference), "{kept} kept and one appended");
            truncated.restart();
            assert_eq!(observable_state(&mut truncated), observable_state(&mut reference), "{kept} kept and restarted");
        }
    }

    fn late_removal_spares_a_snapshot_whose_name_is_in_use_again(disk, home) {
        let name = "00000000000000000006.snapshot".to_owned();
        let mut log = Fixture::new(disk, home, small_segments());
        log.append_in(1, vec![idempotent(3, stamp(1, 0, 0), false)]);
        log.append_in(1, vec![idempotent(3, stamp(1, 0, 3), false)]);
        log.log.force_roll(fixture::at(10_000)).unwrap();
        log.log.truncate_to(index(1)).unwrap();
        assert!(log.names().contains(&name), "it waits for a checkpoint");

        let checkpoint = log.log.checkpoint().unwrap();
        let late = log.log.checkpointed(&fixture::sync(disk, &checkpoint));
        log.append_in(2, vec![idempotent(3, stamp(2, 0, 0), false)]);
        log.log.force_roll(fixture::at(10_000)).unwrap();
        for path in late {
            disk.remove_file(&path).ok();
        }
        assert!(log.names().contains(&name), "the new segment needs it");
    }

    fn log_can_be_truncated_to_empty(disk, home) {
        let mut log = Fixture::new(disk, home, small_segments());
        four_terms(&mut log);
        log.log.truncate_to(index(0)).unwrap();
        assert_eq!(log.log.log_end(), offset(0));
        assert!(log.log.producers().is_empty());
        log.append(vec![batch(&[1], 5)]);
        assert_eq!(log.bases(0), [0]);
    }

    fn entries_without_offsets_are_truncated_too(disk, home) {
        let mut log = Fixture::new(disk, home, small_segments());
        log.log.append_internal(index(1), Term(1), Bytes::from_static(b"one"));
        log.log.append_internal(index(2), Term(1), Bytes::from_static(b"two"));
        log.log.truncate_to(index(1)).unwrap();
        log.log.append_internal(index(2), Term(2), Bytes::new());
        let entries = log.log.entries(index(1), index(3), 9).unwrap().perform().unwrap();
        assert_eq!((entries[0].payload.as_ref(), entries[1].payload.len()), (&b"one"[..], 0));
        log.append_in(2, vec![batch(&[1, 2, 3], 5)]);
        log.append_in(2, vec![batch(&[1, 2, 3], 5)]);
        log.log.append_internal(index(5), Term(2), Bytes::new());
        log.log.truncate_to(index(3)).unwrap();
        assert_eq!((log.log.log_end(), log.log.last_entry().index), (offset(3), index(3)));
        assert_eq!(log.log.term_at(index(2)).unwrap(), Some(Term(2)));
    }
}
