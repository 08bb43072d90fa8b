//! Errors of bad records, and seeded fuzzing of every decoder. Results of good records are compared
//! with Flink elsewhere.
#![cfg(test)]

use flow_format::{FORMATS, Format, Outcome, RecordError};
use flow_model::{DataType, Field, Kind, Need, Row, Value};

fn columns() -> (Vec<Field>, Vec<Value>) {
    let nested = DataType::Row([Field::new("n", DataType::Int)].into());
    [
        ("s", DataType::String, Value::from("a \"é\",\n\u{1}")),
        ("d", DataType::Decimal(10, 2), Value::Decimal(-110_000)),
        (
            "t",
            DataType::Timestamp(3),
            Value::millis(1_700_000_000_120),
        ),
        (
            "a",
            DataType::array(DataType::Double),
            [Value::from(1e-9), 2.5.into()].into_iter().collect(),
        ),
        ("r", nested, [Value::Int(7)].into_iter().collect()),
    ]
    .into_iter()
    .map(|(name, data_type, value)| (Field::new(name, data_type), value))
    .unzip()
}

fn format(name: &str, width: usize) -> Format {
    Format::new(name, "", &Default::default(), columns().0[..width].to_vec()).unwrap()
}

fn decode(format: &Format, record: &[u8]) -> Result<Vec<Row>, RecordError> {
    let mut rows = Vec::new();
    format
        .decoder(vec![Need::All; 5])
        .decode(Some(record), &mut rows)
        .map(|()| rows)
}

#[test]
fn records_round_trip_and_mutations_give_whole_rows_or_errors() {
    let mut rng = fastrand::Rng::with_seed(7);
    // It needs options, and is fuzzed in schemas.rs.
    for &name in FORMATS.iter().filter(|name| **name != "protobuf") {
        let width = if name == "raw" { 1 } else { 5 };
        let (format, values, mut record) = (
            format(name, width),
            columns().1[..width].to_vec(),
            Vec::new(),
        );
        assert!(
            format
                .encoder()
                .encode(Kind::Insert, &values, &mut record)
                .unwrap()
        );
        assert_eq!(
            decode(&format, &record).unwrap(),
            [Row::insert(values)],
            "{name}"
        );
        for _ in 0..4_000 {
            let mut mutated = record.clone();
            for _ in 0..rng.u8(1..4) {
                let at = rng.usize(..mutated.len());
                match rng.u8(..4) {
                    0 => mutated[at] = rng.u8(..),
                    1 => mutated.truncate(at + 1),
                    _ => mutated.insert(at, record[rng.usize(..record.len())]),
                }
            }
            match decode(&format, &mutated) {
                Ok(rows) => assert!(rows.iter().all(|row| row.values.len() == width)),
                Err(error) if error.cause.starts_with("malformed") => {
                    assert!(serde_json::from_slice::<serde_json::Value>(&mutated).is_err())
                }
                Err(_) => {}
            }
        }
    }
}

