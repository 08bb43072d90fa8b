//! Built-in steps on records with a schema, and the counts of what they drop.

use std::sync::Arc;

use thalweg_model::batch::Headers;
use thalweg_smartmodule_host::schemas::{
    Codec, Lookup, NoSchema, Part, Relatives, SchemaId, SchemaRef, SchemaSource,
};
use thalweg_smartmodule_host::{Item, OnRefusal, Session, Step};

use super::native::native;
use super::{items, session, texts};

const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "n", "type": "long"}, {"name": "card", "type": "string"}]}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; message Other {} message Order { int64 n = 1; string card = 2; }"#;
const JSON: &str = r#"{"properties": {"n": {"type": "integer"}, "card": {"type": "string"}}}"#;

/// The format, the schema, the message indexes, and an order with the card 4111.
const ORDERS: [(&str, &str, &str, &str); 3] = [
    ("AVRO", AVRO, "", "\x0e\x084111"),
    ("PROTOBUF", PROTOBUF, "\x02\x02", "\x08\x07\x12\x044111"),
    ("JSON", JSON, "", r#"{ "n": 7, "card": "4111" }"#),
];

/// Has one schema, under the id 1 and under every GUID.
#[derive(Debug)]
struct Source(Arc<Codec>);

impl SchemaSource for Source {
    fn find(&self, schema: SchemaRef) -> Lookup {
        match schema.id() {
            SchemaId::Id(1) | SchemaId::Guid(_) => Ok(Arc::<Codec>::clone(&self.0)),
            SchemaId::Id(2) => Err(NoSchema::Unavailable("no leader".to_owned())),
            SchemaId::Id(_) => Err(NoSchema::Unknown("not registered".to_owned())),
        }
    }
}

fn with_schema(format: &str, schema: &str, steps: Vec<Step>) -> Session {
    let codec = Codec::compile(1, format, schema, &[]).unwrap();
    let mut session = session(steps);
    session.set_schemas(Some(Arc::new(Source(Arc::new(codec)))));
    session
}

fn filter(field: &str, equals: &str, not: &str) -> Step {
    native(
        "filter-json",
        &[("field", field), ("equals", equals), ("not", not)],
    )
}

fn mask(field: &str) -> Step {
    native(
        "mask-json",
        &[("field", field), ("with", "**"), ("keep-last", "2")],
    )
}

/// The records that were read, passed, filtered and failed.
fn counts(session: &mut Session) -> [usize; 4] {
    let tally = session.take_tally();
    [tally.read, tally.passed, tally.filtered, tally.failed]
}

#[test]
fn filters_and_masks_keep_the_format_and_the_place_of_the_id() {
    for (format, schema, indexes, payload) in ORDERS {
        for (header, value) in [
            (None, format!("\0\0\0\0\x01{indexes}{payload}")),
            (Some(format!("\0\0\0\0\x01{indexes}")), payload.to_owned()),
            (
                Some(format!("\x010123456789abcdef{indexes}")),
                payload.to_owned(),
            ),
        ] {
            let (mut input, mut buffer) = (items(&[&value]), Vec::new());
            let headers = header
                .iter()
                .map(|it| (Part::Value.header(), Some(it.as_bytes())));
            input[0].headers = Some(Headers::encode(headers, &mut buffer));
            for (step, expected) in [
                (filter("card", "4111", "false"), vec![value.clone()]),
                (filter("card", "4111", "true"), vec![]),
                (filter("n", "8", "true"), vec![value.clone()]),
                (
                    native("mask-json", &[("field", "other"), ("optional", "true")]),
                    vec![value.clone()],
                ),
                (mask("card"), vec![value.replace("4111", "**11")]),
            ] {
                let mut session = with_schema(format, schema, vec![step]);
                let output = session.run(input.clone(), OnRefusal::Stop).unwrap();
                assert_eq!(
                    (texts(&output), output.refused),
                    (expected, vec![]),
                    "{value:?}"
                );
            }
        }
    }
}

#[test]
fn an_unreadable_value_fails_and_passes_no_filter() {
    for (format, schema, indexes, payload) in ORDERS {
        let whole = format!("\0\0\0\0\x01{indexes}{payload}");
        // The cut is after the field that is tested.
        for value in [&whole[..whole.len() - 1], "\0\0\0\0\x09x", "text", ""] {
            for not in ["false", "true"] {
                let mut session = with_schema(format, schema, vec![filter("n", "7", not)]);
                let output = session.run(items(&[value]), OnRefusal::Stop).unwrap();
                assert_eq!(
                    (output.items.len(), output.refused.len()),
                    (0, 1),
                    "{value:?}"
                );
                assert_eq!(counts(&mut session), [1, 0, 0, 1], "{value:?}");
            }
        }
    }
}

#[test]
fn a_program_without_a_registry_rejects_a_value_with_a_schema_id() {
    let output =
        session(vec![filter("n", "7", "true")]).run(items(&["\0\0\0\0\x01\x0e"]), OnRefusal::Stop);
    assert!(
        output.unwrap().refused[0]
            .text
            .contains("no schema registry")
    );
}

#[test]
fn an_unavailable_schema_changes_neither_state_nor_counts() {
    let steps = vec![
        native("dedup", &[("count", "9")]),
        filter("n", "7", "false"),
    ];
    let mut session = with_schema("AVRO", AVRO, steps);
    let good = "\0\0\0\0\x01\x0e\0";
    let fault = session.run(items(&[good, "\0\0\0\0\x02"]), OnRefusal::LeaveOut);
    assert!(fault.unwrap_err().awaits_schema());
    assert_eq!(counts(&mut session), [0; 4]);

    // The refusal makes the session run these records twice.
    let values = [good, good, "text", "\0\0\0\0\x01"];
    let output = session.run(items(&values), OnRefusal::LeaveOut).unwrap();
    assert_eq!(texts(&output), [good]);
    assert_eq!(counts(&mut session), [4, 1, 1, 2]);
}

#[test]
fn a_mask_that_does_not_fit_rejects_the_record_and_still_masks_its_dead_letter() {
    for (format, schema, indexes, payload) in ORDERS {
        let value = format!("\0\0\0\0\x01{indexes}{payload}");
        let mut session = with_schema(format, schema, vec![mask("n"), mask("card")]);
        let (output, letters) = session
            .run_keeping_refused(items(&[&value]), OnRefusal::LeaveOut)
            .unwrap();
        assert!(output.refused[0].text.contains("does not fit schema 1"));
        let letter = String::from_utf8_lossy(letters[0].value.as_deref().unwrap());
        assert_eq!(letter.replace(' ', ""), r#"{"n":"**","card":"**11"}"#);
    }
}

#[test]
fn paths_reach_through_the_unions_arrays_and_maps_of_avro() {
    let schema = format!(
        r#"{{"type": "record", "name": "All", "fields": [
        {{"name": "choice", "type": ["null", "int", {AVRO}]}},
        {{"name": "scalar", "type": ["int", "string"]}},
        {{"name": "optional", "type": ["null", "Order"]}},
        {{"name": "list", "type": {{"type": "array", "items": "Order"}}}},
        {{"name": "by", "type": {{"type": "map", "values": "Order"}}}}]}}"#
    );
    let json = r#"{"choice": {"n": 1, "card": "aa11"}, "scalar": "bb11", "optional": {"n": 2, "card": "cc11"},
        "list": [{"n": 3, "card": "dd11"}], "by": {"k": {"n": 4, "card": "ee11"}}}"#;
    let value = Codec::compile(1, "AVRO", &schema, &[])
        .unwrap()
        .encode(json.as_bytes());
    let value = String::from_utf8(value.unwrap()).unwrap();
    for (field, card) in [
        ("choice.card", "aa11"),
        ("choice.Order.card", "aa11"),
        ("scalar", "bb11"),
        ("scalar.string", "bb11"),
        ("/optional/card", "cc11"),
        ("list.card", "dd11"),
        ("list[0].card", "dd11"),
        ("by.k.card", "ee11"),
        ("by.*.card", "ee11"),
    ] {
        let mut session = with_schema(
            "AVRO",
            &schema,
            vec![filter(field, card, "false"), mask(field)],
        );
        let output = session.run(items(&[&value]), OnRefusal::Stop).unwrap();
        assert_eq!(texts(&output), [value.replace(card, "**11")], "{field}");
    }
}

