//! Released payloads leave the journal's files, and nothing else does.

use std::path::Path;

use thalweg_log::disk::sim::Fault;
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_log::journal::inspect;

use super::fixture::DIR;
use super::model::JournalModel;

/// Whether a chunk has a piece of a payload, such as `<7><7><7>`.
pub(crate) fn has_payload(disk: &SimDisk) -> bool {
    let dir = Path::new(DIR);
    disk.list(dir).unwrap().iter().any(|name| {
        let file = disk.open(&dir.join(name), OpenMode::Read).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_exact_at(&mut bytes, 0).unwrap();
        let pages = bytes.chunks(4096).filter(|page| **page != [0; 4096]);
        let mut pieces = pages.flat_map(|page| page.windows(12));
        pieces.any(|piece| piece.iter().all(|byte| b"<>0123456789".contains(byte)))
    })
}

/// A journal in its second lap, whose active chunk has old payloads beyond its end.
fn used() -> JournalModel {
    let mut model = JournalModel::new(1);
    model.open(0).unwrap();
    for bytes in [1_200_000, 1_200_000, 200_000, 100] {
        model.plan(&[bytes]);
        model.complete_all().unwrap();
        model.checkpoint(true);
    }
    model
}

#[test]
fn an_idle_journal_is_erased_once() {
    let mut model = used();
    assert!(has_payload(&model.disk));
    model.erase_all().unwrap();
    assert!(!has_payload(&model.disk));

    let blocks = inspect(&model.disk, Path::new(DIR)).unwrap();
    assert!(matches!(&blocks[..], [only] if only.is_whole && only.entries.is_empty()));

    let changes = model.disk.changes();
    model.erase_all().unwrap();
    assert_eq!(model.disk.changes(), changes);
}

#[test]
fn erasure_survives_a_power_cut_at_each_write() {
    for seed in 0..6 {
        for cut in 0.. {
            let mut model = used();
            model.disk.cut_power_after(cut);
            let is_done = model.erase_all().is_ok();
            model.lose_power(0, seed);
            model.open(0).unwrap();
            if is_done {
                assert!(cut > 0 && !has_payload(&model.disk));
                break;
            }
            model.erase_all().unwrap();
            assert!(!has_payload(&model.disk), "seed {seed}, cut {cut}");
        }
    }
}

#[test]
fn a_lost_block_after_an_early_end_of_a_chunk_is_detected() {
    let mut model = used();
    model.erase_all().unwrap();
    model.plan(&[100]);
    model.complete_all().unwrap();

    model.schedule_erasure();
    model.disk.inject(Fault::WriteIsLost, 0);
    for _ in 0..2 {
        model.plan(&[100]);
        model.complete_all().unwrap();
        model.grow().unwrap();
    }
    model.lose_all_unsynced();
    assert!(model.open_damaged());
}
