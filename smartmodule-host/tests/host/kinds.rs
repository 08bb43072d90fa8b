//! Every kind of module, built with the published crate.

use std::borrow::Cow;

use thalweg_smartmodule_host::{Cause, Kind, OnRefusal};

use super::{items, looking_back, module, run, session, step, texts};

#[test]
fn filter_leaves_passing_records_unchanged() {
    let mut session = session(vec![step("eu", module("filter"), &[])]);
    let input = items(&["EU 1", "US 2", "EU 3"]);
    let expected = [input[0].clone(), input[2].clone()];
    let output = session.run(input, OnRefusal::Stop).unwrap();
    assert_eq!(output.items, expected);
    assert!(output.items.iter().all(|item| item.is_unchanged()));
}

#[test]
fn a_map_sees_offset_and_time_and_changes_key_and_value() {
    let mut session = session(vec![step("upper", module("map"), &[])]);
    let mut input = items(&["a", "b"]);
    input[1].key = Some(Cow::Borrowed(b"k"));
    // The guest's encoder is wrong for a delta this large.
    input[1].timestamp.0 = 3_000_000_000;
    let output = session.run(input, OnRefusal::Stop).unwrap();
    assert_eq!(texts(&output), ["A", "B"]);
    assert_eq!(output.items[0].key.as_deref(), Some(&b"100@0:"[..]));
    assert_eq!(
        output.items[1].key.as_deref(),
        Some(&b"101@3000000000:k"[..])
    );
    assert_eq!(output.items[1].timestamp.0, 3_000_000_000);
    assert_eq!(output.items[1].offset, 101);
}

#[test]
fn filter_map_array_map_and_aggregate_produce_expected_output() {
    let filter_map = step("double", module("filter-map"), &[]);
    assert_eq!(run(filter_map, &["1", "x", "21"]).unwrap(), ["2", "42"]);
    let array_map = step("words", module("array-map"), &[]);
    assert_eq!(run(array_map, &["a b", "", "c"]).unwrap(), ["a", "b", "c"]);
    let aggregate = step("sum", module("aggregate"), &[]);
    assert_eq!(run(aggregate, &["1", "2", "3"]).unwrap(), ["1", "3", "6"]);
}

#[test]
fn chain_passes_output_to_the_next_step() {
    let steps = vec![
        step("words", module("array-map"), &[]),
        step("double", module("filter-map"), &[]),
        step("sum", module("aggregate"), &[]),
    ];
    let mut session = session(steps);
    let output = session
        .run(items(&["1 x 2", "3"]), OnRefusal::Stop)
        .unwrap();
    assert_eq!(texts(&output), ["2", "6", "12"]);
    // The sum goes on with the next batch.
    let output = session.run(items(&["4"]), OnRefusal::Stop).unwrap();
    assert_eq!(texts(&output), ["20"]);
}

#[test]
fn init_gets_the_parameters_and_may_refuse_them() {
    let init_step = |parameters| step("word", module("init"), parameters);
    let passed = run(init_step(&[("word", "fish")]), &["a fish", "a bird"]);
    assert_eq!(passed.unwrap(), ["a fish"]);
    let fault = run(init_step(&[]), &["a"]).unwrap_err();
    let text = "the parameter word is missing".to_owned();
    assert_eq!(fault.cause, Cause::Init(text));
    assert_eq!(fault.index, None);
    assert!(
        fault
            .to_string()
            .starts_with("SmartModule word refused its parameters")
    );
}

#[test]
fn stateful_module_looks_back_at_existing_records() {
    let highest = looking_back(step("highest", module("look-back"), &[]), 10);
    let mut session = session(vec![highest]);
    assert_eq!(session.required_look_back().unwrap().last, 10);
    session.look_back(&items(&["5", "7"])).unwrap();
    assert_eq!(session.required_look_back(), None);
    let output = session
        .run(items(&["6", "8", "7", "9"]), OnRefusal::Stop)
        .unwrap();
    assert_eq!(texts(&output), ["8", "9"]);
}

#[test]
fn aggregate_resumes_from_the_last_value_in_the_log() {
    let mut session = session(vec![step("sum", module("aggregate"), &[])]);
    assert_eq!(session.required_look_back().unwrap().last, 1);
    session.look_back(&items(&["40"])).unwrap();
    let output = session.run(items(&["2"]), OnRefusal::Stop).unwrap();
    assert_eq!(texts(&output), ["42"]);
}

#[test]
fn refusal_carries_the_module_error_message() {
    let values = ["EU 1", "refuse", "EU 2", "refuse", "EU 3"];
    let mut filter = session(vec![step("eu", module("filter"), &[])]);
    let output = filter.run(items(&values), OnRefusal::Stop).unwrap();
    assert_eq!(output.items, []);
    assert_eq!(output.refused.len(), 1);
    assert_eq!(
        (output.refused[0].index, output.refused[0].offset),
        (1, 101)
    );
    assert_eq!(
        output.refused[0].to_string(),
        "SmartModule eu: no such country"
    );
    let output = filter.run(items(&values), OnRefusal::LeaveOut).unwrap();
    assert_eq!(texts(&output), ["EU 1", "EU 2", "EU 3"]);
    let refused: Vec<_> = output.refused.iter().map(|refused| refused.index).collect();
    assert_eq!(refused, [1, 3]);
}

#[test]
fn faulting_record_is_isolated() {
    let mut values = vec!["EU"; 500];
    for (value, cause) in [
        ("panic", Cause::Panic),
        ("spin", Cause::TooLong),
        ("grow", Cause::Memory),
    ] {
        values[321] = value;
        let mut filter = session(vec![step("eu", module("filter"), &[])]);
        let fault = filter.run(items(&values), OnRefusal::Stop).unwrap_err();
        assert_eq!(
            (fault.index, fault.cause.clone()),
            (Some(321), cause.clone())
        );
        // With `LeaveOut`, the same session passes the other records.
        let output = filter.run(items(&values), OnRefusal::LeaveOut).unwrap();
        assert_eq!(output.items.len(), 499);
        assert!(output.refused[0].is_fault);
        assert_eq!(output.refused[0].text, cause.to_string());
    }

    let always = vec!["panic"; 100];
    let mut filter = session(vec![step("eu", module("filter"), &[])]);
    let fault = filter.run(items(&always), OnRefusal::LeaveOut).unwrap_err();
    assert_eq!(fault.index, Some(4));
}

#[test]
fn tombstones_pass_every_module() {
    let mut input = items(&["EU 1", "US", "EU 2"]);
    input[1].value = None;
    let mut filter = session(vec![step("eu", module("filter"), &[])]);
    let output = filter.run(input, OnRefusal::Stop).unwrap();
    assert_eq!(texts(&output), ["EU 1", "-", "EU 2"]);
}

#[test]
fn instances_are_renewed_before_they_run_out_of_memory() {
    // The guest never frees what it returns: 60 MB pass through an instance of 32 MiB.
    let large = "EU".repeat(4_000);
    let values = vec![large.as_str(); 500];
    let mut filter = session(vec![step("eu", module("filter"), &[])]);
    for _ in 0..15 {
        let output = filter.run(items(&values), OnRefusal::Stop).unwrap();
        assert_eq!(output.items.len(), 500);
    }
}

#[test]
fn module_kind_and_exports_are_detected() {
    for kind in Kind::ALL {
        assert_eq!(module(kind.name()).kind(), kind);
    }
    assert!(module("init").facts().has_init);
    assert!(module("look-back").facts().has_look_back);
}
