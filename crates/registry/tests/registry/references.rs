//! Several references with one name.

use serde_json::json;

use crate::Topic;

/// A schema whose fields have these names and types. `Flag` stands for the format's boolean.
fn text(format: &str, name: &str, fields: &[(&str, &str)]) -> String {
    let (mut imports, mut members) = (String::new(), Vec::new());
    for (&(field, kind), number) in fields.iter().zip(1..) {
        members.push(match (format, kind) {
            ("AVRO", "Flag") => format!(r#"{{"name": "{field}", "type": "boolean"}}"#),
            ("AVRO", _) => format!(r#"{{"name": "{field}", "type": "{kind}"}}"#),
            ("JSON", "Flag") => format!(r#""{field}": {{"type": "boolean"}}"#),
            ("JSON", _) => format!(r#""{field}": {{"$ref": "{kind}"}}"#),
            (_, "Flag") => format!("bool {field} = {number};"),
            _ => {
                imports += &format!(r#"import "{kind}";"#);
                format!("{kind} {field} = {number};")
            }
        });
    }
    let (list, body) = (members.join(","), members.concat());
    match format {
        "AVRO" => format!(r#"{{"type": "record", "name": "{name}", "fields": [{list}]}}"#),
        "JSON" => format!(r#"{{"properties": {{{list}}}, "additionalProperties": false}}"#),
        _ => format!(r#"syntax = "proto3"; {imports} message {name} {{ {body} }}"#),
    }
}

#[test]
fn the_first_of_two_versions_of_an_indirect_reference_applies() {
    for format in ["AVRO", "JSON", "PROTOBUF"] {
        let mut topic = Topic::default();
        topic.set_level("NONE");
        let mut register = |name, fields: &[(&str, &str)], version| {
            let named = fields.iter().filter(|(_, kind)| *kind != "Flag");
            let references =
                named.map(|(_, it)| json!({"name": it, "subject": it, "version": version}));
            let (schema, references) = (text(format, name, fields), Vec::from_iter(references));
            let body = json!({"schemaType": format, "schema": schema, "references": references});
            topic.submit(name, body).unwrap()
        };
        register("Shared", &[("old", "Flag")], 0);
        register("Shared", &[("new", "Flag")], 0);
        register("A", &[("s", "Shared")], 1);
        register("B", &[("s", "Shared")], 2);
        let old = register("Old", &[("a", "A"), ("b", "B")], 1);
        let new = register("New", &[("b", "B"), ("a", "A")], 1);

        for (version, expected) in [(old, [true, false]), (new, [false, true])] {
            let codec = topic.registry.codec(&version).unwrap();
            let accepted = ["old", "new"].map(|field| {
                let part = json!({"s": {field: true}});
                codec
                    .encode(json!({"a": part, "b": part}).to_string().as_bytes())
                    .is_ok()
            });
            assert_eq!(accepted, expected, "{format}");
            topic.registry.resolved(&version).unwrap();
        }
    }
}

#[test]
fn avro_references_with_one_name_may_define_different_types() {
    let mut topic = Topic::default();
    let mut register = |name, fields: &[(&str, &str)], references| {
        let body = json!({"schema": text("AVRO", name, fields), "references": references});
        topic.submit(name, body).unwrap()
    };
    let to = |subject| json!([{"name": "part", "subject": subject, "version": 1}]);
    register("A", &[("deepest", "Flag")], json!([]));
    register("B", &[("a", "A")], to("A"));
    let version = register("C", &[("b", "B")], to("B"));
    assert!(
        topic
            .registry
            .resolved(&version)
            .unwrap()
            .contains("deepest")
    );
}
