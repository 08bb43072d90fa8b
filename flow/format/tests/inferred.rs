//! Columns that are derived from schemas, and the JSON format for columns that nobody has declared.
#![cfg(test)]

use flow_format::{Format, Registered, schema_columns};
use flow_model::{DataType, Field, Need, Options, Value};

fn type_of(schema_type: &str, text: &str) -> DataType {
    let schema = Registered {
        schema_type: schema_type.to_owned(),
        text: text.to_owned(),
        references: Vec::new(),
    };
    schema_columns(&[&schema], &[]).unwrap().data_type
}

#[test]
fn the_records_of_a_union_share_one_row() {
    let union = r#"[{"type": "record", "name": "A", "fields": [{"name": "id", "type": "int"}, {"name": "a", "type": "boolean"}]},
        {"type": "record", "name": "B", "fields": [{"name": "id", "type": "long"}, {"name": "b", "type": ["null", "float", "double"]}]}]"#;
    assert_eq!(
        type_of("AVRO", union).to_string(),
        "ROW<`id` BIGINT, `a` BOOLEAN, `b` DOUBLE>"
    );
    assert_eq!(type_of("AVRO", r#"["null", "long"]"#), DataType::BigInt);
}

#[test]
fn the_types_that_kafka_connect_writes_in_json_schema_are_found() {
    let schema = r#"{"type": "object", "properties": {"n": {"oneOf": [{"type": "null"}, {"type": "integer", "connect.type": "int16"}]},
        "either": {"anyOf": [{"type": "integer"}, {"type": "number"}]}, "list": {"type": "array", "items": {"type": "string"}}}}"#;
    assert_eq!(
        type_of("JSON", schema).to_string(),
        "ROW<`n` BIGINT, `either` DOUBLE, `list` ARRAY<STRING>>"
    );
}

