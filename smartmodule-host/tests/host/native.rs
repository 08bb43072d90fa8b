//! Tests of the built-in transform steps.

use std::borrow::Cow;

use thalweg_model::Timestamp;
use thalweg_smartmodule_host::native::Native;
use thalweg_smartmodule_host::{OnRefusal, Step};

use super::{build_parameters, items, run, session, texts};

pub(crate) fn native(name: &str, parameters: &[(&str, &str)]) -> Step {
    Step::Native(
        Native::new(name, &build_parameters(parameters))
            .unwrap()
            .unwrap(),
    )
}

fn parameter_error(name: &str, parameters: &[(&str, &str)]) -> String {
    Native::new(name, &build_parameters(parameters))
        .unwrap_err()
        .to_string()
}

const ORDERS: [&str; 5] = [
    r#"{"country": "DE", "total": 12.5, "lines": [{"sku": "a"}, {"sku": "b"}]}"#,
    r#"{"total": 99, "country": "FR", "customer": {"name": "J\u00fcrgen"}}"#,
    r#"{"country": null}"#,
    "no json",
    r#"["country"]"#,
];

#[test]
fn records_are_found_by_a_field() {
    let passing = |parameters: &[(&str, &str)]| {
        let mut session = session(vec![native("filter-json", parameters)]);
        let output = session.run(items(&ORDERS), OnRefusal::LeaveOut).unwrap();
        assert_eq!(
            Vec::from_iter(output.refused.iter().map(|it| it.index)),
            [3]
        );
        let passed = texts(&output);
        let indexes = passed
            .iter()
            .map(|text| ORDERS.iter().position(|order| order == text));
        indexes.map(Option::unwrap).collect::<Vec<_>>()
    };

    assert_eq!(passing(&[("field", "country"), ("equals", "DE")]), [0]);
    assert_eq!(
        passing(&[("field", "country"), ("one-of", "FR, DE")]),
        [0, 1]
    );
    assert_eq!(
        passing(&[("field", "country"), ("equals", "DE"), ("not", "true")]),
        [1, 2, 4]
    );
    assert_eq!(passing(&[("field", "total"), ("above", "12.5")]), [1]);
    assert_eq!(passing(&[("field", "total"), ("below", "13")]), [0]);
    assert_eq!(
        passing(&[("field", "customer.name"), ("equals", "Jürgen")]),
        [1]
    );
    assert_eq!(passing(&[("field", "lines.sku"), ("equals", "b")]), [0]);
    assert_eq!(passing(&[("field", "total"), ("exists", "true")]), [0, 1]);
    assert_eq!(passing(&[("field", "total"), ("exists", "false")]), [2, 4]);
    assert_eq!(passing(&[("field", "country"), ("prefix", "F")]), [1]);
}

#[test]
fn a_masked_field_leaves_everything_else_as_it_was() {
    let value = r#"{ "card": "4111 1111", "n": 1.0, "others": [{"card":"5"}, {"card" : 6}], "card": "dup" }"#;
    let masked = |parameters: &[(&str, &str)]| {
        run(native("mask-json", parameters), &[value])
            .unwrap()
            .remove(0)
    };

    assert_eq!(
        masked(&[("field", "card")]),
        r#"{ "card": "***", "n": 1.0, "others": [{"card":"5"}, {"card" : 6}], "card": "***" }"#
    );
    assert_eq!(
        masked(&[("field", "others.card"), ("with", "\"")]),
        r#"{ "card": "4111 1111", "n": 1.0, "others": [{"card":"\""}, {"card" : "\""}], "card": "dup" }"#
    );
    let kept = masked(&[("field", "card"), ("with", "#"), ("keep-last", "4")]);
    assert!(
        kept.contains("\"#1111\"") && kept.contains("\"card\": \"#\""),
        "{kept}"
    );
    assert_eq!(masked(&[("field", "none")]), value);
    let mut session = session(vec![native("mask-json", &[("field", "card")])]);
    let output = session
        .run(items(&["4111 1111"]), OnRefusal::LeaveOut)
        .unwrap();
    assert_eq!(
        output.items,
        [],
        "a record that cannot be masked is dropped"
    );
    assert!(output.refused[0].text.contains("not JSON"));
}

