//! Keys and values as JSON, and in the binary form of Confluent's serializers.

use std::sync::{Arc, OnceLock};

use serde::de::IgnoredAny;
use thalweg_text::encoding::text_without_mark;

use crate::avro::Bare;
use crate::budget::Budget;
use crate::error::{Checked, Result};
use crate::format::{Import, Parsed, Style};
use crate::jackson;
use crate::json::Json;
use crate::limits::RECORD_TEXT_BYTES_MAX;
use crate::outline::{Column, FieldError, Follow, Form, Located, Outline, Relatives, Segment};
use crate::parsing::invalid;
use crate::schema::Version;
use crate::state::Registry;
use crate::wire::{Framed, Part, SchemaId};

/// Changes the values at a path of a JSON text. It returns `None` if nothing changes.
pub type Change<'a> = &'a dyn Fn(&[u8], &[Segment]) -> Checked<Option<Vec<u8>>>;

/// Encodes and decodes with one schema.
#[derive(Debug)]
pub struct Codec {
    id: i32,
    pub(crate) parsed: Arc<Parsed>,
    /// The Protobuf message that is encoded.
    indexes: Vec<usize>,
    branch_names: OnceLock<Vec<String>>,
    outline: OnceLock<Arc<Outline>>,
    relatives: Relatives,
}

impl Registry {
    /// The codec of a version, whose references must be in this registry.
    pub fn codec(&self, version: &Version) -> Result<Codec> {
        let parsed = self.parse(&version.subject, &version.schema, Style::default());
        Ok(Codec::new(version.id, parsed.map_err(invalid)?))
    }

    /// The versions that a record of this subject can mean.
    pub fn with_schema_id(&self, schema: SchemaId, subject: &str) -> Vec<&Version> {
        match schema {
            SchemaId::Id(id) => self.with_id(id, subject),
            SchemaId::Guid(_) => self.with_guid(&schema.to_string()),
        }
    }
}

impl Codec {
    /// Compiles a schema outside a registry. `references` are the name and the text of each schema
    /// that it imports, directly or not.
    pub fn compile(
        id: i32,
        format: &str,
        text: &str,
        references: &[(String, String)],
    ) -> Checked<Self> {
        let imports = Vec::from_iter(references.iter().map(|(name, text)| Import { name, text }));
        let parsed = Parsed::new(format, text, &imports, Style::default())?;
        Ok(Self::new(id, Arc::new(parsed)))
    }

    fn new(id: i32, parsed: Arc<Parsed>) -> Self {
        Self {
            id,
            parsed,
            indexes: vec![0],
            branch_names: OnceLock::new(),
            outline: OnceLock::new(),
            relatives: Relatives::default(),
        }
    }

