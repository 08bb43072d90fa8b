//! The shortcut against the general reader.

use fastrand::Rng;
use serde_json::json;

use super::*;
use crate::files::packed::pack;
use crate::schema::{evolve, new_schema, optional, parse_type};
use crate::topic::input::parse_json;
use crate::topic::json::read_row;

const MEMBERS: &str = r#""id":-2147483648
"id" : "7"
"text":"more than eight bytes, é"
"text":"a\"b\u00e9\ud83d\ude00\n"
"text":""
"text":"null"
"text":-0.10E+2
"text":{"a": [1]}
"text":null
"text":false
"fourteen_bytes":true
"just_13_bytes":1e-3
"price":-12.5
"huge":123456789012345678901234.50
"at":"2024-02-29T23:59:59.123456789+02:00"
"at":1700000000000
"token":"00112233-4455-6677-8899-aabbccddeeff"
"data":"AAE="
"in":{}
"in":{"b":[1,null,0]}
"in":{ "b" : [ ] , "a" : "x" }
"in":{"a":"x","b":"{1,2}","c":null}
"in":{"a":"x","b":[3],"a":"y"}
"rows":[{"n":[[1],[],null]},null,{}]
"map":{"k":1,"l":null,"k":2}
"_kafka":{"offset":1}
"unknown":[null,{}]"#;

fn schema() -> SchemaRef {
    let columns = json!({
        "text": "string", "id": "int", "fourteen_bytes": "boolean", "just_13_bytes": "float",
        "price": "decimal(4,2)",
        "huge": "decimal(30,2)", "at": "timestamptz", "token": "uuid", "data": "fixed[2]",
        "_kafka": {
            "partition": "int", "offset": "long", "timestamp": "timestamptz", "key": "binary",
            "headers": [{"key": "string", "value": "binary"}],
        },
        "in": {"a": "string", "b": ["long"]}, "rows": [{"n": [["int"]]}], "map": "map<string,int>",
    });
    let columns = parse_type(&columns).unwrap().to_struct_type().unwrap();
    new_schema(columns.fields(), &["id".into()]).unwrap().into()
}

fn general(schema: &SchemaRef, record: &Record) -> Option<Vec<u8>> {
    let columns = schema.as_struct().fields();
    let members = parse_json(record.value.as_ref()?).ok()?;
    let mut row = read_row(&members, columns, Encoding::Plain).ok()?;
    for (column, value) in columns.iter().zip(&mut row) {
        if let (ORIGIN, Type::Struct(members)) = (&*column.name, &*column.field_type) {
            *value = origin::describe(record, 3, members.fields());
        }
        conform(column, value).ok()?;
    }
    let mut packed = Vec::new();
    pack(&mut packed, &row);
    Some(packed)
}

fn valid_record(random: &mut Rng) -> Record {
    let count = random.usize(..8);
    let mut members = random.choose_multiple(MEMBERS.lines(), count);
    members.push(r#""id":10"#);
    random.shuffle(&mut members);
    let separator = if random.bool() { "," } else { " ,\n\t" };
    Record {
        value: Some(format!("{{{}}} ", members.join(separator)).into()),
        key: random.bool().then(|| vec![0xff; random.usize(..3)]),
        headers: vec![(b"name".into(), random.bool().then(Vec::new)); random.usize(..3)],
        timestamp: Some(random.i64(-1..3)),
        offset: Some(random.i64(0..)),
    }
}

#[test]
fn members_in_any_order_give_the_same_row() {
    let (schema, mut shortcut, mut random) = (schema(), Shortcut::default(), Rng::with_seed(1));
    for _ in 0..3000 {
        let record = valid_record(&mut random);
        let expected = general(&schema, &record).unwrap();
        assert_eq!(shortcut.read(&schema, &record, 3), Some(&expected[..]));
    }
}

#[test]
fn a_damaged_record_gives_the_same_row_or_none() {
    let (schema, mut shortcut, mut random) = (schema(), Shortcut::default(), Rng::with_seed(2));
    for _ in 0..50_000 {
        let mut record = valid_record(&mut random);
        let text = record.value.as_mut().unwrap();
        let at = random.usize(..text.len());
        let byte = *random
            .choice(b"{}[]\",:\\ \n\x0c\0\xff019-+.eEntf")
            .unwrap();
        match random.u8(..10) {
            0 => text.truncate(at),
            1..4 => text.insert(at, byte),
            4..7 => text[at] = byte,
            _ => _ = text.remove(at),
        }
        let shown = String::from_utf8_lossy(text).into_owned();
        if let Some(row) = shortcut.read(&schema, &record, 3) {
            assert_eq!(Some(row), general(&schema, &record).as_deref(), "{shown}");
        }
    }
}

#[test]
fn it_follows_the_schema() {
    let (schema, mut shortcut) = (schema(), Shortcut::default());
    let wider = r#"{"id":1,"new":2}"#;
    for misfit in ["{}", r#"{"id":null}"#, wider] {
        assert_eq!(shortcut.read(&schema, &Record::new(misfit), 3), None);
    }
    let added = [optional("new", PrimitiveType::Long)];
    let schema = Arc::new(evolve(&schema, 0, &added).unwrap());
    let record = Record::new(wider);
    let expected = general(&schema, &record).unwrap();
    assert_eq!(shortcut.read(&schema, &record, 3), Some(&expected[..]));
}