#[test]
fn dedup_drops_duplicates_within_its_window() {
    let values = ["a", "b", "a", "c", "a"];
    assert_eq!(
        run(native("dedup", &[("count", "9")]), &values).unwrap(),
        ["a", "b", "c"]
    );
    assert_eq!(
        run(native("dedup", &[("count", "2")]), &values).unwrap(),
        ["a", "b", "c", "a"]
    );
    // A second lies between two records.
    assert_eq!(
        run(native("dedup", &[("age", "1s")]), &values).unwrap(),
        ["a", "b", "a", "c", "a"]
    );
    assert_eq!(
        run(native("dedup", &[("age", "3s")]), &values).unwrap(),
        ["a", "b", "c", "a"]
    );

    let mut input = items(&["1", "2", "3", "4"]);
    for item in &mut input {
        item.key = Some(Cow::Borrowed(b"same"));
    }
    input[1].value = None;
    let mut session = session(vec![native("dedup", &[("count", "9")])]);
    let output = session.run(input, OnRefusal::Stop).unwrap();
    assert_eq!(
        texts(&output),
        ["1", "-", "3"],
        "a key that was deleted is new again"
    );

    session.look_back(&items(&["x"])).unwrap();
    let output = session.run(items(&["x", "y"]), OnRefusal::Stop).unwrap();
    assert_eq!(texts(&output), ["y"]);
}

#[test]
fn filter_key_matches_raw_keys() {
    let mut input = items(&["1", "2", "3"]);
    input[0].key = Some(Cow::Borrowed(b"eu-1"));
    input[1].key = Some(Cow::Borrowed(b"us-1"));
    input[2].timestamp = Timestamp::NONE;
    let mut session = session(vec![native("filter-key", &[("prefix", "eu-")])]);
    let output = session.run(input, OnRefusal::Stop).unwrap();
    assert_eq!(texts(&output), ["1"]);
}

#[test]
fn invalid_parameters_are_reported() {
    assert_eq!(
        parameter_error("filter-json", &[]),
        "filter-json: the parameter field is missing"
    );
    let text = parameter_error("filter-json", &[("field", "a")]);
    assert!(text.contains("a test is missing: one of equals"), "{text}");
    let text = parameter_error("filter-key", &[("equals", "a"), ("prefix", "b")]);
    assert!(text.contains("only one test"), "{text}");
    let text = parameter_error("filter-key", &[("equals", "a"), ("nott", "true")]);
    assert!(
        text.contains("unknown parameter nott; the parameters are equals"),
        "{text}"
    );
    assert!(parameter_error("dedup", &[("age", "soon")]).contains("soon is not a duration"));
    assert!(parameter_error("dedup", &[("count", "0")]).contains("between 1 and"));
    assert!(
        Native::new("unknown", &build_parameters(&[]))
            .unwrap()
            .is_none()
    );
}

#[test]
fn paths_are_understood_in_the_usual_notations() {
    let value = r#"{"card":1,"items":[{"card":2},{"card":3}],"a.b":4,"/x":5,"$id":6}"#;
    for (fields, hidden) in [
        (
            &[
                "card",
                "$.card",
                ".card",
                "/card",
                "$['card']",
                "[\"card\"]",
            ][..],
            &['1'][..],
        ),
        (
            &[
                "items[0].card",
                "$.items[0].card",
                "/items/0/card",
                "items.0.card",
            ],
            &['2'],
        ),
        (
            &["items.card", "items[*].card", ".items[].card", "*.card"],
            &['2', '3'],
        ),
        (&["['a.b']", "/a.b"], &['4']),
        (&["/x", "/~1x"], &['5']),
        (&["$id"], &['6']),
    ] {
        for field in fields {
            let masked = run(native("mask-json", &[("field", field)]), &[value]).unwrap();
            assert_eq!(masked, [value.replace(hidden, "\"***\"")], "{field}");
            let filter = native(
                "filter-json",
                &[("field", field), ("equals", &hidden[0].to_string())],
            );
            assert_eq!(run(filter, &[value]).unwrap(), [value], "{field}");
        }
    }
}

