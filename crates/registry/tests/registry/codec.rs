//! Records as JSON and in binary.

use serde_json::{Value, json};
use thalweg_registry::{Codec, Part};

use crate::Topic;

fn codec(format: &str, text: &str) -> Codec {
    let mut topic = Topic::default();
    let version = topic.register("s", format, text).unwrap();
    topic.registry.codec(&version).unwrap()
}

fn avro(schema: &Value) -> Codec {
    codec("AVRO", &schema.to_string())
}

fn decode(codec: &Codec, payload: &[u8]) -> Result<String, String> {
    let data = [&[0, 0, 0, 0, 1], payload].concat();
    let framed = Part::Value.split(&data, [].into_iter())?;
    Ok(String::from_utf8(codec.decode(&framed)?).unwrap())
}

fn logical(ty: &str, name: &str) -> Value {
    json!({"type": ty, "logicalType": name, "precision": 4, "scale": 2})
}

fn record(fields: &Value) -> Value {
    json!({"type": "record", "name": "n.R", "fields": fields})
}

#[test]
fn avro_encoding_matches_the_specification_and_round_trips() {
    let fixed =
        json!({"type": "fixed", "name": "F", "size": 3, "logicalType": "decimal", "precision": 4});
    let defaults = record(&json!([
        {"name": "z", "type": logical("bytes", "decimal"), "default": "\u{1}"},
        {"name": "a", "type": ["int", "null"]},
    ]));
    #[rustfmt::skip]
    let rows: &[(Value, &str, &[u8], &str)] = &[
        (json!("long"), "-9223372036854775808", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", ""),
        (json!("string"), "12", b"\x0412", "\"12\""),
        (json!("bytes"), "\"ÿ\"", b"\xff", ""),
        (json!("float"), "0.1", b"\xcd\xcc\xcc\x3d", ""),
        (json!("double"), "\"-Infinity\"", b"\0\0\0\0\0\0\xf0\xff", ""),
        (json!({"type": "enum", "name": "E", "symbols": ["Z", "A"]}), "\"A\"", b"\x02", ""),
        (json!({"type": "array", "items": "long"}), "[3,27]", b"\x04\x06\x36\0", ""),
        (json!({"type": "map", "values": "null"}), "{}", b"\0", ""),
        (json!(["null", "string"]), r#"{"string":"a"}"#, b"\x02\x02a", "\"a\""),
        (json!(["double", "long"]), "1", b"\x02\x02", r#"{"long":1}"#),
        (logical("bytes", "decimal"), "-1.280", b"\x80", "-1.28"),
        (logical("bytes", "decimal"), "\"5e-2\"", b"\x05", "0.05"),
        (fixed, "-2", b"\xff\xff\xfe", ""),
        (logical("int", "date"), "-1", b"\x01", "\"1969-12-31\""),
        (logical("int", "time-millis"), "\"00:00:00.01\"", b"\x14", "\"00:00:00.010\""),
        (logical("long", "timestamp-micros"), "\"1970-01-01T01:59:59.999999+02:00\"", b"\x01", "\"1969-12-31T23:59:59.999999Z\""),
        (logical("long", "local-timestamp-millis"), "\"1970-01-01T00:00:00.001\"", b"\x02", ""),
        (logical("long", "timestamp-millis"), "9223372036854775807", b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01", ""),
        (defaults, "{}", b"\x02\x01\x02", r#"{"z":0.01,"a":null}"#),
    ];

    for (schema, given, bytes, shown) in rows {
        let (codec, shown) = (avro(schema), if shown.is_empty() { given } else { shown });
        assert_eq!(decode(&codec, bytes).as_deref(), Ok(*shown));
        for text in [given, shown] {
            assert_eq!(
                codec.encode(text.as_bytes()).unwrap()[5..],
                **bytes,
                "{text}"
            );
        }
    }
}

#[test]
fn lossy_or_invalid_avro_values_are_rejected() {
    let one = record(&json!([{"name": "a", "type": {"type": "array", "items": "int"}}]));
    for (schema, text, reason) in [
        (json!("int"), "2147483648", "expected int"),
        (json!("long"), "1.5", "expected long"),
        (json!("float"), "1e39", "expected float"),
        (json!("bytes"), "\"€\"", "characters 0 to 255"),
        (json!(["int", "string"]), "{\"a\": 1}", "no branch"),
        (logical("bytes", "decimal"), "1.005", "decimal(4, 2)"),
        (logical("bytes", "decimal"), "100", "decimal(4, 2)"),
        (logical("int", "date"), "\"2026-02-30\"", "a date such as"),
        (
            logical("long", "timestamp-millis"),
            "\"2026-01-01T00:00:00\"",
            "250Z",
        ),
        (
            logical("long", "timestamp-millis"),
            "\"2026-01-01T00:00:00.0001Z\"",
            "250Z",
        ),
        (one.clone(), "{}", "'a' is missing"),
        (one.clone(), r#"{"a":[],"b":1}"#, "no field 'b'"),
        (one, r#"{"a":[1,"2"]}"#, "a: [1]: expected int"),
    ] {
        let error = avro(&schema).encode(text.as_bytes()).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn numbers_and_members_are_kept_or_refused() {
    let avro = avro(&record(&json!([
        {"name": "f", "type": "float", "default": 16_777_217},
        {"name": "d", "type": ["null", "double"]},
        {"name": "user_id", "type": ["null", "long"]},
        {"name": "m", "type": ["null", {"type": "map", "values": "float"}]},
    ])));
    let protobuf = codec(
        "PROTOBUF",
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; import 'google/protobuf/struct.proto';
        import 'google/protobuf/wrappers.proto';
        message M { float f = 1; double d = 2; int64 user_id = 3; map<string, float> m = 4; repeated uint64 u = 5;
            google.protobuf.Struct s = 6; google.protobuf.FloatValue w = 7; google.protobuf.Any a = 8; }",
    );
    let encode = |codec: &Codec, members: &str| codec.encode(format!("{{{members}}}").as_bytes());

    for codec in [&avro, &protobuf] {
        for (name, number) in [
            ("f", "0.1"),
            ("f", "16777216"),
            ("f", "3.4028235e38"),
            ("d", "123456789012345680000"),
            ("d", "9223372036854775808"),
            ("d", "0e-999"),
        ] {
            let encoded = encode(codec, &format!(r#""{name}":{number}"#)).unwrap();
            let printed = decode(codec, &encoded[5..]).unwrap();
            let read: Value = serde_json::from_str(&printed).unwrap();
            assert_eq!(read[name].as_f64(), number.parse().ok());
            assert_eq!(codec.encode(printed.as_bytes()).unwrap(), encoded);
        }
        for members in [
            r#""f":16777217"#,
            r#""f":1e-60"#,
            r#""f":"1e39""#,
            r#""d":9007199254740993"#,
            r#""user_id":-9223372036854775809"#,
            r#""user_id":9007199254740992.5"#,
            r#""user_id":1,"user_id":2"#,
            r#""user_id":1,"userId":2"#,
            r#""m":{"k":1,"k":2}"#,
            r#""m":{"k":16777217}"#,
            r#""other":null"#,
        ] {
            assert!(encode(codec, members).is_err(), "{members}");
        }
    }
    for members in [
        r#""u":[18446744073709551616]"#,
        r#""s":{"ids":[9007199254740993]}"#,
        r#""w":16777217"#,
        r#""a":{"@type":"type.googleapis.com/M","f":16777217}"#,
    ] {
        let error = encode(&protobuf, members).unwrap_err();
        assert!(error.contains("cannot hold"), "{members}: {error}");
    }
    assert!(encode(&codec("JSON", "{}"), r#""a":1,"a":2"#).is_err());
}

#[test]
fn mutated_json_is_refused_or_can_be_printed_and_encoded_again() {
    let codec = codec(
        "PROTOBUF",
        "syntax = 'proto3'; message M { float f = 1; repeated int64 n = 2; map<string, M> m = 3; }",
    );
    let seed = br#"{"f":-1.5e30,"n":[9007199254740993.0,"7"],"m":{"k":{"f":16777216}}}"#;
    for at in 0..seed.len() {
        for byte in *b"09.-efnm\"[]{} " {
            let mut text = *seed;
            text[at] = byte;
            if let Ok(encoded) = codec.encode(&text) {
                let printed = decode(&codec, &encoded[5..]).unwrap();
                assert_eq!(codec.encode(printed.as_bytes()), Ok(encoded), "{printed}");
            }
        }
    }
}

#[test]
fn damaged_and_endless_data_is_refused() {
    let nulls = avro(&json!({"type": "array", "items": "null"}));
    let list = avro(&record(&json!([{"name": "next", "type": ["null", "R"]}])));
    let any = codec(
        "PROTOBUF",
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; message M { google.protobuf.Any a = 1; }",
    );
    let field = |tag: u8, inner: &[u8]| {
        let [low, high] =
            [inner.len() & 0x7f | 0x80, inner.len() >> 7].map(|it| u8::try_from(it).unwrap());
        [&[tag, low, high], inner].concat()
    };
    let nested = (0..500).fold(Vec::new(), |inner, _| {
        field(0x0a, &[field(0x0a, b"a/M"), field(0x12, &inner)].concat())
    });

    for (codec, payload, reason) in [
        (
            &nulls,
            &b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f"[..],
            "too complex",
        ),
        (&nulls, b"\0\0", "1 bytes follow"),
        (&list, &[2; 10_000], "too complex"),
        (&list, b"\x04", "no branch 2"),
        (&avro(&json!("string")), b"\x10a", "ends early"),
        (&any, &[&[0], &nested[..]].concat(), "nested deeper"),
        (&any, b"\x02\x02", "no message with the indexes [1]"),
        (&codec("JSON", "{}"), b"{", "not JSON"),
    ] {
        let error = decode(codec, payload).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn protobuf_has_message_indexes_and_the_fields_of_well_known_types() {
    let text = "package p; import 'google/type/money.proto'; message A { required uint64 n = 1; }
        message B { map<string, A> m = 1; message C { optional google.type.Money price = 1; } }";
    let mut codec = codec("PROTOBUF", text);
    let encoded = codec.encode(br#"{"n":18446744073709551615}"#).unwrap();
    assert_eq!(encoded[5..8], *b"\0\x08\xff");
    assert_eq!(
        decode(&codec, &encoded[5..]).unwrap(),
        r#"{"n":18446744073709551615}"#
    );
    assert!(
        codec
            .encode(br#"{"n":1,"x":1}"#)
            .unwrap_err()
            .contains("'x'")
    );

    for number in [
        "9007199254740993.0",
        "9.007199254740993e15",
        "90071992547409930E-1",
    ] {
        let encoded = codec.encode(format!(r#"{{"n":{number}}}"#).as_bytes());
        let decoded = decode(&codec, &encoded.unwrap()[5..]).unwrap();
        assert_eq!(decoded, r#"{"n":9007199254740993}"#);
    }

    codec.select_message("p.B").unwrap();
    assert!(
        codec
            .encode(br#"{"m":{"k":{}}}"#)
            .unwrap_err()
            .contains("'p.A.n' is missing")
    );

    codec.select_message("C").unwrap();
    let encoded = codec.encode(br#"{"price":{"units":"7"}}"#).unwrap();
    // The entry that `map<…>` implies does not count in the indexes.
    assert_eq!(encoded[5..], *b"\x04\x02\x00\x0a\x02\x10\x07");
    assert!(codec.select_message("D").is_err());
}

#[test]
fn json_is_validated() {
    #[rustfmt::skip]
    let rows = [
        (json!({"type": "integer", "maximum": 9_007_199_254_740_992_u64}), "9007199254740992", "9007199254740993"),
        (json!({"type": "number", "minimum": 1, "exclusiveMinimum": true}), "1.5", "1"),
        (json!({"type": "number", "multipleOf": 0.01}), "19.99", "19.995"),
        (json!({"enum": [{"a": 1, "b": 2}]}), r#"{"b":2.0,"a":1}"#, r#"{"a":1}"#),
        (json!({"pattern": "^[a-zé]+$", "maxLength": 2}), "\"éé\"", "\"abc\""),
        (json!({"items": [{"type": "null"}], "additionalItems": false}), "[null]", "[null,null]"),
        (json!({"uniqueItems": true, "contains": {"const": 1}}), "[1,2]", "[1,1.0]"),
        (json!({"patternProperties": {"^x": true}, "additionalProperties": false}), r#"{"x1":1}"#, r#"{"y":1}"#),
        (json!({"dependencies": {"a": ["b"]}, "required": ["a"]}), r#"{"a":1,"b":1}"#, r#"{"a":1}"#),
        (json!({"oneOf": [{"minItems": 1}, {"maxItems": 1}]}), "[]", "[1]"),
        (json!({"if": {"maxItems": 0}, "else": {"not": {"minItems": 2}}}), "[1]", "[1,2]"),
        (json!({"type": "array", "items": {"$ref": "#"}}), "[[[]]]", "[[1]]"),
        (json!({"items": {"allOf": [{"$ref": "#/items"}, {"$ref": "#/items"}]}}), "[]", "[1]"),
    ];

    for (schema, good, bad) in rows {
        let codec = codec("JSON", &schema.to_string());
        assert_eq!(
            codec.encode(good.as_bytes()).unwrap()[5..],
            *good.as_bytes()
        );
        assert!(codec.encode(bad.as_bytes()).is_err(), "{schema}: {bad}");
    }
}
