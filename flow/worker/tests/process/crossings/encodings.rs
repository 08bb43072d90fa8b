//! An order in each encoding, written without the product's codecs. All bytes are ASCII, so that
//! every way can carry them as text.

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Order {
    pub(super) n: u8,
    pub(super) product: &'static str,
    pub(super) card: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Value {
    Order(Order),
    Tombstone,
    /// An order that would pass the filters, without its last byte.
    Malformed,
}

pub(super) struct Encoding {
    pub(super) name: &'static str,
    /// SQL has no format that writes JSON Schema, so it writes those records as `raw` bytes.
    pub(super) sql_format: &'static str,
    /// The schema's type and text.
    pub(super) schema: Option<(&'static str, &'static str)>,
    pub(super) payload: fn(Order) -> String,
}

const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "n", "type": "int"},
    {"name": "product", "type": "string"}, {"name": "card", "type": "string"}]}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; message Order { int32 n = 1; string product = 2; string card = 3; }"#;
const JSON_SCHEMA: &str = r#"{"type": "object", "properties": {"n": {"type": "integer"},
    "product": {"type": "string"}, "card": {"type": "string"}}}"#;

pub(super) const ENCODINGS: [Encoding; 4] = [
    Encoding {
        name: "avro",
        sql_format: "avro-confluent",
        schema: Some(("AVRO", AVRO)),
        payload: avro,
    },
    Encoding {
        name: "protobuf",
        sql_format: "protobuf-confluent",
        schema: Some(("PROTOBUF", PROTOBUF)),
        payload: protobuf,
    },
    Encoding {
        name: "json_schema",
        sql_format: "raw",
        schema: Some(("JSON", JSON_SCHEMA)),
        payload: json,
    },
    Encoding {
        name: "json",
        sql_format: "json",
        schema: None,
        payload: json,
    },
];

fn avro(Order { n, product, card }: Order) -> String {
    let [n, first, second] =
        [n, product.len() as u8, card.len() as u8].map(|it| char::from(2 * it));
    format!("{n}{first}{product}{second}{card}")
}

fn protobuf(Order { n, product, card }: Order) -> String {
    let [n, first, second] = [n, product.len() as u8, card.len() as u8].map(char::from);
    format!("\0\x08{n}\x12{first}{product}\x1a{second}{card}")
}

fn json(Order { n, product, card }: Order) -> String {
    format!(r#"{{"n":{n},"product":"{product}","card":"{card}"}}"#)
}

impl Encoding {
    /// The bytes after the schema id.
    pub(super) fn payload(&self, value: Value) -> Option<String> {
        match value {
            Value::Order(order) => Some((self.payload)(order)),
            Value::Tombstone => None,
            Value::Malformed => {
                let mut cut = (self.payload)(Order {
                    n: 9,
                    product: "milk",
                    card: "41112222",
                });
                cut.pop();
                Some(cut)
            }
        }
    }

    /// Compares what follows the schema ids, because SQL registers a schema of its own.
    pub(super) fn assert_same(&self, found: &[Option<String>], expected: &[Value], context: &str) {
        let start = if self.schema.is_some() { 5 } else { 0 };
        let found = found
            .iter()
            .map(|it| Some(it.as_ref()?[start..].to_owned()));
        let expected = expected.iter().map(|it| self.payload(*it));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{context}");
    }
}