#[test]
fn paths_that_would_match_nothing_are_refused_with_the_cause() {
    for (field, cause) in [
        ("$..card", "recursive descent"),
        ("card.", "a name is empty"),
        ("$", "a name is empty"),
        ("items[-1]", "an index from 0"),
        ("items[?(@.a)]", "an index from 0"),
        ("items[0", "not closed"),
        ("items[0]card", "a dot is missing"),
        ("card*", "a whole name"),
        ("card, cvv", "one field"),
        ("['a','b']", "one name"),
    ] {
        let error = parameter_error("mask-json", &[("field", field)]);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn every_short_path_is_refused_or_keeps_the_value_json() {
    let alphabet = ['$', '.', '/', '[', ']', '\'', '*', '0', 'é'];
    for number in 0..9_usize.pow(5) {
        let digits = std::iter::successors(Some(number), |rest| (rest / 9).checked_sub(1));
        let field: String = digits.map(|rest| alphabet[rest % 9]).collect();
        if let Ok(Some(mask)) = Native::new("mask-json", &build_parameters(&[("field", &field)])) {
            let masked = run(
                Step::Native(mask),
                &[r#"{"é":[{"0":1}],"0":{"*":2},"":{"é":3}}"#],
            )
            .unwrap();
            assert!(
                serde_json::from_str::<serde_json::Value>(&masked[0]).is_ok(),
                "{field}"
            );
        }
    }
}

#[test]
fn numbers_are_equal_by_value_and_text_stays_text() {
    for (test, wanted, found, passes) in [
        ("equals", "10", "10.0", true),
        ("equals", "10.00", "1e1", true),
        ("equals", "0.05", "5E-2", true),
        ("equals", "0", "-0.0", true),
        ("equals", "10", "100", false),
        ("equals", "10", "-10", false),
        ("equals", "10", "\"10.0\"", false),
        ("equals", "9007199254740993", "9007199254740992", false),
        ("equals", "b", r#"["a", "b"]"#, true),
        ("one-of", "['DE', 'FR']", "\"FR\"", true),
        ("one-of", "1, 2", "2.0", true),
    ] {
        let filter = native("filter-json", &[("field", "n"), (test, wanted)]);
        let passed = run(filter, &[&format!("{{\"n\": {found}}}")]).unwrap();
        assert_eq!(passed.len(), usize::from(passes), "{wanted} and {found}");
    }
}

/// The result of a step for one value, or why the step rejects it.
fn outcome(step: Step, value: &str) -> Result<String, String> {
    let mut output = session(vec![step])
        .run(items(&[value]), OnRefusal::Stop)
        .unwrap();
    output
        .refused
        .pop()
        .map_or_else(|| Ok(texts(&output).concat()), |it| Err(it.text))
}

#[test]
fn a_value_whose_fields_cannot_be_seen_is_rejected_by_every_step() {
    for (value, cause) in [
        (r#"{"after": {"card": "4111"}, "n": NaN}"#, "not JSON"),
        ("\u{feff}{\"after\": {\"card\": \"4111\"}}", "not JSON"),
        (r#"{"n": 1, no JSON}"#, "not JSON"),
        (r#""{\"after\": {\"card\": \"4111\"}}""#, "fromjson"),
    ] {
        for step in [
            native(
                "filter-json",
                &[("field", "after.card"), ("equals", "4111")],
            ),
            native("mask-json", &[("field", "after.card")]),
            native("keep-json", &[("fields", "n")]),
        ] {
            assert!(outcome(step, value).unwrap_err().contains(cause), "{value}");
        }
    }
    let mask = native("mask-json", &[("field", "after.card")]);
    assert!(
        outcome(mask.clone(), "4111")
            .unwrap_err()
            .contains("no fields")
    );
    let error = outcome(mask, r#"{"after": "{\"card\": \"4111\"}"}"#).unwrap_err();
    assert!(error.contains("inside a string"), "{error}");
}

#[test]
fn steps_find_their_fields_in_the_payload_of_connect() {
    let value = r#"{"schema":{"type":"struct"},"payload":{"id":1,"card":"4111"}}"#;
    for (step, expected) in [
        (
            native("mask-json", &[("field", "card")]),
            value.replace("4111", "***"),
        ),
        (
            native("mask-json", &[("field", "payload.card")]),
            value.replace("4111", "***"),
        ),
        (
            native("keep-json", &[("fields", "id")]),
            value.replace(r#","card":"4111""#, ""),
        ),
        (
            native("filter-json", &[("field", "id"), ("equals", "1")]),
            value.to_owned(),
        ),
    ] {
        assert_eq!(outcome(step, value), Ok(expected));
    }
    let error = outcome(native("jq", &[("filter", "del(.card)")]), value).unwrap_err();
    assert!(error.contains(".payload"), "{error}");
}

#[test]
fn a_mask_keeps_null_and_shows_the_end_only_of_a_text_or_a_number() {
    for (value, expected) in [
        ("null", "null"),
        ("41115", "\"***15\""),
        ("[4111]", "\"***\""),
        ("false", "\"***\""),
    ] {
        let mask = native("mask-json", &[("field", "c"), ("keep-last", "2")]);
        assert_eq!(
            outcome(mask, &format!("{{\"c\":{value}}}")),
            Ok(format!("{{\"c\":{expected}}}"))
        );
    }
}

#[test]
fn only_listed_fields_are_kept() {
    let value = r#"{"id": 1.0, "card": "x", "to": {"city": "A", "street": "x"}, "by": "x", "lines": [{"sku": 1, "note": "x"}, "x"]}"#;
    let keep = native(
        "keep-json",
        &[("fields", "id, to.city, by.name, lines.sku, absent")],
    );
    assert_eq!(
        outcome(keep, value).unwrap(),
        r#"{"id":1.0,"to":{"city":"A"},"lines":[{"sku":1}]}"#
    );
}

#[test]
fn a_dead_letter_lacks_what_a_later_step_would_hide() {
    let jq = |filter| native("jq", &[("filter", filter)]);
    let (value, broken) = (
        r#"{"card":"4111","a":"{\"b\":1}"}"#,
        r#"{"card":"4111","a":NaN}"#,
    );
    let masked = value.replace("4111", "***");
    let nested = |items: &str| format!(r#"{{"items":{items},"a":"{{\"b\":1}}"}}"#);
    for (later, input, expected) in [
        (jq("select(.n > 1)"), value, value),
        (jq("select(.n > 1)"), broken, broken),
        (jq("del(.card)"), value, &masked),
        (jq("del(.card)"), broken, ""),
        (jq("{id}"), value, ""),
        (jq("del(.items[].card)"), &nested(value), &nested(&masked)),
        (jq("del(.items[0].card)"), &nested(value), &nested(&masked)),
        (jq("del(.items.all[].card)"), &nested(value), ""),
        (native("mask-json", &[("field", "card")]), value, &masked),
        (native("mask-json", &[("field", "card")]), broken, ""),
        (native("keep-json", &[("fields", "id")]), value, "{}"),
    ] {
        let rejecting = native("filter-json", &[("field", "a.b"), ("exists", "true")]);
        let result = session(vec![rejecting, later])
            .run_keeping_refused(items(&[input]), OnRefusal::LeaveOut);
        let (output, letters) = result.unwrap();
        assert_eq!(
            letters[0].value.as_deref(),
            Some(expected.as_bytes()),
            "{input}"
        );
        assert_eq!(output.refused[0].is_withheld, expected.is_empty());
    }
}

#[test]
fn a_record_is_concealed_for_a_whole_chain_without_running_it() {
    let mask = || native("mask-json", &[("field", "card")]);
    for (steps, expected) in [
        (
            vec![native("filter-key", &[("exists", "true")]), mask()],
            r#"{"card":"***"}"#,
        ),
        (vec![native("xml-json", &[]), mask()], ""),
    ] {
        let (mut session, mut item) = (session(steps), items(&[r#"{"card":"4111"}"#]).remove(0));
        assert!(session.chain().hides_fields());
        session.conceal(&mut item).unwrap();
        assert_eq!(item.value.as_deref(), Some(expected.as_bytes()));
    }
    for (filter, hides) in [
        ("{id}", false),
        ("if .id then del(.card) end", true),
        ("select(.id)", false),
    ] {
        let session = session(vec![native("jq", &[("filter", filter)])]);
        assert_eq!(session.chain().hides_fields(), hides, "{filter}");
    }
}

#[test]
fn what_a_module_rejects_lacks_what_a_later_step_would_hide() {
    let module = |name| super::step(name, super::module(name), &[]);
    let value = r#"{"card":"4111"}"#;
    for later in [
        native("mask-json", &[("field", "card")]),
        native("jq", &[("filter", "{id}")]),
        module("map"),
    ] {
        // The aggregate rejects all that is not a number.
        let steps = vec![module("aggregate"), later];
        for policy in [OnRefusal::Stop, OnRefusal::LeaveOut] {
            let mut session = session(steps.clone());
            assert!(session.chain().hides_fields());
            let (output, letters) = session
                .run_keeping_refused(items(&[value]), policy)
                .unwrap();
            let told = [
                output.refused[0].discreetly(),
                session.take_tally().last_error.unwrap(),
            ];
            assert!(
                told.iter().all(|it| it.contains("it rejected the record")),
                "{told:?}"
            );
            if policy == OnRefusal::LeaveOut {
                assert_eq!(letters[0].value.as_deref(), Some(&b""[..]));
            }
        }
    }

    // A connector runs each step in a session of its own.
    let mut alone = session(vec![module("aggregate")]);
    alone.set_discreet();
    let output = alone.run(items(&[value]), OnRefusal::Stop).unwrap();
    assert!(output.refused[0].text.starts_with("it rejected the record"));
}
