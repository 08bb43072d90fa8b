//! Evolves Avro, Protobuf and JSON schemas at random under each step that hides a field. The secret
//! must not be in a result, a dead letter or a text for the log.

use std::fmt::Write;
use std::sync::Arc;

use fastrand::Rng;
use serde_json::{Map, Value, json};
use thalweg_smartmodule_host::schemas::{
    Codec, Lookup, Relatives, SchemaId, SchemaRef, SchemaSource,
};
use thalweg_smartmodule_host::{Item, OnRefusal, Step};

use super::native::native;
use super::{items, session};

const SECRET: &str = "ann@secret.example";
const FORMATS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];

#[derive(Clone, Debug)]
struct Field {
    name: String,
    aliases: Vec<String>,
    /// It is unique in the schema, and never changes.
    number: u32,
    is_list: bool,
    is_optional: bool,
    /// A field without any holds a text.
    fields: Vec<Field>,
}

const ID: u32 = 1;
const EMAIL: u32 = 2;
const CUSTOMER: u32 = 3;

fn field(name: &str, number: u32, fields: Vec<Field>) -> Field {
    Field {
        name: name.to_owned(),
        aliases: Vec::new(),
        number,
        is_list: false,
        is_optional: false,
        fields,
    }
}

/// The fields among which the one with this number is, and its position.
fn siblings(fields: &mut Vec<Field>, number: u32) -> Option<(&mut Vec<Field>, usize)> {
    match fields.iter().position(|it| it.number == number) {
        Some(at) => Some((fields, at)),
        None => fields
            .iter_mut()
            .find_map(|it| siblings(&mut it.fields, number)),
    }
}

/// What a change asks of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Demand {
    /// Every step has to pass the records.
    Nothing,
    /// A step that follows renames has to.
    Follow,
    /// A step may reject them.
    Guess,
}

/// Changes the schema once. `number` is unused so far.
fn evolve(rng: &mut Rng, format: &str, root: &mut Vec<Field>, number: u32) -> Demand {
    let fresh = format!("f{number}");
    let target = if rng.u8(..4) == 0 { CUSTOMER } else { EMAIL };
    let (fields, at) = siblings(root, target).unwrap();
    match rng.u8(..9) {
        0 => fields.insert(
            rng.usize(..=fields.len()),
            field(&fresh, number, Vec::new()),
        ),
        1 => rng.shuffle(fields),
        2 => fields[at].is_optional ^= true,
        // A rename, after which another field may take the old name if the format can tell.
        change @ 3..=5 => {
            let old = std::mem::replace(&mut fields[at].name, fresh);
            let is_traced = format == "PROTOBUF" || (format == "AVRO" && change != 3);
            fields[at].aliases = Vec::from_iter(is_traced.then(|| old.clone()));
            if is_traced && change == 5 && target == EMAIL {
                fields.push(field(&old, number, Vec::new()));
            }
            return if is_traced {
                Demand::Follow
            } else {
                Demand::Guess
            };
        }
        6 => {
            let moved = fields.remove(at);
            fields.push(field(&fresh, number, vec![moved]));
            return Demand::Guess;
        }
        7 => {
            let moved = fields.remove(at);
            fields.push(field(&fresh, number, Vec::new()));
            // It could not be told from a namesake there.
            let is_taken = |name: &String| {
                root.iter()
                    .any(|it| it.name == *name || it.aliases.contains(name))
            };
            let name = if is_taken(&moved.name) {
                format!("g{number}")
            } else {
                moved.name.clone()
            };
            root.push(Field {
                name,
                aliases: Vec::new(),
                ..moved
            });
            return Demand::Guess;
        }
        _ => {
            fields[at].is_list ^= true;
            return Demand::Guess;
        }
    }
    Demand::Nothing
}

fn avro(name: &str, fields: &[Field]) -> Value {
    let fields = fields.iter().map(|it| {
        let mut ty = if it.fields.is_empty() { json!("string") } else { avro(&format!("T{}", it.number), &it.fields) };
        if it.is_list {
            ty = json!({"type": "array", "items": ty});
        }
        if it.is_optional {
            return json!({"name": it.name, "aliases": it.aliases, "type": ["null", ty], "default": null});
        }
        json!({"name": it.name, "aliases": it.aliases, "type": ty})
    });
    json!({"type": "record", "name": name, "fields": Vec::from_iter(fields)})
}

fn protobuf(name: &str, fields: &[Field]) -> String {
    let mut body = String::new();
    for it in fields {
        let mut ty = "string".to_owned();
        if !it.fields.is_empty() {
            ty = format!("T{}", it.number);
            body += &protobuf(&ty, &it.fields);
        }
        let label = if it.is_list {
            "repeated"
        } else if it.is_optional {
            "optional"
        } else {
            ""
        };
        write!(body, " {label} {ty} {} = {};", it.name, it.number).unwrap();
    }
    format!(" message {name} {{{body} }}")
}

fn json_schema(fields: &[Field]) -> Value {
    let properties = fields.iter().map(|it| {
        let mut ty = if it.fields.is_empty() {
            json!({"type": "string"})
        } else {
            json_schema(&it.fields)
        };
        if it.is_list {
            ty = json!({"type": "array", "items": ty});
        }
        if it.is_optional {
            ty = json!({"oneOf": [{"type": "null"}, ty]});
        }
        (it.name.clone(), ty)
    });
    let required = Vec::from_iter(
        fields
            .iter()
            .filter(|it| !it.is_optional)
            .map(|it| &it.name),
    );
    json!({"type": "object", "properties": Map::from_iter(properties), "required": required})
}

