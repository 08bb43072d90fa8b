//! The `avro-confluent` and `debezium-avro-confluent` formats.

use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::schema::{Names, ResolvedSchema};
use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;
use flow_model::{DataType, Field, Kind, Need, Options, Row, Value};

use super::avro_read::Resolution;
use super::avro_write::to_datum;
use super::avro_writer_schema::{escape, reduce};
use super::{Binding, Framing, Registered, registry_option, setup_error};
use crate::{Decode, Encode, RecordError, avro, debezium};

/// A schema, with the named types in it and in its references.
#[derive(Clone, Debug)]
pub(crate) struct Parsed {
    pub(crate) root: Schema,
    pub(super) references: Vec<Schema>,
    names: Names,
}

impl Parsed {
    pub(crate) fn new(text: &str, references: &[String]) -> Result<Self, String> {
        let parse = || {
            let (root, references) = Schema::parse_str_with_list(text, references)?;
            let all =
                ResolvedSchema::new_with_schemata(references.iter().chain([&root]).collect())?;
            let names = all.get_names().iter();
            let names = names.map(|(name, schema)| (name.clone(), (*schema).clone()));
            Ok(Self {
                names: names.collect(),
                root,
                references,
            })
        };
        parse().map_err(|cause: apache_avro::Error| cause.to_string())
    }

    /// Parses as much of a writer's schema as decoding needs. With `has_raw_strings`, strings are
    /// bytes.
    pub(crate) fn of_writer(
        registered: &Registered,
        has_raw_strings: bool,
    ) -> Result<Self, String> {
        let references = registered.references.iter();
        let references = references.map(|(_, text)| reduce(text, has_raw_strings));
        let references = references.collect::<Result<Vec<_>, _>>()?;
        Self::new(&reduce(&registered.text, has_raw_strings)?, &references)
    }

    /// The definition of a type that is used by name.
    pub(crate) fn definition<'s>(&'s self, schema: &'s Schema) -> &'s Schema {
        match schema {
            Schema::Ref { name } => self.names.get(name).unwrap_or(schema),
            other => other,
        }
    }
}

/// An Avro format that is bound to a registry and to a table's columns.
#[derive(Debug)]
pub(crate) struct ConfluentAvro {
    framing: Framing<Resolution>,
    /// The columns, or Debezium's envelope around them.
    row_type: DataType,
    pub(crate) is_debezium: bool,
    /// The text of the table's schema and its parsed form. Reading works also if the columns have none.
    own: Result<(String, Parsed), String>,
}

impl ConfluentAvro {
    pub(crate) fn header_ids(&self) -> super::HeaderIds {
        super::HeaderIds::new(Some(Arc::clone(&self.framing.registry)))
    }

    pub(crate) fn new(
        prefix: &str,
        options: &Options,
        fields: &[Field],
        binding: Binding,
        is_debezium: bool,
    ) -> Result<Self, String> {
        let fields: Arc<[Field]> = match is_debezium {
            true => debezium::envelope(fields).into(),
            false => fields.into(),
        };
        let row_type = DataType::Row(Arc::clone(&fields));
        let parse = |text: String| Parsed::new(&text, &[]).map(|parsed| (text, parsed));
        let derived = avro::derived_schema(prefix, options, &row_type);
        let own = match registry_option(options, prefix, "schema") {
            Some(text) => Ok(parse(text.to_owned())
                .and_then(|own| check_columns(&own.1.root, &fields).map(|()| own))
                .map_err(|cause| format!("option '{prefix}schema': {cause}"))?),
            None => derived.and_then(|text| {
                parse(text).map_err(|cause| format!("the columns have no Avro schema: {cause}; a name may have only letters, digits and `_`"))
            }),
        };
        Ok(Self {
            framing: Framing::new("AVRO", prefix, options, binding),
            row_type,
            is_debezium,
            own,
        })
    }

    /// A reader of records with any of these fields, from the same registry.
    pub(crate) fn for_keys(&self, fields: Vec<Field>) -> Self {
        let binding = Binding {
            registry: Arc::clone(&self.framing.registry),
            default_subject: None,
        };
        Self {
            framing: Framing::new("AVRO", "", &Options::default(), binding),
            row_type: DataType::Row(fields.into()),
            is_debezium: false,
            own: Err("keys are only read".to_owned()),
        }
    }

    /// Returns a reader of changes to these columns that converts only what `need` asks of an old row.
    pub(crate) fn with_old_rows(&self, columns: &[Field], need: &Need) -> Self {
        // No writer has a field without a name, so such a column is NULL.
        let old = columns
            .iter()
            .enumerate()
            .map(|(at, it)| match need.field(at).any() {
                true => it.clone(),
                false => Field::new("", DataType::Null),
            });
        let mut envelope = debezium::envelope(columns);
        envelope[0].data_type = DataType::Row(old.collect());
        Self {
            is_debezium: true,
            own: self.own.clone(),
            ..self.for_keys(envelope)
        }
    }

