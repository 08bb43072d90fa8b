//! The second version's epochs: what a repetition gets, and what happens where epochs end.

use thalweg_coordinator::transaction::{ClientVersion, Ending, Identity, TransactionState};
use thalweg_model::{ErrorCode, ProducerEpoch};

use super::world::{TIMEOUT_MS, World, at, partition};

const SECOND: ClientVersion = ClientVersion::Second;
const LAST: i16 = i16::MAX - 1;

fn with_transaction(identity: Identity) -> World {
    let mut world = World::new(SECOND);
    let init = world.init("id", None);
    world.answer(init).unwrap();
    if identity != at(1, 0) {
        // As many transactions as it takes are in the log.
        let mut late = world.transaction("id").clone();
        late.identity = identity;
        world.find("id", late);
    }
    let add = world.add(("id", identity), &[0], SECOND);
    assert_eq!(world.answer(add), Ok(identity));
    let log = world.partitions.entry(partition(0)).or_default();
    assert!(log.append(identity, 1));
    world
}

#[test]
fn an_end_outside_transactions_is_answered_as_kafka_does() {
    let fenced = Err(ErrorCode::ProducerFenced);
    let state = Err(ErrorCode::InvalidTxnState);
    let cases = [
        // (how the last transaction ended, abort of its epoch, abort of the new one, the same for commits)
        (None, fenced, Ok(at(1, 2)), fenced, state),
        (
            Some(Ending::Abort),
            Ok(at(1, 1)),
            Ok(at(1, 2)),
            state,
            state,
        ),
        (
            Some(Ending::Commit),
            state,
            Ok(at(1, 2)),
            Ok(at(1, 1)),
            state,
        ),
    ];
    for (ended, abort_again, abort, commit_again, commit) in cases {
        let asked = [
            (0, Ending::Abort, abort_again),
            (1, Ending::Abort, abort),
            (0, Ending::Commit, commit_again),
            (1, Ending::Commit, commit),
        ];
        for (epoch, ending, answer) in asked {
            let mut world = with_transaction(at(1, 0));
            match ended {
                Some(ended) => {
                    let end = world.end(("id", at(1, 0)), ended, SECOND);
                    assert_eq!(world.answer(end), Ok(at(1, 1)));
                }
                None => {
                    let mut empty = World::new(SECOND);
                    let first = empty.init("id", None);
                    empty.answer(first).unwrap();
                    let second = empty.init("id", None);
                    assert_eq!(empty.answer(second), Ok(at(1, 1)));
                    world = empty;
                }
            }
            let end = world.end(("id", at(1, epoch)), ending, SECOND);
            let told = world.answer(end);
            assert_eq!(
                told, answer,
                "{ending:?} with epoch {epoch} after {ended:?}"
            );
            world.check_replay();
        }
    }
}

/// KAFKA-19367, KAFKA-18660: the last epoch ends with a new producer id, which a repetition gets, too.
#[test]
fn a_producer_at_its_last_epoch_goes_on_under_another_id() {
    for ending in [Ending::Commit, Ending::Abort] {
        let mut world = with_transaction(at(1, LAST));
        let end = world.end(("id", at(1, LAST)), ending, SECOND);
        assert!(world.answers.is_empty(), "it waits for the id");
        assert!(world.give_id());
        world.commit();
        assert_eq!(world.answers.remove(&end), Some(Ok(at(2, 0))));
        let again = world.end(("id", at(1, LAST)), ending, SECOND);
        assert_eq!(world.answers.remove(&again), Some(Ok(at(2, 0))));
        // The next transaction waits for the markers, as always.
        let add = world.add(("id", at(2, 0)), &[0], SECOND);
        assert!(world.answers.is_empty());
        assert_eq!(world.answer(add), Ok(at(2, 0)));
        let log = &world.partitions[&partition(0)];
        assert_eq!(log.open(), 0);
        let late = world.end(("id", at(1, LAST)), ending, SECOND);
        let mapping = Err(ErrorCode::InvalidProducerIdMapping);
        assert_eq!(world.answer(late), mapping);
        world.check_replay();
    }
}

#[test]
fn a_repetition_after_the_last_epoch_finds_the_new_id_in_the_log() {
    let mut world = with_transaction(at(1, LAST));
    let end = world.end(("id", at(1, LAST)), Ending::Commit, SECOND);
    assert_eq!(world.answer(end), Ok(at(2, 0)));
    world.restart(0);
    let again = world.end(("id", at(1, LAST)), Ending::Commit, SECOND);
    assert_eq!(world.answer(again), Ok(at(2, 0)));
    let other = world.end(("id", at(1, LAST)), Ending::Abort, SECOND);
    assert_eq!(world.answer(other), Err(ErrorCode::InvalidTxnState));
}

/// KAFKA-20090: there is one epoch left to fence a producer that has the last one.
#[test]
fn a_producer_at_its_last_epochs_can_be_fenced() {
    for epoch in [LAST - 1, LAST] {
        for by_time in [true, false] {
            let mut world = with_transaction(at(1, epoch));
            if by_time {
                world.pass(u64::try_from(TIMEOUT_MS).unwrap());
                world.settle();
                assert_eq!(
                    world.transaction("id").state,
                    TransactionState::CompleteAbort
                );
                assert_eq!(
                    world.transaction("id").identity.epoch,
                    ProducerEpoch(epoch + 1)
                );
            }
            let log = &world.partitions[&partition(0)];
            assert_eq!(log.aborted.len(), usize::from(by_time));
            if by_time {
                let late = world.end(("id", at(1, epoch)), Ending::Abort, SECOND);
                let answer = match epoch {
                    LAST => Err(ErrorCode::ProducerFenced),
                    _ => Ok(at(1, LAST)),
                };
                assert_eq!(world.answer(late), answer);
            }
            let init = world.init("id", None);
            let identity = world.answer(init).unwrap();
            assert_eq!(identity.producer, at(2, 0).producer);
            let log = &world.partitions[&partition(0)];
            assert_eq!((&*log.aborted, log.open()), (&[1][..], 0));
            world.check_replay();
        }
    }
}
