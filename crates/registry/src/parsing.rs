//! Parses schemas with their references, and caches the latest results.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::error::{Checked, Code, Error, Result};
use crate::format::{Import, Parsed, Style};
use crate::limits::{
    CACHED_SCHEMAS_MAX, CACHED_TEXT_BYTES_MAX, NESTING_MAX, REFERENCED_BYTES_MAX, REFERENCES_MAX,
};
use crate::protobuf::Protobuf;
use crate::schema::{Schema, Version};
use crate::state::Registry;

#[derive(Default)]
struct Imports<'a> {
    list: Vec<Import<'a>>,
    seen: BTreeSet<(&'a str, &'a str, i32)>,
    names: BTreeSet<&'a str>,
    /// Whether each schema is imported even if an earlier reference has the same name.
    keeps_namesakes: bool,
    has_skipped: bool,
    bytes: usize,
    /// Whether a soft-deleted version counts as missing, as it does for a new schema.
    needs_live: bool,
}

/// All that a result depends on: the style, the format, the text, and the name and text of each
/// import.
type Inputs = (Style, Vec<String>);

/// The most recently used come first. Results never become wrong, so the copies of a registry share
/// them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cache(Arc<Mutex<Results>>);

type Results = VecDeque<(Inputs, Arc<Parsed>)>;

impl Cache {
    fn lock(&self) -> MutexGuard<'_, Results> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, inputs: &Inputs) -> Option<Arc<Parsed>> {
        let mut results = self.lock();
        let at = results.iter().position(|it| it.0 == *inputs)?;
        let result = results.remove(at)?;
        let parsed = Arc::clone(&result.1);
        results.push_front(result);
        Some(parsed)
    }

    fn put(&self, inputs: Inputs, parsed: &Arc<Parsed>) {
        let (mut results, mut bytes) = (self.lock(), 0);
        results.push_front((inputs, Arc::clone(parsed)));
        results.truncate(CACHED_SCHEMAS_MAX);
        results.retain(|((_, texts), _)| {
            let total = bytes + texts.iter().map(String::len).sum::<usize>();
            let fits = total <= CACHED_TEXT_BYTES_MAX;
            bytes = if fits { total } else { bytes };
            fits
        });
    }
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> Error {
    Code::InvalidSchema.with_message(format!("Invalid schema: {reason}"))
}

impl Registry {
    fn collect<'a>(
        &'a self,
        subject: &str,
        schema: &'a Schema,
        depth: usize,
        into: &mut Imports<'a>,
    ) -> Checked {
        for reference in &schema.references {
            let (name, number) = (reference.subject_from(subject), reference.version);
            let found = self.at(&name, number);
            let found = found.filter(|it| !(into.needs_live && it.deleted));
            let found = found.ok_or_else(|| {
                format!("the reference to version {number} of subject '{name}' is not registered")
            })?;
            if !into.names.insert(&reference.name) && !into.keeps_namesakes {
                into.has_skipped = true;
                continue;
            }
            // Avro imports types, whatever the reference is called.
            let alias = if schema.schema_type.is_some() {
                reference.name.as_str()
            } else {
                ""
            };
            if !into.seen.insert((alias, &found.subject, number)) {
                continue;
            }
            into.bytes += found.schema.schema.len();
            if depth >= NESTING_MAX
                || into.seen.len() > REFERENCES_MAX
                || into.bytes > REFERENCED_BYTES_MAX
            {
                return Err(format!(
                    "the references exceed {NESTING_MAX} levels, {REFERENCES_MAX} schemas or {REFERENCED_BYTES_MAX} bytes"
                ));
            }
            self.collect(&found.subject, &found.schema, depth + 1, into)?;
            into.list.push(Import {
                name: &reference.name,
                text: &found.schema.schema,
            });
        }
        Ok(())
    }

    /// Calls `parse` with a schema's imports. As in Confluent's registry and serializers, the first
    /// reference with a name hides later ones, depth first. A schema that needs a hidden one gets all.
    pub(crate) fn with_imports<T>(
        &self,
        subject: &str,
        schema: &Schema,
        needs_live: bool,
        parse: impl Fn(&[Import<'_>]) -> Checked<T>,
    ) -> Checked<T> {
        let collect = |keeps_namesakes| {
            let mut imports = Imports {
                keeps_namesakes,
                needs_live,
                ..Imports::default()
            };
            self.collect(subject, schema, 0, &mut imports)
                .map(|()| imports)
        };
        let imports = collect(false)?;
        match parse(&imports.list) {
            Err(error) if imports.has_skipped => parse(&collect(true)?.list).or(Err(error)),
            parsed => parsed,
        }
    }

    pub(crate) fn parse(
        &self,
        subject: &str,
        schema: &Schema,
        style: Style,
    ) -> Checked<Arc<Parsed>> {
        self.with_imports(subject, schema, style.is_new, |imports| {
            self.parse_cached(schema, imports, style)
        })
    }

    fn parse_cached(
        &self,
        schema: &Schema,
        imports: &[Import<'_>],
        style: Style,
    ) -> Checked<Arc<Parsed>> {
        let texts = imports.iter().flat_map(|it| [it.name, it.text]);
        let texts = texts.chain([schema.format(), &schema.schema]);
        let inputs = (style, texts.map(str::to_owned).collect());
        if let Some(parsed) = self.cache.get(&inputs) {
            return Ok(parsed);
        }
        let parsed = Arc::new(Parsed::new(
            schema.format(),
            &schema.schema,
            imports,
            style,
        )?);
        self.cache.put(inputs, &parsed);
        Ok(parsed)
    }

    /// The text for `format=serialized`: a Protobuf schema's descriptor in base64, and other
    /// schemas as they are.
    pub fn serialized(&self, version: &Version) -> Result<String> {
        self.if_protobuf(version, Protobuf::serialized)
    }

    fn if_protobuf(
        &self,
        Version {
            subject, schema, ..
        }: &Version,
        text_of: impl FnOnce(&Protobuf) -> Checked<String>,
    ) -> Result<String> {
        if schema.format() == "PROTOBUF"
            && let Parsed::Protobuf(parsed) = &*self
                .parse(subject, schema, Style::default())
                .map_err(invalid)?
        {
            return text_of(parsed).map_err(invalid);
        }
        Ok(schema.schema.clone())
    }

    /// The text for `format=resolved`: an Avro schema with the types of its references, and other
    /// schemas as they are.
    pub fn resolved(
        &self,
        Version {
            subject, schema, ..
        }: &Version,
    ) -> Result<String> {
        if schema.format() != "AVRO" {
            return Ok(schema.schema.clone());
        }
        let resolved = self.with_imports(subject, schema, false, |imports| {
            crate::avro::resolve(&schema.schema, imports, Style::default())
        });
        Ok(resolved.map_err(invalid)?.to_string())
    }
}
