//! Topics that Confluent's registry, Karapace or Redpanda has written.

use std::fmt::Display;

use serde_json::{Value, json};
use thalweg_registry::Record;

use crate::{Topic, submission};

const INT: &str = r#""int""#;
const LONG: &str = r#""long""#;

/// How each spells the key of version 1 of `s`, and that of the global config.
const SPELLINGS: [[&str; 2]; 3] = [
    [
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":0}"#,
        r#"{"keytype":"CONFIG","magic":0}"#,
    ],
    [
        r#"{"subject":"s","version":1,"magic":1,"keytype":"SCHEMA"}"#,
        r#"{"subject":null,"magic":0,"keytype":"CONFIG"}"#,
    ],
    [
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":2}"#,
        r#"{"keytype":"CONFIG","seq":1,"node":2,"magic":0}"#,
    ],
];

fn version(subject: &str, id: i32, text: &str) -> Value {
    json!({"subject": subject, "version": 1, "id": id, "schema": text})
}

impl Topic {
    fn write(&mut self, key: impl Display, value: impl Display) {
        self.append(Record {
            key: key.to_string(),
            value: Some(value.to_string()),
        });
    }

    fn write_version(&mut self, value: &Value, seq: Option<i64>) {
        let key = json!({"keytype": "SCHEMA", "subject": value["subject"], "version": 1, "magic": 1, "seq": seq});
        self.write(key, value);
    }

    fn take_over(&mut self) {
        self.apply(|it| it.set_mode("", Some("READWRITE"), true))
            .unwrap();
    }

    fn live(&self) -> Vec<(&str, i32)> {
        let live = self.registry.all().filter(|it| !it.deleted);
        live.map(|it| (&*it.subject, it.id)).collect()
    }
}

#[test]
fn deletions_survive_compaction_with_any_foreign_key_format() {
    for [schema, config] in SPELLINGS {
        let mut topic = Topic::default();
        topic.write(schema, version("s", 7, INT));
        topic.write(config, json!({"compatibilityLevel": "NONE"}));
        topic.take_over();
        assert_eq!(topic.live(), [("s", 7)]);
        topic.apply(|it| it.delete_subject("s", false)).unwrap();
        topic.compact();
        topic.apply(|it| it.delete_subject("s", true)).unwrap();
        topic.apply(|it| it.delete_config("")).unwrap();
        topic.compact();
        assert_eq!(topic.registry.all().count(), 0, "{schema}");
        assert_eq!(
            topic.registry.config("", false).unwrap()["compatibilityLevel"],
            "BACKWARD"
        );
        assert_eq!(topic.register("s", "AVRO", INT).unwrap().id, 8);
    }
}

#[test]
fn deletion_records_of_other_registries_are_applied() {
    let mut topic = Topic::default();
    for (subject, id) in [("s", 1), ("t", 2), ("u", 3), (":.x:t", 1)] {
        topic.write_version(&version(subject, id, INT), None);
    }
    topic.write(SPELLINGS[1][0], "");
    for (subject, last) in [("t", None), (":.x:t", Some(1))] {
        let key = json!({"keytype": "DELETE_SUBJECT", "subject": subject, "magic": 0});
        topic.write(key, json!({"subject": subject, "version": last}));
    }
    topic.write(
        json!({"keytype": "CLEAR_SUBJECT", "subject": ":.x:", "magic": 0}),
        "{}",
    );
    topic.write(
        json!({"keytype": "CONTEXT", "tenant": "default", "context": ".x", "magic": 0}),
        "{}",
    );
    assert_eq!(topic.live(), [("u", 3)]);
    assert_eq!(topic.registry.all().count(), 2);
}

#[test]
fn a_write_that_lost_a_race_in_redpanda_is_ignored_also_in_a_copy() {
    for shift in [0, 40] {
        let mut topic = Topic::default();
        topic.write_version(&version("s", 1, INT), Some(shift));
        topic.write_version(&version("s", 1, LONG), Some(shift));
        topic.write_version(&version("t", 2, LONG), Some(shift + 2));
        assert_eq!(topic.live(), [("s", 1), ("t", 2)]);
        assert_eq!(
            topic
                .registry
                .iter_with_id(1, "")
                .next()
                .unwrap()
                .schema
                .schema,
            INT
        );
    }
}

#[test]
fn the_first_schema_keeps_an_id_that_was_given_twice() {
    let mut topic = Topic::default();
    topic.write_version(&version("s", 1, INT), None);
    topic.write_version(&version("t", 1, r#"{"type": "int"}"#), None);
    let value = version("a", 1, LONG).to_string();
    let key = br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#;
    assert!(
        topic
            .registry
            .replay(2, None, key, Some(value.as_bytes()))
            .is_err()
    );
    assert_eq!(topic.live(), [("s", 1), ("t", 1)]);
}

#[test]
fn a_schema_that_we_cannot_parse_is_found_by_its_text() {
    let mut topic = Topic::default();
    let mut stored = version("s", 5, "edition = \"2023\";\nmessage A {}\n");
    stored["schemaType"] = "PROTOBUF".into();
    topic.write_version(&stored, None);
    let schema = submission(stored.clone()).schema;
    assert_eq!(
        topic
            .registry
            .lookup("s", &schema, false, false)
            .unwrap()
            .id,
        5
    );
    assert_eq!(
        topic.register("s", "PROTOBUF", &schema.schema).unwrap().id,
        5
    );
}

#[test]
fn metadata_and_rules_keep_their_guid_and_pass_to_the_next_version() {
    let mut topic = Topic::default();
    let mut stored = version("s", 5, INT);
    stored["metadata"] = json!({"properties": {"b": "2", "a": "1"}, "tags": {"f": ["B", "A"]}});
    stored["ruleSet"] = json!({"domainRules": [{"name": "r", "type": "ENCRYPT", "tags": ["PII"], "params": {"k": "v"}, "disabled": true}]});
    topic.write_version(&stored, None);
    topic.take_over();
    // The MD5 of `"int"`, 1, `fABa1b2`, 1, `rTRANSFORMWRITEREADENCRYPTPIIkv`, 1.
    assert_eq!(
        topic
            .registry
            .iter_with_guid("25e36bce-c540-d209-58c4-b2466efdcb6e")
            .count(),
        1
    );
    stored["metadata"]["sensitive"] = Value::Null;
    assert_eq!(topic.submit("s", stored.clone()).unwrap().id, 5);
    let next = topic.register("s", "AVRO", LONG).unwrap().schema;
    assert_eq!(next.rule_set.unwrap(), stored["ruleSet"]);
    assert_eq!(next.metadata.unwrap()["properties"]["a"], "1");
}

#[test]
fn the_global_context_configures_all_others() {
    let mut topic = Topic::default();
    let key = json!({"keytype": "CONFIG", "subject": ":.__GLOBAL:", "magic": 0});
    topic.write(key, json!({"compatibilityLevel": "FULL"}));
    topic.take_over();
    let levels = |topic: &Topic| {
        ["s", ":.x:s"]
            .map(|it| topic.registry.config(it, true).unwrap()["compatibilityLevel"].clone())
    };
    assert_eq!(levels(&topic), ["FULL", "FULL"]);
    let changes = json!({"compatibility": "NONE", "alias": "", "validateFields": false});
    topic
        .apply(|it| it.set_config("", changes.as_object().unwrap()))
        .unwrap();
    assert_eq!(levels(&topic), ["NONE", "FULL"]);
}
