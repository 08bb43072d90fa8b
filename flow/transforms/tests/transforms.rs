//! Each transform on documents as people save them, and on damaged ones.
#![cfg(test)]

use flow_transforms::Transform;
use serde_json::{Value, json};

const CSV: &str = "Full Name,Price\n\"Zoë, \"\"Z\"\"\",1.5\n";
const XML: &str = "<a id='&lt;1'>t <b>é</b><b><![CDATA[<x>]]>&#33;&amp;</b><c/></a>";
const RSS: &str = "<rss version='2.0'><channel><title>Café</title><item><title>One</title></item></channel></rss>";
const JSON: &str = r#"[{"a": {"b": [1, 0.10000000000000000001]}, "s": "nu\"ll"}, 2]"#;

fn transform(uses: &str, with: Value) -> Result<Transform, String> {
    let text = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
    let members = with.as_object().into_iter().flatten();
    let parameters = members.map(|(name, value)| (name.clone(), text(value)));
    Transform::new(uses, &parameters.collect()).map(Option::unwrap)
}

/// The outputs, one on each line.
fn apply(uses: &str, with: Value, input: impl AsRef<[u8]>) -> Result<String, String> {
    let outputs = transform(uses, with)?.apply(input.as_ref())?;
    Ok(String::from_utf8(outputs.join(&b'\n')).unwrap())
}

/// With each line end, and with a byte order mark in UTF-8 and UTF-16.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
    vec![
        text.into(),
        text.replace('\n', "\r").into(),
        little,
        big,
        marked.into(),
    ]
}

fn latin(text: &str) -> Vec<u8> {
    text.chars().map(|c| c as u8).collect()
}

#[test]
fn csv_gives_the_same_rows_in_every_dialect() {
    let expected = json!([{"fullName": "Zoë, \"Z\"", "price": "1.5"}]).to_string();
    let semicolons = "Full Name;Price\n\"Zoë, \"\"Z\"\"\";1.5";
    let texts = [
        CSV,
        semicolons,
        &semicolons.replace(';', "\t"),
        &format!("sep=;\n{semicolons}\n\n \n;\n"),
    ];
    for input in texts.into_iter().flat_map(saved) {
        assert_eq!(
            apply("csv-json", json!({"header_case": "camel"}), input),
            Ok(expected.clone())
        );
    }
    let with = json!({"header_case": "camel", "encoding": "windows-1252"});
    assert_eq!(apply("csv-json", with, latin(CSV)), Ok(expected));
}

#[test]
fn xml_and_rss_follow_their_declared_encoding() {
    let xml = json!({"a": {"@id": "<1", "b": ["é", "<x>!&"], "c": null, "#text": "t"}});
    let rss = json!({"title": "Café", "link": "", "description": "", "items": [{"title": "One"}]});
    for (uses, text, expected) in [
        ("xml-json", XML, xml),
        ("infinyon-labs/rss-json@0.1.0", RSS, rss),
    ] {
        let declared =
            |name| format!("<?xml version='1.0' encoding='{name}'?>\n<!-- note -->\n{text}\n");
        for input in saved(&declared("UTF-16"))
            .into_iter()
            .chain([latin(&declared("ISO-8859-1"))])
        {
            assert_eq!(apply(uses, json!({}), input), Ok(expected.to_string()));
        }
    }
}