    /// The schema's id.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Its `schemaType`.
    pub fn format(&self) -> &'static str {
        match &*self.parsed {
            Parsed::Avro(_) => "AVRO",
            Parsed::Protobuf(_) => "PROTOBUF",
            Parsed::Json(_) => "JSON",
        }
    }

    /// Encodes this Protobuf message, and not the first one.
    pub fn select_message(&mut self, name: &str) -> Checked {
        let Parsed::Protobuf(file) = &*self.parsed else {
            return Err(format!(
                "schema {} is not Protobuf, so it has no messages",
                self.id
            ));
        };
        self.indexes = file.indexes_of(name)?;
        Ok(())
    }

    /// The full name of the Protobuf message in a key or a value, unless it is the schema's first.
    pub fn other_message(&self, framed: &Framed<'_>) -> Option<String> {
        match &*self.parsed {
            Parsed::Protobuf(it) => it.other_message(&framed.payload.concat()),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// Whether a key or a value that can be decoded has Protobuf fields that its JSON form lacks.
    pub fn has_unknown_fields(&self, framed: &Framed<'_>) -> bool {
        match &*self.parsed {
            Parsed::Protobuf(it) => it.has_unknown_fields(&framed.payload.concat()),
            Parsed::Avro(_) | Parsed::Json(_) => false,
        }
    }

    /// The names that the record name strategies use; for Protobuf, each with the indexes of its
    /// message.
    pub fn record_names(&self) -> Vec<(Option<Vec<usize>>, String)> {
        let name = match &*self.parsed {
            Parsed::Avro(it) => it.record_name(),
            Parsed::Json(it) => it.title(),
            Parsed::Protobuf(it) => {
                return it
                    .messages()
                    .map(|(path, it)| (Some(path), it.full_name().to_owned()))
                    .collect();
            }
        };
        Vec::from_iter(name.map(|it| (None, it.to_owned())))
    }

    /// The id and the encoding of a JSON text. A text that does not fit is tried as a string, so
    /// that strings need no quotes.
    pub fn encode(&self, text: &[u8]) -> Checked<Vec<u8>> {
        if text.len() > RECORD_TEXT_BYTES_MAX {
            return Err(format!("it exceeds {RECORD_TEXT_BYTES_MAX} bytes"));
        }
        let text = str::from_utf8(text).map_err(|_invalid| "it is not UTF-8")?;
        let payload = self.payload(text_without_mark(text)).or_else(|reason| {
            // Where strings are one choice of several, a faulty object must not be stored as
            // one.
            if text.trim_start().starts_with(['{', '[', '"']) {
                return Err(reason);
            }
            self.payload(&Json::from(text).to_string())
                .map_err(|_either| reason)
        });
        Ok([&[0][..], &self.id.to_be_bytes(), &payload?].concat())
    }

    /// As [`Self::encode`], for the JSON of Confluent's REST Proxy. Avro's logical types have the
    /// form of their underlying types.
    pub fn encode_for_proxy(&self, part: Part, text: &[u8]) -> Checked<Vec<u8>> {
        if text.len() > RECORD_TEXT_BYTES_MAX {
            return Err(format!("it exceeds {RECORD_TEXT_BYTES_MAX} bytes"));
        }
        let text = str::from_utf8(text).map_err(|_invalid| "it is not UTF-8")?;
        let payload = match &*self.parsed {
            Parsed::Avro(it) => {
                it.encode(&Json::parse(text)?, Budget::for_record(text.len()), true)?
            }
            Parsed::Json(_) if part == Part::Key => self
                .payload(text)
                .and_then(|_| jackson::proxy_json_key(text))?,
            Parsed::Json(_) | Parsed::Protobuf(_) => self.payload(text)?,
        };
        Ok([&[0][..], &self.id.to_be_bytes(), &payload].concat())
    }

    fn payload(&self, text: &str) -> Checked<Vec<u8>> {
        let (value, budget) = (Json::parse(text)?, Budget::for_record(text.len()));
        match &*self.parsed {
            Parsed::Avro(it) => it.encode(&value, budget, false),
            Parsed::Protobuf(it) => it.encode(&self.indexes, text),
            Parsed::Json(it) => it
                .validate(&value, budget)
                .map(|()| value.to_string().into_bytes()),
        }
    }

    /// Returns what replaces a key or a value whose JSON form has changed, or `None` if both texts
    /// mean the same. The result names its schema in the same way as the original.
    pub fn rewrite(
        &self,
        original: &Framed<'_>,
        before: &[u8],
        after: &[u8],
    ) -> Checked<Option<Vec<u8>>> {
        let bytes = before.len().max(after.len());
        if bytes > RECORD_TEXT_BYTES_MAX {
            return Err(format!("it exceeds {RECORD_TEXT_BYTES_MAX} bytes as JSON"));
        }
        let text = str::from_utf8(after).map_err(|_invalid| "it is not UTF-8")?;
        let (value, budget) = (Json::parse(text)?, Budget::for_record(text.len()));
        let before = Json::parse(&String::from_utf8_lossy(before)).ok();
        if before.as_ref() == Some(&value) {
            return Ok(None);
        }
        let payload = match &*self.parsed {
            Parsed::Avro(it) => it.encode_changed(before.as_ref(), &value, bytes)?,
            Parsed::Json(it) => it.validate(&value, budget).map(|()| after.to_vec())?,
            Parsed::Protobuf(it) => {
                let encoded = it.encode_like(&original.payload.concat(), text)?;
                let outside_header = encoded.strip_prefix(original.payload[0]);
                outside_header
                    .ok_or("its schema header is invalid")?
                    .to_vec()
            }
        };
        Ok(Some([original.prefix, &payload].concat()))
    }

    /// The sorted names under which the JSON form wraps the values of Avro's unions.
    pub fn branch_names(&self) -> &[String] {
        self.branch_names.get_or_init(|| match &*self.parsed {
            Parsed::Avro(it) => it.branch_names().into_iter().map(str::to_owned).collect(),
            Parsed::Protobuf(_) | Parsed::Json(_) => Vec::new(),
        })
    }

    /// Removes those wrappers from a JSON form, except in the unions at the `kept` places. With
    /// a `changed` form of that result, it restores them there instead.
    pub fn convert_unions(
        &self,
        json: &[u8],
        changed: Option<&[u8]>,
        kept: &[String],
    ) -> Checked<Vec<u8>> {
        let Parsed::Avro(schema) = &*self.parsed else {
            return Ok(changed.unwrap_or(json).to_vec());
        };
        let parse = |text: &[u8]| {
            if text.len() > RECORD_TEXT_BYTES_MAX {
                return Err(format!("it exceeds {RECORD_TEXT_BYTES_MAX} bytes as JSON"));
            }
            Json::parse(str::from_utf8(text).map_err(|_invalid| "it is not UTF-8")?)
        };
        let (bare, original) = (Bare { schema, kept }, parse(json)?);
        let converted = match changed {
            Some(changed) => bare.rewrap(&original, &parse(changed)?),
            None => bare.unwrap(&original),
        };
        Ok(converted.to_string().into_bytes())
    }

    /// As [`Self::decode`], but the result may lack the fields that are not on this path of names.
    pub fn decode_along(&self, framed: &Framed<'_>, path: &[String]) -> Checked<Vec<u8>> {
        let [_, data] = framed.payload;
        match &*self.parsed {
            Parsed::Avro(it) => it.decode(data, path, Budget::for_each_record(data.len())),
            Parsed::Protobuf(it) => it.decode(&framed.payload.concat(), path),
            Parsed::Json(_) => self.decode(framed),
        }
    }

    /// A key or a value as JSON.
    pub fn decode(&self, framed: &Framed<'_>) -> Checked<Vec<u8>> {
        let [_, data] = framed.payload;
        match &*self.parsed {
            Parsed::Avro(it) => it.decode(data, &[], Budget::for_record(data.len())),
            Parsed::Protobuf(it) => it.decode(&framed.payload.concat(), &[]),
            Parsed::Json(_) => match serde_json::from_slice::<IgnoredAny>(data) {
                Ok(_) => Ok(data.to_vec()),
                Err(error) => Err(format!("not JSON: {error}")),
            },
        }
    }
}

/// The fields of a schema, as transforms use them.
impl Codec {
    /// The shape of the JSON form.
    pub fn outline(&self) -> &Arc<Outline> {
        self.outline.get_or_init(|| {
            Arc::new(match &*self.parsed {
                Parsed::Avro(it) => it.outline(),
                Parsed::Protobuf(it) => it.outline(),
                Parsed::Json(it) => it.outline(),
            })
        })
    }

    /// Sets the other versions of its subject, through which [`Self::locate`] follows a field.
    #[must_use]
    pub fn with_relatives(self, relatives: Relatives) -> Self {
        Self { relatives, ..self }
    }

    /// Identifies the Protobuf message that a key or a value holds. The other formats have one.
    pub fn message_of(&self, framed: &Framed<'_>) -> Checked<usize> {
        let Parsed::Protobuf(file) = &*self.parsed else {
            return Ok(0);
        };
        let message = file.message_of(&mut &framed.payload.concat()[..])?;
        let mut roots = self.outline().roots.iter();
        let found = roots.position(|it| it.name == message.full_name());
        found.ok_or_else(|| format!("the schema has no message {}", message.full_name()))
    }

    /// The fields of the records that [`Self::encode`] takes.
    pub fn columns(&self) -> Vec<Column> {
        let (outline, names) = (self.outline(), self.record_names());
        let selected = names.iter().find(|it| it.0.as_ref() == Some(&self.indexes));
        let mut roots = outline.roots.iter();
        match selected.and_then(|(_, name)| roots.position(|it| it.name == *name)) {
            Some(message) => outline.columns(message),
            None if outline.roots.is_empty() => Vec::new(),
            None => outline.columns(0),
        }
    }

    /// The messages that records are likely to hold: the first, and those that no other contains.
    pub fn likely_messages(&self) -> Vec<usize> {
        let roots = self.outline().roots.iter().enumerate();
        roots
            .filter_map(|(at, it)| it.is_likely.then_some(at))
            .collect()
    }

    /// Finds a path in one of the messages of [`Self::message_of`].
    pub fn locate(
        &self,
        message: usize,
        path: &[Segment],
        follow: Follow,
        form: Form<'_>,
    ) -> std::result::Result<Located, FieldError> {
        self.outline()
            .locate(message, &self.relatives, path, follow, form)
    }

    /// Adds the fields that a JSON form lacks and its message requires, with blank values.
    pub fn complete(&self, message: usize, json: &[u8]) -> Checked<Vec<u8>> {
        if json.len() > RECORD_TEXT_BYTES_MAX {
            return Err(format!("it exceeds {RECORD_TEXT_BYTES_MAX} bytes as JSON"));
        }
        let (outline, mut value) = (self.outline(), Json::parse(&String::from_utf8_lossy(json))?);
        let mut budget = Budget::for_record(json.len());
        outline.complete(outline.roots[message].node, &mut value, &mut budget)?;
        Ok(value.to_string().into_bytes())
    }

    /// Changes the fields on these paths of a Protobuf record, and keeps its other bytes. Returns
    /// `None` for the other formats, whose JSON form has all that a record has.
    pub fn edit(
        &self,
        original: &Framed<'_>,
        paths: &[Vec<Segment>],
        change: Change<'_>,
    ) -> Checked<Option<Vec<u8>>> {
        let Parsed::Protobuf(file) = &*self.parsed else {
            return Ok(None);
        };
        let edited = file.edit(&original.payload.concat(), paths, change)?;
        let outside_header = edited.strip_prefix(original.payload[0]);
        let payload = outside_header.ok_or("its schema header is invalid")?;
        Ok(Some([original.prefix, payload].concat()))
    }
}
