//! Fuzzes schema registration, and the encoding and decoding of records with a schema.

use base64ct::{Base64, Encoding};
use thalweg_registry::{Part, Registry, Schema, Submission, Version};

use super::{Target, no_checksum};
use crate::{Rng, with_memory_limit};

/// Memory for compiled patterns, and for the descriptors that every Protobuf file has.
const MEMORY_BYTES: usize = 96 << 20;

pub(super) const SCHEMAS: Target = Target {
    name: "schemas",
    make: generate_schema,
    repair: no_checksum,
    take: check_schema,
};

pub(super) const RECORDS: Target = Target {
    name: "schema-records",
    make: generate_record,
    repair: no_checksum,
    take: check_record,
};

/// A schema type, a schema, and a valid value.
const SEEDS: [(&str, &str, &str); 3] = [
    (
        "AVRO",
        r#"{"type":"record","name":"a.R","aliases":["b.Q"],"fields":[{"name":"e","type":{"type":"enum","name":"E","symbols":["A"]},"default":"A"},{"name":"u","type":["null","R","double",{"type":"map","values":"E"}],"default":null},{"name":"d","type":{"type":"fixed","name":"D","size":5,"logicalType":"decimal","precision":9,"scale":2}},{"name":"t","type":{"type":"array","items":{"type":"long","logicalType":"timestamp-nanos"}}}]}"#,
        r#"{"u":{"d":1e2,"t":[-1],"u":{"k":"A"}},"d":"-12.5","t":["2026-01-31T13:45:00.25+01:00"]}"#,
    ),
    (
        "JSON",
        r##"{"$id":"a/b","properties":{"a":{"$ref":"#/$defs/%61"},"b":{"enum":[1,"é"]}},"patternProperties":{"^x{2,9}":false},"required":["a"],"$defs":{"a":{"oneOf":[{"$ref":"#","type":"object"},{"items":[{"maximum":1e3,"multipleOf":2}],"uniqueItems":true}]}}}"##,
        r#"{"a":[8000,"x"],"b":"é","xy":null}"#,
    ),
    (
        "PROTOBUF",
        r#"package p; import "google/protobuf/any.proto"; message M { map<int32, M> m = 1; optional group G = 2 { optional E e = 1 [default = A]; } oneof o { string s = 3 [deprecated = true]; } reserved 7 to 9; repeated sint64 n = 4; optional google.protobuf.Any a = 5; } enum E { A = 0; }"#,
        r#"{"m":{"1":{"s":"é"}},"g":{"e":"A"},"n":["-5",7],"a":{"@type":"x/p.M","n":[1]}}"#,
    ),
];

/// The seed that an input's first byte selects. Kind 3 is the Protobuf schema again, sent as a
/// descriptor.
fn seed(kind: u8) -> (&'static str, &'static str, &'static str) {
    SEEDS[usize::from(kind % 4).min(2)]
}

fn register(registry: &mut Registry, subject: &str, format: &str, text: String) -> Option<Version> {
    let schema = Schema {
        schema_type: (format != "AVRO").then(|| format.to_owned()),
        references: Vec::new(),
        metadata: None,
        rule_set: None,
        schema: text,
    };
    let submission = Submission {
        schema,
        id: None,
        version: None,
    };
    let version = registry.register(subject, &submission, false).ok()?.reply;
    registry.insert(version.clone());
    Some(version)
}

fn seeded(kind: u8) -> (Registry, Version) {
    let (mut registry, (format, text, _)) = (Registry::default(), seed(kind));
    let version = register(&mut registry, "seed", format, text.to_owned());
    (registry, version.expect("the seeds are valid"))
}

fn generate_schema(rng: &mut Rng) -> Vec<u8> {
    let kind = [0, 1, 2, 3][rng.below(4)];
    if kind < 3 {
        return [&[kind], seed(kind).1.as_bytes()].concat();
    }
    let (registry, version) = seeded(kind);
    let descriptor = registry
        .serialized(&version)
        .expect("it was compiled before");
    [
        vec![kind],
        Base64::decode_vec(&descriptor).expect("it is base64"),
    ]
    .concat()
}

fn check_schema(input: &[u8]) {
    let Some((&kind, bytes)) = input.split_first() else {
        return;
    };

    let text = match kind % 4 {
        3 => Base64::encode_string(bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };

    with_memory_limit(MEMORY_BYTES, || {
        let (mut registry, _) = seeded(kind);
        let Some(stored) = register(&mut registry, "s", seed(kind).0, text) else {
            return;
        };
        registry
            .check("seed", &stored.schema, None)
            .expect("a stored schema can be compared");
        let codec = registry.codec(&stored).expect("a stored schema compiles");
        let _samples = registry.samples(&stored);
        if let Ok(data) = codec.encode(seed(kind).2.as_bytes()) {
            let framed = Part::Value.split(&data, [].into_iter());
            let _decoded = codec.decode(&framed.expect("it has the prefix"));
        }
    });
}

fn generate_record(rng: &mut Rng) -> Vec<u8> {
    let kind = [0, 1, 2][rng.below(3)];
    let mut data = seed(kind).2.as_bytes().to_vec();
    if rng.below(2) == 0 {
        let (registry, version) = seeded(kind);
        let codec = registry.codec(&version).expect("the seeds compile");
        data = codec.encode(&data).expect("the values fit");
    }
    [vec![kind], data].concat()
}

/// Uses the input both as JSON to encode and as a record to decode.
fn check_record(input: &[u8]) {
    let Some((&kind, bytes)) = input.split_first() else {
        return;
    };
    let (registry, version) = seeded(kind);
    let codec = registry.codec(&version).expect("the seeds compile");
    let decode = |data: &[u8]| codec.decode(&Part::Value.split(data, [].into_iter())?);
    with_memory_limit(MEMORY_BYTES, || {
        let _decoded = decode(bytes);
        if let Ok(framed) = Part::Value.split(bytes, [].into_iter()) {
            let _skipped = codec.decode_along(&framed, &[String::new()]);
            let _rewritten = codec.rewrite(&framed, b"null", seed(kind).2.as_bytes());
        }
        if let Ok(data) = codec.encode(bytes) {
            let json = decode(&data).expect("an encoded record decodes");
            let again = codec.encode(&json).expect("a decoded record encodes");
            // Protobuf's maps have no order.
            assert!(again == data || (seed(kind).0 == "PROTOBUF" && again.len() == data.len()));
        }
    });
}