#[test]
fn json_transforms_keep_numbers_exact_and_null_apart_from_text() {
    for input in saved(&JSON.replace(' ', "\n ")) {
        let elements = apply("array-map-json", json!({}), input);
        assert_eq!(
            elements,
            Ok(JSON[1..JSON.len() - 1]
                .replace(", 2", "\n2")
                .replace(' ', ""))
        );
    }
    let column = |key, kind, default: Value| json!({"json-key": key, "value": {"type": kind, "default": default}});
    let columns = json!({
        "n": column("0.a.b.1", "decimal", Value::Null),
        "j": column("$.0.s", "jsonb", Value::Null),
        "d": column("0.x", "int", 7.into()),
        "m": column("0.x", "text", Value::Null),
    });
    let mapping = json!({"table": "t", "operation": "upsert", "unique-columns": ["n", "d"], "map-columns": columns});
    let expected = json!({"Upsert": {"table": "t", "uniq_idx": "n,d", "values": [
        {"column": "n", "type": "Numeric", "raw_value": "0.10000000000000000001"},
        {"column": "j", "type": "Json", "raw_value": r#""nu\"ll""#},
        {"column": "d", "type": "Int", "raw_value": "7"},
        {"column": "m", "type": "Text", "raw_value": null},
    ]}});
    assert_eq!(
        apply("json-sql", json!({"mapping": mapping}), JSON),
        Ok(expected.to_string())
    );
}

#[test]
fn jolt_reads_references_without_parentheses() {
    let shift = json!({"list": {"*": {"n": "all[&1].&0"}}, "*": "rest.\\&0.&0"});
    let with = json!({"spec": [{"operation": "shift", "spec": shift}]});
    let reshaped = apply("jolt", with, r#"{"list": [{"n": 1}, {"n": 2}], "a": 3}"#);
    assert_eq!(
        reshaped.unwrap(),
        r#"{"all":[{"n":1},{"n":2}],"rest":{"&0":{"a":3}}}"#
    );
}

#[test]
fn jolt_keeps_the_last_digit_of_a_double() {
    let text = r#"{"b":[1,{"c":0.9728809975437241}],"a":0.09271259175541789}"#;
    let with = json!({"spec": [{"operation": "remove", "spec": {"x": ""}}]});
    assert_eq!(apply("jolt", with, text).unwrap(), text);
}

#[test]
fn jolt_removes_by_wildcards_and_in_arrays() {
    let input = r#"{"card_no":1,"user":{"card":2,"n":3},"items":[{"card":4},{"n":5}]}"#;
    let remove = |spec| {
        apply(
            "jolt",
            json!({"spec": [{"operation": "remove", "spec": spec}]}),
            input,
        )
    };
    for (spec, gone) in [
        (json!({"items": {"*": {"card": ""}}}), r#""card":4"#),
        (json!({"items": {"0": ""}}), r#"{"card":4},"#),
        (json!({"u*": {"card": ""}}), r#""card":2,"#),
        (json!({"user": {"*": ""}}), r#""card":2,"n":3"#),
        (json!({"user": {"n|card": ""}}), r#""card":2,"n":3"#),
        (json!({"card_*": ""}), r#""card_no":1,"#),
    ] {
        assert_eq!(remove(spec), Ok(input.replace(gone, "")));
    }
    let error = remove(json!({"items": {"card": ""}})).unwrap_err();
    assert!(error.contains(r#"write {"*": {"card""#), "{error}");
    assert!(remove(json!({"user": ["card"]})).is_err());
}

#[test]
fn jolt_reshapes_and_the_regex_filters() {
    let spec = json!([{"operation": "shift", "spec": {"a": "b.c"}}, {"operation": "default", "spec": {"d": 1}}]);
    let reshaped = apply(
        "infinyon/jolt@0.4.1",
        json!({"spec": spec}),
        r#"{"a": 2, "x": 3}"#,
    );
    assert_eq!(reshaped.unwrap(), r#"{"b":{"c":2},"d":1}"#);
    let kept = ["a Cat", "a dog"]
        .map(|text| apply("regex-filter", json!({"regex": "[Cc]at"}), text).unwrap());
    assert_eq!(kept, ["a Cat", ""]);
    assert!(
        Transform::new("acme/jolt", &Default::default())
            .unwrap()
            .is_none()
    );
}

#[test]
fn refusals_name_their_cause() {
    let entity = "<!DOCTYPE a [<!ENTITY e 'x'>]>\n<a>&e;</a>";
    let cases: [(&str, Vec<u8>, &str); 10] = [
        ("csv-json", latin(CSV), "line 2 is not valid UTF-8"),
        (
            "csv-json",
            "a,b\n1,\"2\n3,4\n".into(),
            "row 2 has a quote that is never closed",
        ),
        (
            "csv-json",
            "a,b\n1,2,3".into(),
            "row 2 has 3 fields separated by ','",
        ),
        ("csv-json", "a,a\n1,2".into(), "two columns named 'a'"),
        ("csv-json", "Report\na;b\n1;2".into(), "the header has 1"),
        (
            "xml-json",
            entity.into(),
            "line 2: the entity &e; is not defined",
        ),
        ("xml-json", "<a><b></b>".into(), "<a> is never closed"),
        ("xml-json", "<a>".repeat(10_000).into(), "nested deeper"),
        ("rss-json", "<feed/>".into(), "not an RSS feed"),
        ("array-map-json", "{}".into(), "not a JSON array"),
    ];
    for (uses, input, cause) in cases {
        let error = apply(uses, json!({}), input).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn damaged_documents_give_json_or_an_error() {
    let mut random = fastrand::Rng::with_seed(1);
    for (uses, text) in [
        ("csv-json", CSV),
        ("xml-json", XML),
        ("rss-json", RSS),
        ("array-map-json", JSON),
    ] {
        let transform = transform(uses, json!({})).unwrap();
        for _ in 0..400 {
            let mut bytes = text.as_bytes().to_vec();
            let (from, to) = (random.usize(..bytes.len()), random.usize(..bytes.len()));
            bytes[to] = if random.bool() {
                bytes[from]
            } else {
                random.u8(..)
            };
            bytes.truncate(random.usize(..bytes.len() * 4));
            for output in transform.apply(&bytes).into_iter().flatten() {
                serde_json::from_slice::<serde::de::IgnoredAny>(&output).unwrap();
            }
        }
    }
}
