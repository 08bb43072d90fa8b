//! Tests of step state, especially after refused records.

use std::borrow::Cow;

use thalweg_smartmodule_host::OnRefusal;

use super::native::native;
use super::{items, module, session, step, texts};

#[test]
fn a_corrected_record_is_no_duplicate_of_the_refused_one() {
    let keyed = |values| {
        let mut records = items(values);
        records
            .iter_mut()
            .for_each(|record| record.key = Some(Cow::Borrowed(b"k")));
        records
    };
    let chain = || {
        session(vec![
            native("dedup", &[("count", "9")]),
            native("mask-json", &[("field", "card")]),
        ])
    };

    for policy in [OnRefusal::Stop, OnRefusal::LeaveOut] {
        let mut session = chain();
        assert_eq!(
            session.run(keyed(&["bad"]), policy).unwrap().refused.len(),
            1
        );
        assert_eq!(
            texts(&session.run(keyed(&["[1]", "[2]"]), policy).unwrap()),
            ["[1]"]
        );
    }

    let output = chain()
        .run(keyed(&["bad", "worse", "[1]", "[2]"]), OnRefusal::LeaveOut)
        .unwrap();
    assert_eq!(texts(&output), ["[1]"]);
    assert_eq!(output.refused.len(), 2);
}

#[test]
fn refused_record_is_hidden_regardless_of_step_order() {
    let (mask, sum) = (
        native("mask-json", &[("field", "card")]),
        step("sum", module("aggregate"), &[]),
    );
    // The mask's field is one of the module's result, so its name says nothing about the input.
    for (steps, expected) in [
        (vec![mask.clone(), sum.clone()], r#"{"card":"***"}"#),
        (vec![sum, mask], ""),
    ] {
        let (_, refused) = session(steps)
            .run_keeping_refused(items(&[r#"{"card":"4111"}"#]), OnRefusal::LeaveOut)
            .unwrap();
        assert_eq!(refused[0].value.as_deref().unwrap(), expected.as_bytes());
    }
}

#[test]
fn a_timestamp_in_the_future_keeps_no_other_key_in_the_window() {
    let mut records = items(&["future", "a", "b", "a"]);
    records[0].timestamp.0 = i64::MAX;
    let output = session(vec![native("dedup", &[("age", "1s")])])
        .run(records, OnRefusal::Stop)
        .unwrap();
    assert_eq!(texts(&output), ["future", "a", "b", "a"]);
}

#[test]
fn truncated_state_is_refused() {
    for step in [
        native("dedup", &[("count", "9")]),
        step("sum", module("aggregate"), &[]),
    ] {
        let mut original = session(vec![step.clone()]);
        original.run(items(&["42"]), OnRefusal::Stop).unwrap();
        let snapshot = original.snapshot();
        for length in 1..=snapshot.len() {
            let restored = session(vec![step.clone()]).restore(&snapshot[..length]);
            assert_eq!(restored.is_ok(), length == snapshot.len());
        }
    }
}
