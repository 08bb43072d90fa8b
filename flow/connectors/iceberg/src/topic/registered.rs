//! Decodes each record with the schema that it names in a registry.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::rc::Rc;
use std::sync::Arc;

use flow_connector_api::{Error, Record, Result};
use flow_format::{
    Binding, Decoder, Fault, Format, HeaderIds, RecordError, Registered, Registry, schema_columns,
};
use flow_model::{DataType, Field, Need, Options, Value};

use crate::schema::Layout;

/// Each cache starts over when it is full.
const CACHED_MAX: usize = 256;
/// The zero byte and the id of the schema.
const PREFIX_BYTES: usize = 5;

/// A schema, or one message of a Protobuf schema.
pub(super) struct Shape {
    pub(super) fields: Vec<Field>,
    /// The layout of the schema's rows, once the table has their columns.
    pub(super) layout: OnceCell<Layout>,
    decoder: Decoder,
}

/// The values of a record, with the shape of its schema.
pub(super) struct Decoded {
    pub(super) shape: Rc<Shape>,
    pub(super) values: Vec<Value>,
}

/// A cache of the registry's schemas and their decoders.
pub(super) struct Schemas {
    registry: Arc<dyn Registry>,
    header_ids: HeaderIds,
    by_id: HashMap<i32, Registered>,
    /// The known shapes, by the bytes with which their records start.
    shapes: HashMap<Vec<u8>, Rc<Shape>>,
}

fn blame(error: RecordError) -> Error {
    match error.fault {
        Fault::Record | Fault::Tombstone => Error::Rejected(error.to_string()),
        Fault::Outage => Error::Unavailable(error.to_string()),
        Fault::Setup | Fault::Truncation => Error::Failed(error.to_string()),
    }
}

/// The length of the varints that name a Protobuf message: a count, and so many indexes.
fn message_path_bytes(payload: &[u8]) -> usize {
    let count = payload.first().map_or(0, |zigzag| usize::from(zigzag / 2));
    let mut ends = payload.iter().zip(1..).filter(|(byte, _)| **byte < 0x80);
    ends.nth(count).map_or(0, |(_, length)| length)
}

impl Schemas {
    pub(super) fn new(registry: Arc<dyn Registry>) -> Self {
        Self {
            header_ids: HeaderIds::new(Some(Arc::clone(&registry))),
            registry,
            by_id: HashMap::new(),
            shapes: HashMap::new(),
        }
    }

    /// The record with the prefixes that its headers stand for.
    pub(super) fn prefixed<'a>(&mut self, record: &'a Record) -> Result<Cow<'a, Record>> {
        let mut prefixed = Cow::Borrowed(record);
        for (is_key, data) in [(true, &record.key), (false, &record.value)] {
            let headers = record
                .headers
                .iter()
                .map(|(name, value)| (&name[..], value.as_deref()));
            if let (header @ Some(_), Some(data)) = (HeaderIds::header(is_key, headers), data) {
                let data = self.header_ids.prefixed(header, data).map_err(blame)?;
                let own = prefixed.to_mut();
                *(if is_key { &mut own.key } else { &mut own.value }) = Some(data.into_owned());
            }
        }
        Ok(prefixed)
    }

    pub(super) fn decode(&mut self, record: &[u8]) -> Result<Decoded> {
        let (shape, mut rows) = (self.shape(record)?, Vec::new());
        shape
            .decoder
            .decode(Some(record), &mut rows)
            .map_err(blame)?;
        let row = rows
            .pop()
            .ok_or_else(|| Error::Rejected("the record has no row".to_owned()))?;
        Ok(Decoded {
            shape,
            values: row.values,
        })
    }

    fn shape(&mut self, record: &[u8]) -> Result<Rc<Shape>> {
        let Some((&[0, id @ ..], payload)) = record.split_first_chunk::<PREFIX_BYTES>() else {
            return Err(Error::Rejected(
                "the record does not start with a zero byte and a schema id".to_owned(),
            ));
        };
        if self.by_id.len().max(self.shapes.len()) > CACHED_MAX {
            *self = Self::new(Arc::clone(&self.registry));
        }
        let schema = match self.by_id.entry(i32::from_be_bytes(id)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(
                self.registry
                    .schema(i32::from_be_bytes(id))
                    .map_err(blame)?,
            ),
        };

        let path_bytes = if schema.schema_type == "PROTOBUF" {
            message_path_bytes(payload)
        } else {
            0
        };
        let start = &record[..PREFIX_BYTES + path_bytes];
        if let Some(shape) = self.shapes.get(start) {
            return Ok(Rc::clone(shape));
        }
        let shape = Shape::new(schema, record, &self.registry).map_err(Error::Rejected)?;
        // The columns of a damaged record may be those of another message.
        shape
            .decoder
            .decode(Some(record), &mut Vec::new())
            .map_err(blame)?;
        Ok(Rc::clone(
            self.shapes.entry(start.to_vec()).or_insert(shape.into()),
        ))
    }
}

impl Shape {
    fn new(
        schema: &Registered,
        record: &[u8],
        registry: &Arc<dyn Registry>,
    ) -> Result<Self, String> {
        if schema.schema_type == "JSON" {
            return Err("the record has a JSON Schema; use `format: json`".to_owned());
        }
        let columns = schema_columns(&[schema], &[(schema, record)])?;
        let fields = match columns.data_type {
            DataType::Row(fields) => fields.to_vec(),
            other => vec![Field::new("value", other)],
        };

        let options = Options::default();
        let binding = Binding {
            registry: Arc::clone(registry),
            default_subject: None,
        };
        let format = Format::with_registry(columns.format, "", &options, fields.clone(), |_| {
            Ok(binding)
        })?;
        Ok(Self {
            fields,
            layout: OnceCell::new(),
            decoder: format.decoder_of_row(&Need::All),
        })
    }
}