#[test]
fn filter_key_decodes_keys_and_leaves_other_binary_keys_alone() {
    for (key, test, expected) in [
        ("\0\0\0\0\x01\x04eu", "equals", [1, 1, 0, 0]),
        ("\0\0\0\0\x01\x04us", "equals", [1, 0, 1, 0]),
        ("\0\0\0\0\x01\x06eu", "contains", [1, 0, 0, 1]),
        ("\0\0\0\x02eu", "contains", [1, 1, 0, 0]),
    ] {
        let mut session = with_schema(
            "AVRO",
            r#""string""#,
            vec![native("filter-key", &[(test, "eu")])],
        );
        let item = Item {
            key: Some(key.as_bytes().into()),
            ..items(&["v"]).remove(0)
        };
        session.run(vec![item], OnRefusal::LeaveOut).unwrap();
        assert_eq!(counts(&mut session), expected, "{key:?}");
    }
}

#[test]
fn a_mask_does_not_make_a_uuid_invalid() {
    const ID: &str = "123e4567-e89b-12d3-a456-426614174000";
    const NIL: &str = "00000000-0000-0000-0000-000000000000";
    let schema = AVRO.replace(r#""long""#, r#"{"type": "string", "logicalType": "uuid"}"#);
    let codec = Codec::compile(1, "AVRO", &schema, &[]).unwrap();
    let order = |id: &str, card: &str| {
        let json = format!(r#"{{"n": "{id}", "card": "{card}"}}"#);
        String::from_utf8(codec.encode(json.as_bytes()).unwrap()).unwrap()
    };
    let with_nil = native("mask-json", &[("field", "n"), ("with", NIL)]);
    for (id, step, expected) in [
        (ID, mask("n"), vec![]),
        (ID, with_nil, vec![order(NIL, "4111")]),
        (ID, mask("card"), vec![order(ID, "**11")]),
        ("other", mask("card"), vec![order("other", "**11")]),
    ] {
        let value = order(id, "4111");
        let mut session = with_schema("AVRO", &schema, vec![step]);
        let output = session.run(items(&[&value]), OnRefusal::Stop).unwrap();
        assert_eq!(texts(&output), expected);
        let has_remedy = output.refused.iter().any(|it| it.text.contains(NIL));
        assert_eq!(has_remedy, expected.is_empty());
    }
}

#[test]
fn a_filter_reads_beside_an_any_of_an_unknown_type() {
    let schema = r#"syntax = "proto3";
        import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
        message Event {
            string kind = 1; google.protobuf.Any body = 2; Event cause = 3; google.protobuf.Struct tags = 4;
        }"#;
    let body = "\x12\x05\n\x03x/T";
    let tags = "\x22\n\n\x08\n\x01k\x12\x03\x1a\x01c";
    let value = format!("\0\0\0\0\x01\0\n\x01a{body}\x1a\n\n\x01b{body}{tags}");
    for (field, equals, expected) in [
        ("kind", "a", [1, 1, 0, 0]),
        ("kind", "b", [1, 0, 1, 0]),
        ("cause.kind", "b", [1, 1, 0, 0]),
        ("tags.k", "c", [1, 1, 0, 0]),
        ("body.kind", "a", [1, 0, 0, 1]),
    ] {
        let mut session = with_schema("PROTOBUF", schema, vec![filter(field, equals, "false")]);
        session.run(items(&[&value]), OnRefusal::Stop).unwrap();
        assert_eq!(counts(&mut session), expected, "{field}");
    }
}

/// Why a step cannot be set on a topic with this schema.
fn objection(format: &str, schema: &str, name: &str, parameters: &[(&str, &str)]) -> String {
    let Step::Native(step) = native(name, parameters) else {
        unreachable!("it is built in");
    };
    let codec = Codec::compile(1, format, schema, &[]).unwrap();
    step.check_schema(&codec).err().unwrap_or_default()
}

#[test]
fn a_step_is_refused_unless_the_schema_has_its_field() {
    let avro = r#"{"type": "record", "name": "Envelope", "fields": [{"name": "after", "type": ["null",
        {"type": "record", "name": "Value", "fields": [{"name": "id", "type": "long"}, {"name": "email", "type": "string"},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}]}]}"#;
    let protobuf = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message Envelope { Value after = 1; message Value { int64 id = 1; string email = 2; google.protobuf.Timestamp at = 3; } }"#;
    let json = r##"{"properties": {"after": {"oneOf": [{"type": "null"}, {"$ref": "#/definitions/value"}]}},
        "definitions": {"value": {"type": "object", "properties": {"id": {"type": "integer"}, "email": {"type": "string"},
        "at": {"type": "string", "format": "date-time"}}}}}"##;
    for (format, schema) in [("AVRO", avro), ("PROTOBUF", protobuf), ("JSON", json)] {
        for (name, parameters, expected) in [
            ("mask-json", &[("field", "after.email")][..], ""),
            ("mask-json", &[("field", "*.email")], ""),
            ("mask-json", &[("field", "email"), ("optional", "true")], ""),
            (
                "mask-json",
                &[("field", "after.emial")],
                "the nearest is after.email",
            ),
            (
                "mask-json",
                &[("field", "email")],
                "the nearest is after.email",
            ),
            (
                "keep-json",
                &[("fields", "after.id, after.mail")],
                "the nearest is after.email",
            ),
            (
                "jq",
                &[("filter", "del(.email)")],
                "the nearest is after.email",
            ),
            (
                "jq",
                &[("filter", ".after.emial = 0")],
                "the nearest is after.email",
            ),
            (
                "jq",
                &[("filter", "select(.after.id > 0) | del(.phone?)")],
                "",
            ),
            (
                "jq",
                &[("filter", "del(.email?)")],
                "the nearest is after.email",
            ),
            (
                "jq",
                &[(
                    "filter",
                    r#".after.id = "\(.after.id)" | del(.after.emial)"#,
                )],
                "after.email",
            ),
            (
                "jq",
                &[(
                    "filter",
                    r#"if .after.id > 0 then del(.after.emial) else . end"#,
                )],
                "after.email",
            ),
            (
                "jq",
                &[("filter", r#".after |= del(.emial)"#)],
                "after.email",
            ),
            ("jq", &[("filter", r#".after |= del(.email)"#)], ""),
            (
                "jq",
                &[("filter", r#"delpaths([["after", "emial"]])"#)],
                "after.email",
            ),
            (
                "jolt",
                &[(
                    "spec",
                    r#"[{"operation": "remove", "spec": {"email": ""}}]"#,
                )],
                "after.email",
            ),
            ("filter-json", &[("field", "after.id"), ("above", "0")], ""),
            (
                "filter-json",
                &[("field", "id"), ("above", "0")],
                "the nearest is after.id",
            ),
            (
                "filter-json",
                &[("field", "after.at"), ("above", "0")],
                "ISO 8601",
            ),
            (
                "filter-json",
                &[("field", "after.at"), ("equals", "1700000000000")],
                "ISO 8601",
            ),
            (
                "filter-json",
                &[("field", "after.at"), ("prefix", "2026")],
                "",
            ),
            (
                "filter-json",
                &[("field", "after.id"), ("equals", "seven")],
                "holds a number",
            ),
            (
                "filter-json",
                &[("field", "after"), ("above", "0")],
                "holds other fields",
            ),
            ("filter-json", &[("field", "after"), ("equals", "null")], ""),
        ] {
            let found = objection(format, schema, name, parameters);
            let is_expected = found.contains(expected) && found.is_empty() == expected.is_empty();
            assert!(is_expected, "{format}, {name} {parameters:?}: {found}");
        }
    }
    for open in [
        "{}",
        r#"{"type": "object"}"#,
        r#"{"additionalProperties": {"type": "string"}}"#,
    ] {
        assert_eq!(
            objection("JSON", open, "mask-json", &[("field", "email")]),
            ""
        );
    }
}

#[test]
fn a_jq_filter_is_accepted_only_with_the_right_path_of_what_it_hides() {
    let schema = r#"{"properties": {"id": {"type": "integer"}, "raw": {"type": "string"},
        "user": {"properties": {"email": {"type": "string"}, "age": {"type": "integer"}}},
        "items": {"type": "array", "items": {"properties": {"email": {"type": "string"}}}}}}"#;
    let objection = |filter: &str| objection("JSON", schema, "jq", &[("filter", filter)]);
    // The wrong names are a typo, a field of another place, and one that is like no other.
    let wrong = ["emial", "id", "postbox"];
    for (filter, wrong) in [
        (".user |= del(.NAME)", &wrong[..]),
        ("if .id > 0 then del(.user.NAME) else . end", &wrong),
        (r#"if .user.NAME == "" then del(.raw) end"#, &wrong),
        ("if .id then .user = null end | del(.user.NAME)", &wrong),
        (".items |= map(select(.email) | del(.NAME))", &wrong),
        (".items = [.items[] | del(.NAME)]", &wrong),
        ("del(.items[]?.NAME)", &wrong),
        ("try del(.user.NAME) catch .", &wrong),
        (r#"(.user, .items[]).NAME |= "*""#, &wrong),
        (". as {user: $u} | .user = ($u | del(.NAME))", &wrong),
        ("{id, user} | del(.user.NAME)", &wrong),
        (r#"def hide(f): f |= "*"; hide(.user.NAME)"#, &wrong),
        (r#"delpaths([["user", "NAME"], ["raw"]])"#, &wrong),
        ("delpaths([path(.user.NAME)])", &wrong),
        (
            r#"reduce ("age", "NAME") as $k (.; del(.user[$k]))"#,
            &wrong,
        ),
        (r#".user |= with_entries(select(.key != "NAME"))"#, &wrong),
        (
            r#".user |= with_entries(select([.key] | inside(["NAME"]) | not))"#,
            &wrong,
        ),
        (
            r#".user |= (to_entries | map(select(.key != "NAME")) | from_entries)"#,
            &wrong,
        ),
        (r#".user |= if has("NAME") then .NAME = "" end"#, &wrong),
        (
            r#"delpaths([paths | select(.[-1] == "NAME")])"#,
            &["emial", "postbox"],
        ),
        (
            r#".user |= with_entries(select(.key | in({"NAME": 1}) | not))"#,
            &wrong,
        ),
        // A field that is like no other may be absent here.
        ("del(.. | .NAME?)", &wrong[..1]),
        ("del(.user.NAME?)", &wrong[..2]),
        (".items |= (flatten | map(del(.NAME?)))", &wrong[..1]),
        (
            r#".user |= with_entries(select(.key | test("^NAME$") | not))"#,
            &wrong[..2],
        ),
        (
            r#".user |= with_entries(select(.key | contains("NAME") | not))"#,
            &wrong[..2],
        ),
        (
            r#".user |= with_entries(select((.key | ascii_downcase) != "NAME"))"#,
            &wrong[..2],
        ),
        (
            r#"delpaths([paths | select(join(".") == "user.NAME")])"#,
            &wrong[..1],
        ),
        // An assignment may add a field.
        (r#".user += {NAME: ""}"#, &wrong[..2]),
        (r#". * {user: {NAME: ""}}"#, &wrong[..2]),
        (r#"setpath(["user", "NAME"]; "redacted")"#, &wrong[..2]),
        (
            r#"walk(if type == "object" then del(.NAME) end)"#,
            &["emial", "postbox"],
        ),
    ] {
        assert_eq!(objection(&filter.replace("NAME", "email")), "", "{filter}");
        for name in wrong {
            let found = objection(&filter.replace("NAME", name));
            assert!(
                found.contains("is not in the schema"),
                "{filter}, {name}: {found}"
            );
        }
    }

    let computed = ".items |= (group_by(.email) | map(first | del(.email)))";
    assert!(objection(computed).contains("computed value"));
    assert_eq!(
        objection(&computed.replace("del(.email)", "del(.email?)")),
        ""
    );
    for harmless in [
        "with_entries(select(.value != null))",
        r#"with_entries(select(.key | test("^_|password|\\braws?") | not))"#,
        r#".user |= with_entries(select(.key | test("EMAIL"; "i") | not))"#,
        "del(.user.email, .user.emails?)",
        "reduce paths(strings) as $p (.; setpath($p; getpath($p) | ascii_downcase))",
        r#"with_entries(select(.value != "ids" and (.key | contains("item") | not)))"#,
        r#"with_entries(.key |= sub("ag"; "rav"))"#,
        r#"setpath(["user", "email"]; "emails")"#,
        r#"delpaths([paths(. == "items?")])"#,
        "del(.. | nulls) | del(.user.postbox?)",
        r#".user.email |= (split("@") | .[0] = "*" | join("@"))"#,
        ".raw |= fromjson | del(.raw.card) | .raw |= tojson",
        ".raw |= (fromjson | del(.card) | tojson)",
        ".scratch = .user | .id = .scratch.age | del(.scratch)",
        r#". + {source: "web"} | del(.raw)"#,
        r#"{id, total: (.items | length)} | select(.total > 0) | .source = "web""#,
        ".items |= sort_by(.email) | .id = (reduce .items[] as $it (0; . + 1))",
        r#".raw = "\(.user.email) is \(.user.age)" # .emial"#,
    ] {
        assert_eq!(objection(harmless), "", "{harmless}");
    }
}

#[test]
fn a_program_is_checked_in_the_form_in_which_it_gets_arrays_and_unions() {
    let schema = r#"{"type": "record", "name": "All", "fields": [{"name": "card_number", "type": "string"},
        {"name": "pay", "type": [{"type": "record", "name": "Card", "fields": [{"name": "num", "type": "string"}]},
            {"type": "record", "name": "Bank", "fields": [{"name": "iban", "type": "string"}]}]},
        {"name": "items", "type": {"type": "array", "items": "Card"}}]}"#;
    for (program, is_accepted) in [
        ("del(.pay.num)", true),
        ("del(.pay.Card.num, .pay.Bank.iban)", true),
        (r#"delpaths([["pay", "Card", "num"]])"#, true),
        ("del(.. | .num?)", true),
        ("del(.items[].num)", true),
        (r#"with_entries(select(.key | test("card") | not))"#, true),
        (r#"with_entries(select(.key | test("crad") | not))"#, false),
        (r#"with_entries(select(.key | test("Card") | not))"#, false),
        (r#"select(.pay | has("Card")) | del(.pay.num)"#, false),
        ("del(.pay.num, .pay.Bank.iban)", false),
        ("del(.pay[]?.num?)", false),
        ("del(.items.num?)", false),
        ("del(.card_number.last?)", false),
        (r#"{"pay": {"Card": {"num": ""}}}"#, true),
        (r#"{"pay": {"*": {"num|iban": ""}}}"#, true),
        (r#"{"items": {"0": {"num": ""}}, "card_*": ""}"#, true),
        (r#"{"pay": {"num": ""}}"#, false),
        (r#"{"items": {"num": ""}}"#, false),
        (r#"{"crad_*": ""}"#, false),
    ] {
        let spec = format!(r#"[{{"operation": "remove", "spec": {program}}}]"#);
        let found = if program.starts_with('{') {
            objection("AVRO", schema, "jolt", &[("spec", &spec)])
        } else {
            objection("AVRO", schema, "jq", &[("filter", program)])
        };
        assert_eq!(found.is_empty(), is_accepted, "{program}: {found}");
        assert!(is_accepted || found.contains("mask-json"), "{found}");
    }
}

#[test]
fn jolt_removes_only_the_fields_that_the_schema_can_confirm() {
    let shift = r#"{"operation": "shift", "spec": {"*": "&"}}"#;
    let remove = |name| format!(r#"{{"operation": "remove", "spec": {{"{name}": ""}}}}"#);
    let schema = r#"{"properties": {"id": {"type": "integer"}, "email": {"type": "string"}}}"#;
    let found = |spec: String| objection("JSON", schema, "jolt", &[("spec", &spec)]);
    let late = found(format!("[{shift}, {}]", remove("emial")));
    assert!(late.contains("put the remove first"), "{late}");
    let misspelled = found(format!("[{}, {shift}]", remove("emial")));
    assert!(misspelled.contains("email"), "{misspelled}");
    assert_eq!(found(format!("[{}, {shift}]", remove("email"))), "");
}

#[test]
fn a_question_mark_excuses_a_removed_field_but_no_renamed_one() {
    let compile = |text: &str| Codec::compile(1, "JSON", text, &[]).unwrap();
    let without = r#"{"properties": {"n": {"type": "integer"}}}"#;
    for filter in [
        "del(.card?)",
        "del(.. | .card?)",
        r#"with_entries(select(.key | test("card") | not))"#,
    ] {
        let Step::Native(step) = native("jq", &[("filter", filter)]) else {
            unreachable!("it is built in");
        };
        for (schema, passes) in [(without, true), (&*JSON.replace("card", "pan"), false)] {
            let codec = compile(schema).with_relatives(Relatives {
                earlier: vec![Arc::clone(compile(JSON).outline())],
                later: Vec::new(),
            });
            assert_eq!(
                step.check_schema(&codec).is_ok(),
                passes,
                "{filter}, {schema}"
            );
        }
    }
}

/// Runs a step over a Protobuf record of the first of these messages, which are versions of one.
fn on_protobuf(versions: &[&str], step: Step, body: &[u8]) -> Result<Vec<u8>, String> {
    let compile = |fields: &&str| {
        let text = format!(
            r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M {{ {fields} }}"#
        );
        Codec::compile(1, "PROTOBUF", &text, &[]).unwrap()
    };
    let codec = compile(&versions[0]).with_relatives(Relatives {
        earlier: versions[1..]
            .iter()
            .map(|it| Arc::clone(compile(it).outline()))
            .collect(),
        later: Vec::new(),
    });
    let mut session = session(vec![step]);
    session.set_schemas(Some(Arc::new(Source(Arc::new(codec)))));
    let item = Item {
        value: Some([b"\0\0\0\0\x01\0", body].concat().into()),
        ..items(&[""]).remove(0)
    };
    let mut output = session.run(vec![item], OnRefusal::Stop).unwrap();
    match output.refused.pop() {
        Some(refused) => Err(refused.text),
        None => Ok(output.items[0].value.as_deref().unwrap()[6..].to_vec()),
    }
}

#[test]
fn a_mask_changes_no_other_byte_of_a_protobuf_record() {
    let fields = "string card = 1; google.protobuf.Timestamp at = 2; repeated M all = 3; map<string, string> tags = 4;";
    // An unknown field, a time beyond the year 9999, and the card.
    let inner = b"\x48\x07\x12\x07\x08\xff\xff\xff\xff\xff\x7f\x0a\x044111";
    let tag = b"\x22\x09\x0a\x01k\x12\x044111";
    let body = [&inner[..], b"\x1a\x11", inner, b"\x1a\x11", inner, tag].concat();
    for (field, masked) in [
        ("card", &[0][..]),
        ("all.card", &[1, 2]),
        ("all[1].card", &[2]),
        ("tags.k", &[3]),
        ("tags.other", &[]),
    ] {
        let mut expected = body.clone();
        let cards = Vec::from_iter((0..body.len()).filter(|at| body[*at..].starts_with(b"4111")));
        for card in masked {
            expected[cards[*card]..][..2].copy_from_slice(b"**");
        }
        assert_eq!(
            on_protobuf(&[fields], mask(field), &body),
            Ok(expected),
            "{field}"
        );
    }
    // The first value is overridden, but a reader of the bytes would see it.
    let twice = on_protobuf(&[fields], mask("card"), b"\x0a\x045500\x0a\x044111");
    assert_eq!(twice.unwrap(), b"\x0a\x04**11");
}

#[test]
fn a_version_without_the_field_passes_unless_another_field_may_have_replaced_it() {
    let (first, body) = ("int32 n = 1; string card = 2;", b"\x08\x07\x12\x044111");
    let run = |fields| on_protobuf(&[fields, first], mask("card"), body);
    assert_eq!(
        run("int32 n = 1; string pan = 2;").unwrap(),
        b"\x08\x07\x12\x04**11"
    );
    // Its producer may still send the removed field.
    assert_eq!(run("int32 n = 1; reserved 2;").unwrap(), b"\x08\x07");
    let error = run("int32 n = 1; reserved 2; string pan = 3;").unwrap_err();
    assert!(error.contains("may have been renamed"), "{error}");
}

#[test]
fn fields_that_are_not_listed_become_blank_where_the_schema_needs_them() {
    let schema = r#"{"type": "record", "name": "All", "fields": [{"name": "id", "type": "long"},
        {"name": "text", "type": "string"}, {"name": "optional", "type": ["null", "string"]},
        {"name": "choice", "type": ["int", "string"]}, {"name": "preset", "type": "string", "default": "none"},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "all", "type": {"type": "array", "items": {"type": "record", "name": "One", "fields": [
            {"name": "sku", "type": "int"}, {"name": "note", "type": "string"}]}}}]}"#;
    let codec = Codec::compile(1, "AVRO", schema, &[]).unwrap();
    let encode = |json: &str| codec.encode(json.as_bytes()).unwrap();
    let item = Item {
        value: Some(encode(r#"{"id": 7, "text": "x", "optional": "x", "choice": "x", "preset": "x", "day": "2026-01-31", "all": [{"sku": 1, "note": "x"}]}"#).into()),
        ..items(&[""]).remove(0)
    };
    let mut session = with_schema(
        "AVRO",
        schema,
        vec![native("keep-json", &[("fields", "id, all.sku")])],
    );
    let output = session.run(vec![item], OnRefusal::Stop).unwrap();
    assert_eq!(output.refused, []);
    let expected = encode(
        r#"{"id": 7, "text": "", "optional": null, "choice": 0, "preset": "none", "day": "1970-01-01", "all": [{"sku": 1, "note": ""}]}"#,
    );
    assert_eq!(output.items[0].value.as_deref(), Some(&expected[..]));
}