    pub(crate) fn register(&self) -> Result<(), RecordError> {
        let (text, _) = self.own.as_ref().map_err(setup_error)?;
        self.framing.start(text, &mut Vec::new())
    }

    pub(crate) fn check_writable(&self) -> Result<(), String> {
        self.own.as_ref()?;
        self.framing.subject.as_ref()?;
        Ok(())
    }
}

fn check_columns(schema: &Schema, fields: &[Field]) -> Result<(), String> {
    let Schema::Record(record) = schema else {
        return Ok(());
    };
    let is_missing = |field: &&Field| record.fields.iter().all(|it| it.name != field.name);
    match fields.iter().find(is_missing) {
        Some(field) => Err(format!("it has no field for the column `{}`", field.name)),
        None => Ok(()),
    }
}

impl ConfluentAvro {
    /// Returns how a record is read, and its bytes after the id of its schema.
    fn open<'r>(&self, record: &'r [u8]) -> Result<(Arc<Resolution>, &'r [u8]), RecordError> {
        self.framing.open(record, |registered| {
            let reader = self.own.as_ref().ok().map(|(_, parsed)| parsed);
            Ok(Resolution::new(
                Parsed::of_writer(registered, false)?,
                Parsed::of_writer(registered, true)?,
                reader,
                &self.row_type,
            ))
        })
    }

    /// See [`crate::Format::amend`]. The record keeps its schema. Returns `None` if `own` has all its fields.
    pub(crate) fn amend(
        &self,
        earlier: &[u8],
        own: &[u8],
        row: &[Value],
        changed: &[&str],
    ) -> Result<Option<Vec<u8>>, RecordError> {
        let (resolution, payload) = self.open(earlier)?;
        let (prefix, writer) = (
            &earlier[..earlier.len() - payload.len()],
            &resolution.writer,
        );
        let (Schema::Record(record), DataType::Row(columns), false) =
            (&writer.root, &self.row_type, own.starts_with(prefix))
        else {
            return Ok(None);
        };
        let column_of = |field: &str| columns.iter().position(|it| escape(&it.name) == field);
        let rewrite = || {
            let Datum::Record(mut members) = resolution.datum(payload).ok()? else {
                return None;
            };
            for (field, (_, datum)) in record.fields.iter().zip(&mut members) {
                if let Some(at) = column_of(&field.name)
                    .filter(|at| changed.contains(&columns[*at].name.as_str()))
                {
                    *datum =
                        to_datum(&row[at], &columns[at].data_type, &field.schema, writer).ok()?;
                }
            }
            let mut bytes = prefix.to_vec();
            let schemas = writer.references.iter().chain([&writer.root]).collect();
            let encoder = GenericDatumWriter::builder(&writer.root)
                .schemata(schemas)
                .ok()?
                .validate(false)
                .build()
                .ok()?;
            encoder
                .write_value_ref(&mut bytes, &Datum::Record(members))
                .ok()?;
            // The schema may lack a changed column, or have a narrower type for it.
            (*resolution.read(&bytes[prefix.len()..]).ok()? == *row).then_some(bytes)
        };
        match (
            rewrite(),
            record
                .fields
                .iter()
                .find(|it| column_of(&it.name).is_none()),
        ) {
            (None, Some(field)) => Err(RecordError::new(format!(
                "its schema cannot hold the new values, and the table's would lose its field `{}`; add that column with ALTER TABLE",
                field.name
            ))),
            (amended, _) => Ok(amended),
        }
    }
}

impl Decode for Arc<ConfluentAvro> {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let (resolution, payload) = self.open(record)?;
        match &resolution.read(payload)?[..] {
            [before, after, op] if self.is_debezium => {
                debezium::push_change(op.as_str(), [before, after], &[], rows)?
            }
            values => rows.push(Row::insert(values.to_vec())),
        }
        Ok(())
    }
}

impl Encode for Arc<ConfluentAvro> {
    fn encode(&self, kind: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let (text, schema) = self.own.as_ref().map_err(setup_error)?;
        let row = Value::List(values.into());
        let row = match (self.is_debezium, kind.adds()) {
            (false, _) => row,
            (true, true) => Value::from_iter([Value::Null, row, "c".into()]),
            (true, false) => Value::from_iter([row, Value::Null, "d".into()]),
        };
        let datum = to_datum(&row, &self.row_type, &schema.root, schema)?;
        self.framing.start(text, out)?;
        GenericDatumWriter::builder(&schema.root)
            .validate(false)
            .build()
            .and_then(|writer| writer.write_value_ref(out, &datum))
            .map(drop)
            .map_err(RecordError::new)
    }
}
