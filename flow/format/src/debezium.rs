//! The `debezium-json` format: a change as `before`, `after` and `op`.

use flow_model::{DataType, Field, Kind, Need, Options, Row, Value};

use crate::{Decode, Encode, RecordError, json};

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) json: json::Settings,
    with_schema: bool,
}

impl Settings {
    pub(crate) fn new(prefix: &str, options: &Options, fields: &[Field]) -> Result<Self, String> {
        Ok(Self {
            json: json::Settings::new(prefix, options, fields)?,
            with_schema: options.flag(&format!("{prefix}schema-include"), false)?,
        })
    }
}

#[derive(Debug)]
pub(crate) struct Reader {
    json: json::Reader,
    with_schema: bool,
}

impl Reader {
    pub(crate) fn new(settings: &Settings, fields: &[Field], need: Need) -> Self {
        let row = DataType::Row(fields.into());
        let mut fields = vec![
            Field::new("before", row.clone()),
            Field::new("after", row),
            Field::new("op", DataType::String),
        ];
        let mut need = Need::Fields(vec![need.clone(), need, Need::All]);
        if settings.with_schema {
            fields = vec![Field::new("payload", DataType::Row(fields.into()))];
            need = Need::Fields(vec![need]);
        }
        Self {
            json: json::Reader::new(&settings.json, &fields, &need),
            with_schema: settings.with_schema,
        }
    }
}

impl Decode for Reader {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let mut envelopes = Vec::new();
        self.json.decode(record, &mut envelopes)?;
        for Row { values, .. } in &envelopes {
            let [before, after, Value::String(op)] = (if self.with_schema {
                values[0].as_list()
            } else {
                values
            }) else {
                return Err(RecordError::new("it is missing; 'schema-include' must be true exactly if records have a `payload`").within("op"));
            };
            let kinds: &[Kind] = match op.as_str() {
                "c" | "r" => &[Kind::Insert],
                "u" => &[Kind::UpdateBefore, Kind::UpdateAfter],
                "d" => &[Kind::Delete],
                other => {
                    return Err(
                        RecordError::new(format!("{other:?} is none of c, r, u and d"))
                            .within("op"),
                    );
                }
            };
            for &kind in kinds {
                match if kind.adds() { after } else { before } {
                    Value::List(values) => rows.push(Row {
                        kind,
                        values: values.to_vec(),
                    }),
                    _ if kind.adds() => return Err(RecordError::new("it is null").within("after")),
                    _ => {
                        return Err(RecordError::new(
                            "it is null; a PostgreSQL table needs REPLICA IDENTITY FULL",
                        )
                        .within("before"));
                    }
                }
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Writer(pub(crate) json::Writer);

impl Encode for Writer {
    fn encode(&self, kind: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let (head, tail) = match (kind.adds(), self.0.omits_nulls()) {
            (true, false) => (r#"{"before":null,"after":"#, r#","op":"c"}"#),
            (true, true) => (r#"{"after":"#, r#","op":"c"}"#),
            (false, false) => (r#"{"before":"#, r#","after":null,"op":"d"}"#),
            (false, true) => (r#"{"before":"#, r#","op":"d"}"#),
        };
        out.extend_from_slice(head.as_bytes());
        self.0.encode(kind, values, out)?;
        out.extend_from_slice(tail.as_bytes());
        Ok(())
    }
}
