//! Property tests: recovery returns every acknowledged entry and no stale one.

use std::path::{Path, PathBuf};

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_log::disk::Disk;
use thalweg_log::disk::sim::Fault;

use super::erasure::has_payload;
use super::fixture::DIR;
use super::model::{DiskFailed, JournalModel};

#[derive(Clone, Debug)]
enum Step {
    Plan(Vec<usize>),
    Complete(usize),
    Checkpoint {
        release: bool,
    },
    Grow,
    ScheduleErasure,
    Erase,
    KillProcess {
        completed: u64,
    },
    LosePower {
        torn: u64,
        seed: u64,
        again_after: u64,
    },
}

fn size() -> impl Strategy<Value = usize> {
    prop_oneof![
        8 => 0..3000_usize,
        4 => 10_000..60_000_usize,
        2 => 300_000..1_200_000_usize,
    ]
}

fn sizes() -> impl Strategy<Value = Vec<usize>> {
    vec(size(), 1..6)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => sizes().prop_map(Step::Plan),
        20 => (0..4_usize).prop_map(Step::Complete),
        4 => any::<bool>().prop_map(|release| Step::Checkpoint { release }),
        2 => Just(Step::Grow),
        3 => Just(Step::ScheduleErasure),
        8 => Just(Step::Erase),
        2 => (0..16_u64).prop_map(|completed| Step::KillProcess { completed }),
        4 => (0..16_u64, any::<u64>(), 0..30_u64)
            .prop_map(|(torn, seed, again_after)| Step::LosePower { torn, seed, again_after }),
    ]
}

fn apply_step(model: &mut JournalModel, step: &Step) -> Result<(), DiskFailed> {
    match step {
        Step::Plan(sizes) => model.plan(sizes),
        Step::Complete(pick) => model.complete(*pick)?,
        Step::Checkpoint { release } => model.checkpoint(*release),
        Step::Grow => model.grow()?,
        Step::ScheduleErasure => model.schedule_erasure(),
        Step::Erase => _ = model.erase()?,
        Step::KillProcess { completed } => {
            model.kill_process(*completed);
            model.open(0)?;
        }
        Step::LosePower {
            torn,
            seed,
            again_after,
        } => {
            model.lose_power(*torn, *seed);
            // The power may fail again while the journal opens.
            model.disk.cut_power_after(*again_after);
            if model.open(0).is_err() {
                model.lose_power(0, seed.wrapping_add(1));
                model.open(1)?;
            }
            model.disk.cut_power_after(u64::from(u32::MAX));
        }
    }
    Ok(())
}

fn config_with_cases(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config_with_cases(48))]

    #[test]
    fn recovery_returns_acknowledged_entries_and_no_stale_ones(
        seed in any::<u64>(),
        steps in vec(step(), 1..60),
    ) {
        let mut model = JournalModel::new(seed);
        model.open(0).unwrap();
        for step in &steps {
            apply_step(&mut model, step).unwrap();
        }
        model.lose_power(0, 9);
        model.open(0).unwrap();
        model.erase_all().unwrap();
        prop_assert!(!has_payload(&model.disk));
    }
}

/// A journal that has cycled through its ring. Two final blocks confirm everything, because a
/// misdirected write may destroy one of them along with a block that it confirms.
fn loaded(blocks: &[Vec<usize>], faults: &[(Fault, u64)]) -> JournalModel {
    let mut model = JournalModel::new(1);
    model.open(0).unwrap();
    for (fault, after) in faults {
        model.disk.inject(*fault, *after);
    }
    for (number, sizes) in blocks.iter().enumerate() {
        model.plan(sizes);
        model.complete_all().unwrap();
        if number + 8 == blocks.len() || number % 5 == 4 && number + 8 < blocks.len() {
            model.checkpoint(true);
        }
        model.grow().unwrap();
    }
    for _ in 0..2 {
        model.plan(&[]);
        model.complete_all().unwrap();
    }
    model
}

fn chunk(model: &JournalModel, pick: usize) -> PathBuf {
    let names = model.disk.list(Path::new(DIR)).unwrap();
    Path::new(DIR).join(&names[pick % names.len()])
}

proptest! {
    #![proptest_config(config_with_cases(24))]

    #[test]
    fn corruption_is_never_silently_accepted(
        blocks in vec(sizes(), 1..24),
        pick in 0..6_usize,
        positions in vec(0..(1280_usize << 10), 8),
        bit in 0..8_u8,
    ) {
        let model = loaded(&blocks, &[]);
        let path = chunk(&model, pick);
        for (number, position) in positions.iter().enumerate() {
            let fork = model.fork();
            if number % 2 == 0 {
                fork.disk.flip_bit(&path, *position, bit).unwrap();
            } else {
                fork.disk.corrupt_sector(&path, *position).unwrap();
            }
            fork.open_damaged();
        }
    }

    #[test]
    fn lost_or_misdirected_write_is_never_silently_accepted(
        blocks in vec(sizes(), 1..24),
        after in 0..24_u64,
        lost in any::<bool>(),
    ) {
        let fault = if lost { Fault::WriteIsLost } else { Fault::WriteIsMisdirected };
        loaded(&blocks, &[(fault, after)]).open_damaged();
    }
}
