//! A transaction from its beginning to its end, undisturbed and not.

use thalweg_coordinator::runtime::AppendFailure;
use thalweg_coordinator::transaction::{
    AddPartitions, ClientVersion, Ending, TransactionFilter, TransactionState,
};
use thalweg_model::ErrorCode;

use super::world::{TIMEOUT_MS, World, at, partition};

const FIRST: ClientVersion = ClientVersion::First;
const SECOND: ClientVersion = ClientVersion::Second;

fn begun(version: ClientVersion) -> World {
    let mut world = World::new(version);
    let init = world.init("id", None);
    assert_eq!(world.answer(init), Ok(at(1, 0)));
    let add = world.add(("id", at(1, 0)), &[0, 1], version);
    assert_eq!(world.answer(add), Ok(at(1, 0)));
    world
}

#[test]
fn a_transaction_is_decided_before_its_partitions_know() {
    let mut world = begun(FIRST);
    let end = world.end(("id", at(1, 0)), Ending::Commit, FIRST);
    assert!(world.markers.is_empty() && world.answers.is_empty());
    world.commit();
    assert_eq!(world.answers.remove(&end), Some(Ok(at(1, 0))));
    assert_eq!(
        world.transaction("id").state,
        TransactionState::PrepareCommit
    );
    let markers = world.markers.front().expect("the partitions are told now");
    assert_eq!(markers.partitions, [partition(0), partition(1)].into());
    world.settle();
    assert_eq!(
        world.transaction("id").state,
        TransactionState::CompleteCommit
    );
    world.check_replay();
}

#[test]
fn a_partition_has_joined_only_when_the_log_knows() {
    let mut world = World::new(FIRST);
    let init = world.init("id", None);
    world.answer(init).unwrap();
    let first = world.add(("id", at(1, 0)), &[0], FIRST);
    // Nothing new in it, but what it rests on may be lost still.
    let again = world.add(("id", at(1, 0)), &[0], FIRST);
    assert!(world.answers.is_empty());
    world.refuse(AppendFailure::Storage);
    for token in [first, again] {
        assert_eq!(world.answer(token), Err(ErrorCode::NotCoordinator));
    }
    let joins = |world: &World| {
        let add = AddPartitions {
            id: "id".into(),
            identity: at(1, 0),
            partitions: [partition(0)].into(),
            version: FIRST,
        };
        world.shard.verify(&add, &partition(0))
    };
    assert_eq!(joins(&world), Err(ErrorCode::TransactionAbortable));
    let add = world.add(("id", at(1, 0)), &[0], FIRST);
    world.answer(add).unwrap();
    assert_eq!(joins(&world), Ok(()));
}

/// KAFKA-18575, KAFKA-18654: the next transaction begins while the markers of the last one are on their way.
#[test]
fn a_thousand_transactions_back_to_back_need_no_second_question() {
    for version in [FIRST, SECOND] {
        let mut world = begun(version);
        let mut identity = at(1, 0);
        for _ in 0..1_000 {
            let end = world.end(("id", identity), Ending::Commit, version);
            world.commit();
            identity = world.answers.remove(&end).unwrap().unwrap();
            let next = world.add(("id", identity), &[0], version);
            assert!(world.answers.is_empty(), "it waits for the markers");
            world.pass(5);
            assert!(world.mark());
            assert_eq!(world.answer(next), Ok(identity));
        }
        world.check_replay();
    }
}

#[test]
fn who_waits_too_long_for_an_end_is_asked_to_try_again() {
    let mut world = begun(FIRST);
    world.end(("id", at(1, 0)), Ending::Commit, FIRST);
    world.commit();
    let next = world.add(("id", at(1, 0)), &[0], FIRST);
    world.pass(999);
    assert!(!world.answers.contains_key(&next));
    world.pass(1);
    let told = world.answers.remove(&next);
    assert_eq!(told, Some(Err(ErrorCode::ConcurrentTransactions)));
}