#[test]
fn a_small_schema_cannot_describe_a_huge_table() {
    let level = |at: usize| {
        let fields = (1..=20).map(|number| format!("M{} f{number} = {number};", at + 1));
        format!("message M{at} {{ {} }}", String::from_iter(fields))
    };
    let protobuf = format!(
        "syntax = \"proto3\"; {} message M12 {{ int32 v = 1; }}",
        String::from_iter((0..12).map(level))
    );
    assert!(type_of("PROTOBUF", &protobuf).to_string().len() < 1 << 20);

    let level = |at: usize| {
        let part = format!(r##"{{"$ref": "#/definitions/d{}"}}"##, at + 1);
        format!(r#""d{at}": {{"anyOf": [{}]}}"#, vec![part; 20].join(","))
    };
    let definitions = Vec::from_iter((0..12).map(level)).join(",");
    let json = format!(
        r##"{{"properties": {{"p": {{"$ref": "#/definitions/d0"}}}}, "definitions": {{{definitions}}}}}"##
    );
    assert_eq!(type_of("JSON", &json).to_string(), "ROW<`p` STRING>");
}

#[test]
fn strict_json_gives_one_row_with_the_records_own_values_or_an_error() {
    let fields = vec![
        Field::new("n", DataType::BigInt),
        Field::new("s", DataType::String),
    ];
    let format = Format::new("json-strict", "", &Options::default(), fields).unwrap();
    let (decoder, mut rng) = (
        format.decoder(vec![Need::All; 2]),
        fastrand::Rng::with_seed(11),
    );
    let alphabet = br#"{}[]",: .-e0159ntrs"#;
    for _ in 0..20_000 {
        let mut record = br#"{"n": -120, "s": "a", "x": [true, {"n": 1}]}"#.to_vec();
        for _ in 0..rng.usize(1..3) {
            let at = rng.usize(..record.len());
            record[at] = alphabet[rng.usize(..alphabet.len())];
        }

        let json: serde_json::Value = serde_json::from_slice(&record).unwrap_or_default();
        let (mut rows, shown) = (Vec::new(), String::from_utf8_lossy(&record));
        let whole = json["n"]
            .as_f64()
            .filter(|it| it.fract() == 0.0 && it.abs() < 1e15);
        if decoder.decode(Some(&record), &mut rows).is_err() {
            let is_misfit = whole.is_none() && !json["n"].is_null();
            assert!(is_misfit || !json.is_object(), "{shown}");
            continue;
        }
        let [row] = &rows[..] else { panic!("{shown}") };
        assert_eq!(
            row.values[0],
            whole.map_or(Value::Null, |it| Value::Int(it as i64)),
            "{shown}"
        );
        assert_eq!(row.values[0].is_null(), json["n"].is_null(), "{shown}");
        assert_eq!(row.values[1].is_null(), json["s"].is_null(), "{shown}");
    }
}

#[test]
fn strict_json_keeps_the_digits_and_the_other_members_of_an_unusual_record() {
    use DataType::{BigInt, Double, String as Text};
    const HUGE: &str = "100000000000000000001";
    const LARGEST: &str = "Number(18446744073709551615)";
    const QUOTED: &str = r#"["a,100000000000000000001,b",12345678.5,true]"#;
    let text = |it: &str| Some(Value::string(it));
    let cases = [
        (Text, r#""cut \ud83d""#, text("cut ?"), "String"),
        (
            Text,
            "[1.10, \"\\u001B\"]",
            text("[1.1,\"\\u001b\"]"),
            "Array",
        ),
        (Text, HUGE, text(HUGE), LARGEST),
        (Text, QUOTED, text(QUOTED), "Array"),
        (
            Text,
            "[ -100000000000000000001 ]",
            text("[-100000000000000000001]"),
            "Array",
        ),
        (
            Text,
            "10000000000000000000",
            text("10000000000000000000"),
            "Number(10000000000000000000)",
        ),
        (
            DataType::Map(Text.into(), BigInt.into()),
            r#"{"a":"x","a":1}"#,
            Some(Value::map(vec![(Value::string("a"), Value::Int(1))])),
            "Object",
        ),
        (Double, HUGE, None, LARGEST),
        (Double, "100000000000000000000", Some(1e20.into()), "Number"),
        (Double, "1e999", Some(f64::INFINITY.into()), "Number"),
        (
            Double,
            "-Infinity",
            Some(f64::NEG_INFINITY.into()),
            "Number",
        ),
        (Double, "Infinity", Some(f64::INFINITY.into()), "Number"),
        (BigInt, "NaN", None, "Number"),
        (Text, "[NaN,-Infinity]", text("[NaN,-Infinity]"), "Array"),
        (BigInt, "-0", Some(Value::Int(0)), "Number(0)"),
        (BigInt, HUGE, None, LARGEST),
    ];
    // The number in `code` needs a conversion, and the string does not.
    for ((data_type, json, expected, kind), code) in
        cases.iter().flat_map(|it| [(it, "7"), (it, "\"7\"")])
    {
        let fields = vec![Field::new("code", Text), Field::new("v", data_type.clone())];
        let format = Format::new("json-strict", "", &Options::default(), fields).unwrap();
        let record = format!(r#"{{"code":{code},"unused":["\ud83d",1e999],"v":{json}}}"#);
        let (decoder, mut rows) = (format.decoder(vec![Need::All; 2]), Vec::new());
        let result = decoder.decode(Some(record.as_bytes()), &mut rows);
        assert_eq!(
            result.ok().map(|()| rows[0].values.clone()),
            expected.clone().map(|it| vec![Value::string("7"), it]),
            "{record}"
        );
        let outline = flow_format::json::outline(record.as_bytes());
        assert!(format!("{:?}", outline["v"]).starts_with(kind), "{record}");
    }
}

#[test]
fn malformed_json_after_a_schema_id_is_an_error() {
    let fields = vec![Field::new("n", DataType::BigInt)];
    let format = Format::new("json-confluent", "", &Options::default(), fields).unwrap();
    let decoder = format.decoder(vec![Need::All]);
    for (text, expected) in [
        (r#"{"n":7}"#, Some(Value::Int(7))),
        ("null", Some(Value::Null)),
        (r#"{"n":7"#, None),
        (r#"{"n":7}x"#, None),
        ("\x0e", None),
        ("", None),
    ] {
        let (record, mut rows) = (format!("\0\0\0\0\x01{text}"), Vec::new());
        let result = decoder.decode(Some(record.as_bytes()), &mut rows);
        let found = result.ok().map(|()| rows[0].values[0].clone());
        assert_eq!(found, expected, "{text}");
    }
}
