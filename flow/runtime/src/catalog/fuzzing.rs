//! Seeded fuzzing of what any producer can store with a table. `FLOW_SEEDS` sets the number of inputs.

use flow_format::json::parse_record;
use flow_format::wrapped::fields_of_header;
use flow_model::{SourceType, infinity, jsonb};
use serde_json::json;
use thalweg_client::tables::{DEFINITION, STATE};

use super::stored::{State, Stored};

const TOKENS: [&str; 14] = [
    "'",
    "`",
    "(",
    ")",
    ",",
    "<",
    "-",
    "é",
    "/*",
    ";",
    "e9",
    "0.",
    "9223372036854775807",
    "\\u0000",
];

/// Passes mutations of a valid text to a parser, which returns whether it has accepted one.
fn fuzz(valid: &str, parse: impl Fn(&str) -> bool) {
    assert!(parse(valid), "{valid}");
    for seed in 0..std::env::var("FLOW_SEEDS").map_or(2000, |it| it.parse().unwrap()) {
        let (mut rng, mut text) = (fastrand::Rng::with_seed(seed), valid.to_owned());
        for _ in 0..rng.u8(1..4) {
            let start = text.floor_char_boundary(rng.usize(..=text.len()));
            let end = text.floor_char_boundary(start + (rng.usize(..16) >> rng.u8(..4)));
            let new = match rng.bool() {
                true => TOKENS[rng.usize(..TOKENS.len())].to_owned(),
                false => text[start..end].repeat(rng.usize(..40) >> rng.u8(..6)),
            };
            text.replace_range(start..end, &new);
        }
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| parse(&text)));
        assert!(outcome.is_ok(), "seed {seed}: {text}");
    }
}

fn stored(key: &str, text: &str) -> Stored {
    Stored::parse("t", &[(key.to_owned(), text.to_owned())].into())
}

#[test]
fn an_accepted_definition_declares_only_its_topic() {
    let columns = [("ts", "TIMESTAMP(3)"), ("r", "ROW<a ARRAY<DECIMAL(9, 2)>>")];
    let columns = columns.map(|it| json!({"name": it.0, "type": it.1, "nullable": true}));
    let options = json!({"connector": "kafka", "topic": "t", "format": "debezium-json"});
    let table = json!({"columns": columns, "primary_key": ["ts"], "options": options});
    let watermark = "WATERMARK FOR ts AS ts - INTERVAL '1' SECOND";
    let valid = json!({"name": "t", "table": table, "watermark": watermark});
    fuzz(&valid.to_string(), |text| {
        let definition = stored(DEFINITION, text).definition.unwrap_or_default();
        let Some(published) = definition.table else {
            return false;
        };
        let table = published.to_table(&definition.name).unwrap();
        let declared = flow_sql::outline(&flow_sql::declaration(&table, definition.watermark));
        assert!(
            declared
                .tables
                .iter()
                .all(|it| it.get("topic") == Some("t"))
        );
        flow_kafka::table::TableFormat::parse(&table).is_ok()
    });
}

#[test]
fn an_accepted_state_can_be_stored_again() {
    let valid = State {
        at_ms: 1,
        ..State::starting("job")
    };
    fuzz(&json!(valid).to_string(), |text| {
        stored(STATE, text).state.is_some_and(|state| {
            assert_eq!(
                stored(STATE, &json!(state).to_string()).state.as_ref(),
                Some(&state)
            );
            state.is_overdue()
        })
    });
}

#[test]
fn the_types_and_values_of_a_source_are_read_or_refused() {
    for valid in ["enum('low','it''s', 'high')", "char(10)"] {
        fuzz(valid, |text| {
            let parsed = SourceType::parse(text);
            assert_eq!(
                parsed
                    .as_ref()
                    .and_then(|it| SourceType::of(&it.data_type())),
                parsed
            );
            parsed.is_some()
        });
    }
    fuzz(r#"{"a":"list<decimal(9,2)>"}"#, |text| {
        !fields_of_header(&parse_record(text.as_bytes())).is_empty()
    });
    fuzz(r#"{"b": [1.50, -2e10, 0.0e-3], "a": "x"}"#, |text| {
        jsonb::key(text).is_ok()
    });
    fuzz("-infinity", |text| infinity::parse(text).is_some());
}