/// KAFKA-19999: the markers were written, but not that they are.
#[test]
fn markers_are_written_again_by_the_next_coordinator() {
    for version in [FIRST, SECOND] {
        let mut world = begun(version);
        for number in [0, 1] {
            let log = world.partitions.entry(partition(number)).or_default();
            assert!(log.append(at(1, 0), 7));
        }
        let end = world.end(("id", at(1, 0)), Ending::Abort, version);
        world.commit();
        let next = world.answers.remove(&end).unwrap().unwrap();
        let markers = world.markers[0].clone();
        world.write(&markers);
        world.restart(0);
        assert_eq!(world.markers.len(), 1);
        world.settle();
        assert_eq!(
            world.transaction("id").state,
            TransactionState::CompleteAbort
        );
        let log = &world.partitions[&partition(0)];
        assert_eq!((&*log.aborted, log.open()), (&[7][..], 0));
        let add = world.add(("id", next), &[0], version);
        assert_eq!(world.answer(add), Ok(next));
    }
}

#[test]
fn a_new_instance_ends_the_transaction_of_the_old_one() {
    for version in [FIRST, SECOND] {
        let mut world = begun(version);
        let log = world.partitions.entry(partition(0)).or_default();
        assert!(log.append(at(1, 0), 7));
        let init = world.init("id", None);
        let new = world.answer(init).unwrap();
        assert!(new > at(1, 0));
        let log = world.partitions.entry(partition(0)).or_default();
        assert_eq!(log.aborted, [7]);
        assert!(!log.append(at(1, 0), 8), "the old instance is fenced");
        let add = world.add(("id", at(1, 0)), &[0], version);
        assert_eq!(world.answer(add), Err(ErrorCode::ProducerFenced));
        let end = world.end(("id", at(1, 0)), Ending::Commit, version);
        assert_eq!(world.answer(end), Err(ErrorCode::ProducerFenced));
        // Nor may it take the transaction of the new one from it by going on.
        let add = world.add(("id", new), &[0], version);
        world.answer(add).unwrap();
        let init = world.init("id", Some(at(1, 0)));
        assert_eq!(world.answer(init), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.transaction("id").state, TransactionState::Ongoing);
    }
}

