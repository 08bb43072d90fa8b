//! Finds the version of a subject that has a schema. Another registry prints schemas differently,
//! so parsed schemas are compared.
//!
//! Each stored version is parsed once for this, and keeps a hash of the result.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::error::{Code, Result};
use crate::format::{Parsed, Style};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::parsing::invalid;
use crate::schema::{Reference, Schema, Version};
use crate::state::{Entry, Registry, Selector};

/// A submitted schema with the text that would be stored.
#[derive(Clone)]
pub(crate) struct Candidate {
    pub(crate) schema: Schema,
    pub(crate) parsed: Arc<Parsed>,
    style: Style,
}

fn hash(identity: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    identity.hash(&mut hasher);
    hasher.finish()
}

fn sorted(references: &[Reference]) -> Vec<Reference> {
    let mut references = references.to_vec();
    references.sort();
    references.dedup();
    references
}

impl Registry {
    pub(crate) fn candidate(
        &self,
        subject: &str,
        given: &Schema,
        mut style: Style,
    ) -> Result<Candidate> {
        if given.schema.len() > SCHEMA_BYTES_MAX {
            return Err(invalid(format!("it exceeds {SCHEMA_BYTES_MAX} bytes")));
        } else if given.schema.trim().is_empty() {
            return Err(invalid("it is empty"));
        }

        style.is_normalized |= self.flag(subject, "normalize") == Some(true);
        style.is_lax = style.is_new && self.flag(subject, "validateNewSchemas") == Some(false);
        let mut schema = given.clone();
        for reference in schema.references.iter_mut().filter(|it| it.version == -1) {
            let latest = self.version(&reference.subject_from(subject), Selector::Latest, false);
            reference.version = latest.map_err(invalid)?.version;
        }
        if style.is_normalized {
            schema.references = sorted(&schema.references);
        }

        let parsed = self.parse(subject, &schema, style).map_err(invalid)?;
        if style.is_new && parsed.text().len() > SCHEMA_BYTES_MAX {
            return Err(invalid(format!(
                "its stored form exceeds {SCHEMA_BYTES_MAX} bytes"
            )));
        }

        parsed.text().clone_into(&mut schema.schema);
        Ok(Candidate {
            schema,
            parsed,
            style,
        })
    }

    /// The subject's newest version that satisfies `is_equal` and has the requested format,
    /// metadata and rules.
    fn newest(
        &self,
        subject: &str,
        wanted: &Schema,
        with_deleted: bool,
        is_equal: impl Fn(&Entry) -> bool,
    ) -> Option<&Version> {
        let mut entries = self.entries(subject).rev();
        let found = entries.find(|entry| {
            let own = &entry.version;
            (with_deleted || !own.deleted)
                && own.schema.schema_type == wanted.schema_type
                && is_equal(entry)
                && self.has_contract(own, wanted)
        });
        found.map(|it| &it.version)
    }

    /// The version with exactly this text. It finds a schema that another registry accepted and
    /// that we cannot parse.
    pub(crate) fn verbatim(
        &self,
        subject: &str,
        wanted: &Schema,
        with_deleted: bool,
    ) -> Option<&Version> {
        self.newest(subject, wanted, with_deleted, |entry| {
            let own = &entry.version.schema;
            own.schema == wanted.schema && own.references == wanted.references
        })
    }

    /// The subject's live version with exactly this text, metadata and rules. It takes precedence
    /// over newer versions that add metadata or rules.
    pub(crate) fn identical(&self, subject: &str, wanted: &Schema) -> Option<&Version> {
        self.of(subject)
            .rfind(|it| !it.deleted && it.schema.is_same(wanted))
    }

    /// The subject's newest version with this schema.
    pub(crate) fn find(
        &self,
        subject: &str,
        wanted: &Candidate,
        with_deleted: bool,
    ) -> Option<&Version> {
        let Candidate {
            schema,
            parsed,
            style,
        } = wanted;
        let (identity, style) = (parsed.identity(), Style::stored(style.is_normalized));
        let wanted_hash = Some(hash(identity));
        // Registering an ambiguous text again gives new records an id whose message indexes are
        // clear.
        let parse = |own: &Schema| {
            self.parse(subject, own, style)
                .ok()
                .filter(|it| !it.is_ambiguous())
        };

        let is_equal = |entry: &Entry| {
            let (own, kept) = (
                &entry.version.schema,
                &entry.hashes[usize::from(style.is_normalized)],
            );
            // Cache no hash yet: during an import, a referenced schema may arrive after the one
            // that refers to it.
            if kept.get().is_none() && self.with_imports(subject, own, false, |_| Ok(())).is_err() {
                return false;
            }
            *kept.get_or_init(|| parse(own).map(|it| hash(it.identity()))) == wanted_hash
                // A generated class sends its schema with the referenced types in it.
                && (schema.references.is_empty()
                    || schema.references == own.references
                    || (style.is_normalized && schema.references == sorted(&own.references)))
                && parse(own).is_some_and(|it| it.identity() == identity)
        };

        self.verbatim(subject, schema, with_deleted)
            .or_else(|| self.newest(subject, schema, with_deleted, is_equal))
    }

    /// The version of a subject that has this schema.
    pub fn lookup(
        &self,
        subject: &str,
        schema: &Schema,
        normalize: bool,
        with_deleted: bool,
    ) -> Result<&Version> {
        self.version(subject, Selector::Latest, with_deleted)?;
        let candidate = match self.candidate(subject, schema, Style::stored(normalize)) {
            Ok(candidate) => candidate,
            Err(error) => return self.verbatim(subject, schema, with_deleted).ok_or(error),
        };
        let found = self.identical(subject, &candidate.schema);
        let found = found.or_else(|| self.find(subject, &candidate, false));
        let found = found.or_else(|| with_deleted.then(|| self.find(subject, &candidate, true))?);

        // Producers that may not register a schema keep using the id that they have.
        let found = found.or_else(|| {
            let Parsed::Protobuf(parsed) = &*candidate.parsed else {
                return None;
            };
            let earlier = Schema {
                schema: parsed.ambiguous_text(candidate.style)?,
                ..candidate.schema.clone()
            };
            self.verbatim(subject, &earlier, with_deleted)
        });
        found.ok_or_else(|| Code::SchemaNotFound.with_message("Schema not found"))
    }

    /// The subject's newest version whose metadata has all these properties.
    pub fn with_properties(
        &self,
        subject: &str,
        properties: &[(String, String)],
        with_deleted: bool,
    ) -> Result<&Version> {
        let mut versions = self.versions(subject, with_deleted)?.into_iter();
        let found = versions.rfind(|it| {
            let has =
                |(name, value): &(String, String)| it.schema.property(name).as_ref() == Some(value);
            it.schema.metadata.is_some() && properties.iter().all(has)
        });
        found.ok_or_else(|| Code::SchemaNotFound.with_message("Schema not found"))
    }
}