fn value(fields: &[Field]) -> Value {
    let members = fields.iter().map(|it| {
        let one = match it.number {
            _ if !it.fields.is_empty() => value(&it.fields),
            EMAIL => json!(SECRET),
            ID => json!("order-7"),
            _ => json!("other"),
        };
        (
            it.name.clone(),
            if it.is_list { json!([one, one]) } else { one },
        )
    });
    Value::Object(members.collect())
}

/// The versions of a subject, each with its position as its id.
#[derive(Debug)]
struct Subject(Vec<Arc<Codec>>);

impl Subject {
    fn new(format: &str, versions: &[Vec<Field>]) -> Self {
        let compile = |(id, fields): (i32, &Vec<Field>)| {
            let text = match format {
                "AVRO" => avro("Order", fields).to_string(),
                "PROTOBUF" => format!("syntax = \"proto3\";{}", protobuf("Order", fields)),
                _ => json_schema(fields).to_string(),
            };
            Codec::compile(id, format, &text, &[]).unwrap()
        };
        let codecs = Vec::from_iter((0..).zip(versions).map(compile));
        let outlines = Vec::from_iter(codecs.iter().map(|it| Arc::clone(it.outline())));
        let related = codecs.into_iter().enumerate().map(|(at, codec)| {
            Arc::new(codec.with_relatives(Relatives {
                earlier: outlines[..at].to_vec(),
                later: outlines[at + 1..].to_vec(),
            }))
        });
        Self(related.collect())
    }
}

impl SchemaSource for Subject {
    fn find(&self, schema: SchemaRef) -> Lookup {
        let codec = self
            .0
            .iter()
            .find(|it| SchemaId::Id(it.id()) == schema.id());
        Ok(Arc::<Codec>::clone(codec.unwrap()))
    }
}

fn has(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

/// The steps that hide the field at a path, each with the most that a change may ask of it. `jq`
/// cannot start its process from this program, so only its dead letters are seen.
fn hiding_steps(path: &str) -> Vec<(Vec<Step>, Option<Demand>)> {
    let mask = || native("mask-json", &[("field", path)]);
    let keep = || native("keep-json", &[("fields", "id")]);
    let jq = |filter: String| native("jq", &[("filter", &filter)]);
    let reject = || native("filter-json", &[("field", "absent"), ("exists", "true")]);
    vec![
        (vec![mask()], Some(Demand::Follow)),
        (vec![keep()], Some(Demand::Guess)),
        (vec![reject(), mask()], None),
        (vec![reject(), keep()], None),
        (vec![reject(), jq(format!("del(.{path})"))], None),
        (vec![reject(), jq(format!(".{path} = \"\""))], None),
        (vec![reject(), jq("{id}".to_owned())], None),
    ]
}

#[test]
fn no_evolution_of_a_schema_reveals_a_hidden_field() {
    let seeds = std::env::var("THALWEG_EVOLUTION_SEEDS").map_or(40, |it| it.parse().unwrap());
    let (mut passed, mut rejected) = (0, 0);
    for (seed, format) in (0..seeds).flat_map(|seed| FORMATS.map(|format| (seed, format))) {
        let mut rng = Rng::with_seed(seed);
        let (email, name) = (
            field("email", EMAIL, Vec::new()),
            field("name", 4, Vec::new()),
        );
        let id = field("id", ID, Vec::new());
        let (path, mut fields) = if rng.bool() {
            (
                "email",
                vec![id, email, field("customer", CUSTOMER, vec![name])],
            )
        } else {
            (
                "customer.email",
                vec![id, field("customer", CUSTOMER, vec![name, email])],
            )
        };
        let (mut versions, mut demands) = (vec![fields.clone()], vec![Demand::Nothing]);
        for number in 10..14 {
            let demand = evolve(&mut rng, format, &mut fields, number);
            demands.push(demand.max(*demands.last().unwrap()));
            versions.push(fields.clone());
        }
        let subject = Arc::new(Subject::new(format, &versions));

        for (steps, endured) in hiding_steps(path) {
            let names = Vec::from_iter(steps.iter().map(|it| it.name().to_owned()));
            let mut session = session(steps);
            session.set_schemas(Some(Arc::<Subject>::clone(&subject)));
            for (at, fields) in versions.iter().enumerate() {
                let case =
                    format!("seed {seed}, {format}, {names:?}, version {at} of {versions:?}");
                let record = subject.0[at]
                    .encode(value(fields).to_string().as_bytes())
                    .unwrap();
                assert!(has(&record, SECRET), "{case}");
                let item = Item {
                    value: Some(record.into()),
                    ..items(&[""]).remove(0)
                };
                let (output, letters) = session
                    .run_keeping_refused(vec![item], OnRefusal::LeaveOut)
                    .unwrap();

                let texts = output.refused.iter().map(|it| it.discreet_text.clone());
                let texts = Vec::from_iter(texts.chain(session.take_tally().last_error));
                assert!(texts.iter().all(|it| !it.contains(SECRET)), "{case}");
                for item in output.items.iter().chain(&letters) {
                    assert!(!has(item.value.as_deref().unwrap(), SECRET), "{case}");
                }
                assert_eq!(output.items.len() + letters.len(), 1, "{case}");
                if endured.is_some_and(|it| demands[at] <= it) {
                    let result = output.items.first().and_then(|it| it.value.as_deref());
                    assert!(
                        result.is_some_and(|it| has(it, "order-7")),
                        "{texts:?}: {case}"
                    );
                    passed += 1;
                }
                rejected += usize::from(endured.is_some() && output.items.is_empty());
            }
        }
    }
    assert!(
        passed > 0 && rejected > 0,
        "{passed} passed, {rejected} rejected"
    );
}