#[test]
fn a_producer_that_goes_on_after_an_error_keeps_its_place() {
    let mut world = begun(FIRST);
    let init = world.init("id", Some(at(1, 0)));
    let next = world.answer(init).unwrap();
    assert_eq!(next, at(1, 2), "one epoch fences, the next one goes on");
    // The answer is lost, also by a restart: the same question gets the same answer.
    let init = world.init("id", Some(next));
    assert_eq!(world.answer(init), Ok(at(1, 3)));
    world.restart(0);
    let init = world.init("id", Some(next));
    assert_eq!(world.answer(init), Ok(at(1, 3)));
    // Another instance comes between: then it is none.
    let init = world.init("id", None);
    assert_eq!(world.answer(init), Ok(at(1, 4)));
    let init = world.init("id", Some(at(1, 3)));
    assert_eq!(world.answer(init), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    for version in [FIRST, SECOND] {
        let mut world = begun(version);
        world.pass(u64::try_from(TIMEOUT_MS).unwrap() - 1);
        world.settle();
        assert_eq!(world.transaction("id").state, TransactionState::Ongoing);
        // Also if another process has to do it.
        world.restart(0);
        world.pass(1);
        world.settle();
        assert_eq!(
            world.transaction("id").state,
            TransactionState::CompleteAbort
        );
        // With the second version the producer learns that, aborts and goes on, as with Kafka.
        let (commit, abort) = match version {
            SECOND => (Err(ErrorCode::InvalidTxnState), Ok(at(1, 1))),
            FIRST => {
                let fenced = Err(ErrorCode::ProducerFenced);
                (fenced, fenced)
            }
        };
        for (ending, answer) in [(Ending::Commit, commit), (Ending::Abort, abort)] {
            let end = world.end(("id", at(1, 0)), ending, version);
            assert_eq!(world.answer(end), answer);
        }
    }
}

#[test]
fn an_end_that_the_log_refuses_can_be_repeated() {
    let mut world = begun(FIRST);
    let end = world.end(("id", at(1, 0)), Ending::Commit, FIRST);
    world.refuse(AppendFailure::NotEnoughReplicas);
    assert_eq!(world.answer(end), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(world.transaction("id").state, TransactionState::Ongoing);
    let end = world.end(("id", at(1, 0)), Ending::Commit, FIRST);
    world.commit();
    world.mark();
    // The markers are there, and the log does not take that: it is noted a little later.
    world.refuse(AppendFailure::Storage);
    assert_eq!(world.answer(end), Ok(at(1, 0)));
    assert_eq!(
        world.transaction("id").state,
        TransactionState::PrepareCommit
    );
    world.pass(100);
    world.settle();
    assert_eq!(
        world.transaction("id").state,
        TransactionState::CompleteCommit
    );
}

#[test]
fn ids_that_nobody_uses_are_forgotten() {
    let mut world = begun(FIRST);
    let idle = world.init("idle", None);
    world.answer(idle).unwrap();
    world.pass(10_000_001);
    world.settle();
    // The transaction was aborted a moment ago, when the clock was looked at again.
    assert!(world.shard.describe(&"idle".into()).is_none());
    assert!(world.shard.describe(&"id".into()).is_some());
    world.check_replay();
    let init = world.init("idle", Some(at(2, 0)));
    assert_eq!(world.answer(init), Ok(at(3, 0)));
}

#[test]
fn bad_questions_are_refused() {
    let mut world = begun(FIRST);
    let unnamed = world.init("", None);
    assert_eq!(world.answer(unnamed), Err(ErrorCode::InvalidRequest));
    let unknown = world.add(("other", at(1, 0)), &[0], FIRST);
    let mapping = Err(ErrorCode::InvalidProducerIdMapping);
    assert_eq!(world.answer(unknown), mapping);
    let stranger = world.end(("id", at(9, 0)), Ending::Commit, FIRST);
    assert_eq!(world.answer(stranger), mapping);
    world.config.timeout_ms_max = TIMEOUT_MS - 1;
    let config = world.config.clone();
    world.shard.set_config(config);
    let slow = world.init("id", None);
    assert_eq!(
        world.answer(slow),
        Err(ErrorCode::InvalidTransactionTimeout)
    );
}

#[test]
fn transactions_are_listed_by_state_producer_and_age() {
    let mut world = begun(FIRST);
    world.pass(10);
    let other = world.init("other", None);
    world.answer(other).unwrap();
    let list = |filter: &TransactionFilter| {
        let listed = world.shard.list(world.now().wall, filter);
        let ids = listed.map(|(id, _)| id.as_str().to_owned());
        ids.collect::<Vec<_>>()
    };
    assert_eq!(list(&TransactionFilter::default()), ["id", "other"]);
    let states = vec![TransactionState::Ongoing];
    let filter = TransactionFilter {
        states,
        ..TransactionFilter::default()
    };
    assert_eq!(list(&filter), ["id"]);
    let producers = vec![at(2, 0).producer];
    let filter = TransactionFilter {
        producers,
        ..TransactionFilter::default()
    };
    assert_eq!(list(&filter), ["other"]);
    for (least, listed) in [(9, true), (10, false)] {
        let filter = TransactionFilter {
            states: vec![TransactionState::Ongoing],
            open_for_ms: Some(least),
            ..TransactionFilter::default()
        };
        assert_eq!(!list(&filter).is_empty(), listed);
    }
}

/// The log refuses two steps at once: the second was an abort, and the one that replaces it has markers of its own to wait
/// for.
#[test]
fn a_transaction_is_not_over_before_its_markers_are_written() {
    let mut world = begun(FIRST);
    world.add(("id", at(1, 0)), &[2], FIRST);
    let init = world.init("id", None);
    world.refuse(AppendFailure::Storage);
    world.pass(100);
    assert!(world.commit());
    assert_eq!(
        world.transaction("id").state,
        TransactionState::PrepareAbort
    );
    assert!(!world.commit(), "nothing follows before the markers");
    assert!(world.mark());
    assert!(world.answer(init).is_ok());
}