#[test]
fn an_error_names_field_and_cause() {
    let error = |name, record: &[u8]| decode(&format(name, 5), record).unwrap_err().to_string();
    assert_eq!(
        error("json", br#"{"r":{"n":3000000000}}"#),
        r#"field `r.n`: "3000000000" is not a valid INT"#
    );
    assert_eq!(
        error("json", b"{\"s\":\"\xe9\"}"),
        "the record is not UTF-8 text (at byte 6)"
    );
    assert_eq!(
        error(
            "json",
            format!("{{\"x\":{}", "[".repeat(100_000)).as_bytes()
        ),
        "malformed JSON at byte 1005"
    );
    for first_line in ["[", "{\r", "[{},"] {
        let message = error("json", first_line.as_bytes());
        assert!(message.ends_with("one object in each line"), "{message}");
    }
    assert_eq!(
        error("csv", b"a;1;2"),
        "expected 5 cells separated by ',' ('csv.field-delimiter'), found 1"
    );
    assert!(error("debezium-json", br#"{"op":"d"}"#).contains("REPLICA IDENTITY FULL"));
}

/// The expected texts are those of Flink 2.2.
#[test]
fn json_in_a_string_column_is_printed_as_by_flink() {
    let deepest = format!("{}1{}", r#"{"a":"#.repeat(999), "}".repeat(999));
    for (value, expected) in [
        (
            r#"{"a":1,"b":[{"x":1,"\u0078":2}],"a":{"c":3}}"#,
            r#"{"a":{"c":3},"b":[{"x":2}]}"#,
        ),
        (r#"{"z":1,"a":2,"z":3,"z":4}"#, r#"{"z":4,"a":2}"#),
        (
            "[-0,-0.0,1e999,-1e999,1.50,1e7]",
            r#"[0,-0.0,"Infinity","-Infinity",1.5,1.0E7]"#,
        ),
        ("[ [ ], { }, true, false, null ]", "[[],{},true,false,null]"),
        ("[\"a\0\n\"]", r#"["a\u0000\n"]"#),
        (r#"["\ud800"]"#, r#"["?"]"#),
        (deepest.as_str(), deepest.as_str()),
    ] {
        let rows = decode(&format("json", 1), format!(r#"{{"s":{value}}}"#).as_bytes());
        assert_eq!(rows.unwrap(), [Row::insert(vec![expected.into()])]);
    }
    for value in [
        "[1,]",
        "[1 2]",
        r#"{"a"}"#,
        "x",
        "[".repeat(100_000).as_str(),
    ] {
        let rows = decode(&format("json", 1), format!(r#"{{"s":{value}}}"#).as_bytes());
        assert!(rows.unwrap_err().cause.starts_with("malformed"));
    }
}

#[test]
fn json_strings_may_have_control_characters_unless_the_format_is_strict() {
    let record = b"{\"un\tused\":[\"\n\"],\"s\":\"\ta\r\n\\n\0\"}";
    assert_eq!(
        decode(&format("json", 1), record).unwrap(),
        [Row::insert(vec!["\ta\r\n\n\0".into()])]
    );
    let error = decode(&format("json-strict", 1), record).unwrap_err();
    assert!(error.cause.contains("malformed JSON"), "{error}");
}

#[test]
fn a_captured_table_refuses_a_decimal_that_a_declared_one_rounds() {
    let number = DataType::Decimal(38, 20);
    let array = DataType::array(number.clone());
    for (value, data_type, is_rounded) in [
        (r#""0.0000000000000000000000001""#, &number, true),
        ("1E-25", &number, true),
        ("100E-22", &number, false),
        ("1.000000000000000000001E+1", &number, false),
        (r#""{1,0.0000000000000000000000001}""#, &array, true),
        (r#""{1.5,NULL}""#, &array, false),
        ("[1E-25]", &array, true),
    ] {
        let record = format!(r#"{{"op":"c","after":{{"n":{value}}}}}"#);
        let refusal = |is_lossless: &str| {
            let options = flow_model::Options::from_iter([("debezium-json.lossless", is_lossless)]);
            let fields = vec![Field::new("n", data_type.clone())];
            let format = Format::new("debezium-json", "", &options, fields).unwrap();
            let result = format
                .decoder(vec![Need::All])
                .read(record.as_bytes(), &mut Vec::new());
            result.err().map(|it| it.cause.contains("would round"))
        };
        assert_eq!(refusal("true"), is_rounded.then_some(true), "{value}");
        assert_eq!(refusal("false"), None, "{value}");
    }
}

#[test]
fn text_after_a_json_record_is_ignored_with_a_remark() {
    let decoder = format("json", 1).decoder(vec![Need::All]);
    for rest in [r#"{"s":"b"}"#, r#","d":1}"#, " \r\n", ""] {
        let (record, mut rows) = (format!(r#"{{"s":"a"}}{rest}"#), Vec::new());
        match decoder.read(record.as_bytes(), &mut rows).unwrap() {
            Outcome::Incomplete(remark) => {
                assert!(remark.cause.contains("from byte 9 on") && !rest.trim().is_empty())
            }
            outcome => assert_eq!((outcome, rest.trim()), (Outcome::Read, "")),
        }
        assert_eq!(rows, [Row::insert(vec!["a".into()])]);
    }
}

#[test]
fn an_empty_csv_record_is_a_row_of_a_table_with_one_column() {
    assert_eq!(
        decode(&format("csv", 1), b"").unwrap(),
        [Row::insert(vec!["".into()])]
    );
}

#[test]
fn a_csv_record_with_a_second_row_is_refused() {
    assert_eq!(decode(&format("csv", 1), b"a\r\n").unwrap().len(), 1);
    let error = decode(&format("csv", 1), b"a\nb").unwrap_err();
    assert!(error.to_string().contains("more than one row"));
}

#[test]
fn a_quoted_csv_cell_is_followed_by_nothing_but_white_space() {
    assert_eq!(
        decode(&format("csv", 1), b"\"a\" ").unwrap(),
        [Row::insert(vec!["a".into()])]
    );
    let error = decode(&format("csv", 1), b"\"a\"b").unwrap_err();
    assert!(
        error
            .cause
            .starts_with("cell 1 has text after its closing quote")
    );
}

#[test]
fn avro_elements_that_are_not_null_have_no_union() {
    let lists = DataType::array(DataType::array(DataType::Int));
    let values = vec![Value::from_iter([Value::from_iter([Value::Int(3)])])];
    for (required_elements, record) in [
        (0b00, &[2, 2, 2, 2, 2, 6, 0, 0][..]),
        (0b10, &[2, 2, 2, 2, 6, 0, 0]),
        (0b11, &[2, 2, 2, 6, 0, 0]),
    ] {
        let field = Field {
            required_elements,
            ..Field::new("a", lists.clone())
        };
        let (format, mut out) = (
            Format::new("avro", "", &Default::default(), vec![field]).unwrap(),
            Vec::new(),
        );
        format
            .encoder()
            .encode(Kind::Insert, &values, &mut out)
            .unwrap();
        assert_eq!(out, record);
        assert_eq!(
            decode(&format, record).unwrap(),
            [Row::insert(values.clone())]
        );
    }
}

#[test]
fn a_truncated_avro_record_is_an_error() {
    let (format, mut record) = (format("avro", 5), Vec::new());
    format
        .encoder()
        .encode(Kind::Insert, &columns().1, &mut record)
        .unwrap();
    for length in 0..record.len() {
        assert!(decode(&format, &record[..length]).is_err(), "{length}");
    }
}

/// White space after the colon keeps the reader from taking its shortcuts.
#[test]
fn compact_json_is_read_like_spaced_json() {
    let values = r#"0 7 007 -7 1.9 1e2 2147483648 999999999999999999 9223372036854775807 9223372036854775808 "" "12" "é\n" "a null"#;
    for data_type in [DataType::Int, DataType::BigInt, DataType::String] {
        for name in ["n", "thirteen_long", "fourteen_bytes"] {
            let fields = [format!("{name}x"), name.to_owned()]
                .map(|name| Field::new(name, data_type.clone()));
            let format = Format::new("json", "", &Default::default(), fields.into()).unwrap();
            let read = |record: String| decode(&format, record.as_bytes()).ok();
            for value in values.split(' ') {
                assert_eq!(
                    read(format!(r#"{{"{name}":{value},"unknown":true}}"#)),
                    read(format!(r#"{{"{name}" : {value} ,"unknown":true}}"#)),
                    "{value} as {data_type}"
                );
            }
        }
    }
}
