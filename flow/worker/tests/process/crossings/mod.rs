//! Crosses the ways to write, the encodings, the transforms and the ways to read. Each acknowledged
//! record is delivered with the right value, or is counted as filtered or failed.

mod encodings;
mod fluvio;
mod ways;

use serde_json::json;

use self::encodings::{ENCODINGS, Encoding, Order, Value};
use self::ways::{Rig, WAYS, Way};

const STEPS: &str = "filter-json(field: product, equals: tea, not: true) \
    | jq(filter: 'select(.n % 10 != 3)') | mask-json(field: card, keep-last: 4)";

/// The values that one way writes. Fluvio has no tombstones, and an `INSERT` has only rows.
fn input(way: Way) -> Vec<Value> {
    let order = |n, product| {
        Value::Order(Order {
            n: way as u8 * 10 + n,
            product,
            card: "41112222",
        })
    };
    let mut values = vec![order(1, "coffee"), order(2, "tea"), order(3, "coffee")];
    values.extend((way != Way::Sql).then_some(Value::Malformed));
    values.extend((way != Way::Sql && way != Way::Fluvio).then_some(Value::Tombstone));
    values.push(order(4, "milk"));
    values
}

/// What [`STEPS`] make of a value.
fn transformed(value: &Value) -> Option<Value> {
    match *value {
        Value::Order(order) if order.product == "tea" || order.n % 10 == 3 => None,
        Value::Order(order) => Some(Value::Order(Order {
            card: "***2222",
            ..order
        })),
        Value::Tombstone => Some(Value::Tombstone),
        Value::Malformed => None,
    }
}

#[test]
fn every_acknowledged_record_is_delivered_or_counted() {
    let mut rig = Rig::start();
    let written = Vec::from_iter(WAYS.into_iter().flat_map(input));
    let passed = Vec::from_iter(written.iter().filter_map(transformed));
    let failed = written.iter().filter(|it| **it == Value::Malformed).count();
    let counts = [
        written.len(),
        passed.len(),
        written.len() - passed.len() - failed,
        failed,
    ];
    let topics = |encoding: &Encoding| {
        ["none", "produce", "view"].map(|it| format!("{}_{it}", encoding.name))
    };

    for encoding in &ENCODINGS {
        let [plain, on_produce, view] = topics(encoding);
        rig.create(&plain, &json!({}));
        rig.create(
            &on_produce,
            &json!({"produce.transforms": STEPS, "produce.errors.tolerance": "all"}),
        );
        rig.create(
            &view,
            &json!({"view.source": plain, "view.transforms": STEPS, "view.errors.tolerance": "all"}),
        );
        for topic in [&plain, &on_produce] {
            let prefix = rig.register(topic, encoding);
            for way in WAYS {
                rig.write(way, topic, encoding, &prefix, &input(way));
            }
        }
        rig.assert_counts(&on_produce, "produce", counts);
    }

    // The first view is read by a broker that has loaded no schema.
    rig.broker.restart();
    let _worker = rig.flow("worker");
    for encoding in &ENCODINGS {
        let [plain, on_produce, view] = topics(encoding);
        for (topic, expected) in [(&view, &passed), (&on_produce, &passed), (&plain, &written)] {
            for way in WAYS {
                rig.assert_read(way, topic, encoding, expected);
            }
        }
        rig.assert_counts(&view, "view", counts);

        let is_coffee =
            |value: &Value| matches!(value, Value::Order(order) if order.product == "coffee");
        let rest = Vec::from_iter(passed.iter().copied().filter(|it| !is_coffee(it)));
        rig.assert_own_filters_drop_coffee(&view, encoding, &rest);
        rig.assert_counts(
            &view,
            "client",
            [passed.len(), rest.len(), passed.len() - rest.len(), 0],
        );
    }
}

#[test]
fn a_connectors_mask_follows_a_protobuf_field_whose_name_another_has_taken() {
    let rig = Rig::start();
    let [_, first, ..] = ENCODINGS;
    rig.create("orders", &json!({}));
    rig.register("orders", &first);
    let renamed = r#"syntax = "proto3";
        message Order { int32 n = 1; string product = 2; string number = 3; string card = 4; }"#;
    let second = Encoding {
        schema: Some(("PROTOBUF", renamed)),
        ..first
    };
    let prefix = rig.register("orders", &second);
    let order = |card| {
        [Value::Order(Order {
            n: 1,
            product: "milk",
            card,
        })]
    };
    rig.write(Way::Kafka, "orders", &second, &prefix, &order("41112222"));
    let found = rig.copy_through("orders", "[{uses: mask-json, with: {field: card}}]");
    // Field 3 is masked, and so is the empty text of field 4, which now has the name.
    let masked = format!("{prefix}\0\x08\x01\x12\x04milk\x1a\x03***\x22\x03***");
    assert_eq!(found, [Some(masked)]);
}
