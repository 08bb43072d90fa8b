//! Adapts the registry's codecs to [`Schema`].

use thalweg_registry::{self as registry, Codec, FieldError, Follow, Framed, Part, SchemaId};

use super::frame::Id;
use super::{
    Change, Form, Frame, Located, MissingField, Path, Schema, SchemaRef, Segment, ValueKind,
};

impl SchemaRef {
    /// The part of the record that names the schema.
    #[must_use]
    pub fn part(self) -> Part {
        if self.is_key { Part::Key } else { Part::Value }
    }

    /// The schema's identifier in the registry.
    #[must_use]
    pub fn id(self) -> SchemaId {
        match self.id {
            Id::Number(id) => SchemaId::Id(id),
            Id::Guid(guid) => SchemaId::Guid(guid),
        }
    }
}

fn split(frame: Frame<'_>) -> Result<Framed<'_>, String> {
    let part = frame.schema.part();
    part.split(
        frame.data,
        frame.header.map(|it| (part.header(), Some(it))).into_iter(),
    )
}

// A build without the registry has paths too, so both crates have the type.
fn to_registry(path: &[Segment]) -> Vec<registry::Segment> {
    let segments = path.iter().map(|segment| match segment {
        Segment::Name(name) => registry::Segment::Name(name.clone()),
        Segment::Index(index) => registry::Segment::Index(*index),
        Segment::Any => registry::Segment::Any,
        Segment::Retired(number) => registry::Segment::Retired(*number),
    });
    segments.collect()
}

fn from_registry(path: &[registry::Segment]) -> Path {
    let segments = path.iter().map(|segment| match segment {
        registry::Segment::Name(name) => Segment::Name(name.clone()),
        registry::Segment::Index(index) => Segment::Index(*index),
        registry::Segment::Any => Segment::Any,
        registry::Segment::Retired(number) => Segment::Retired(*number),
    });
    segments.collect()
}

impl Schema for Codec {
    fn edit(
        &self,
        frame: Frame<'_>,
        paths: &[Path],
        change: Change<'_>,
    ) -> Result<Option<Vec<u8>>, String> {
        let paths = Vec::from_iter(paths.iter().map(|it| to_registry(it)));
        Self::edit(self, &split(frame)?, &paths, &|json, path| {
            change(json, &from_registry(path))
        })
    }

    fn message(&self, frame: Frame<'_>) -> Result<usize, String> {
        self.message_of(&split(frame)?)
    }

    fn messages(&self) -> Vec<usize> {
        self.likely_messages()
    }

    fn find(
        &self,
        message: usize,
        path: &[Segment],
        hides: bool,
        form: Form<'_>,
    ) -> Result<Located, MissingField> {
        let follow = if hides {
            Follow::Always
        } else {
            Follow::IfMissing
        };
        let form = match form {
            Form::Any => registry::Form::Any,
            Form::Wrapped => registry::Form::Wrapped,
            Form::Bare(kept) => registry::Form::Bare(kept),
        };
        let located = self.locate(message, &to_registry(path), follow, form);
        let located = located.map_err(|error| MissingField {
            text: error.to_string(),
            is_unknown: matches!(error, FieldError::Unknown { .. }),
            is_lost: matches!(error, FieldError::Lost { .. }),
            near: match error {
                FieldError::Unknown {
                    nearest,
                    is_near: true,
                } => nearest,
                FieldError::Unknown { .. }
                | FieldError::Lost { .. }
                | FieldError::TooComplex(_) => Vec::new(),
            },
        })?;
        let kinds = located.kinds.iter().map(|kind| match kind {
            registry::ValueKind::Any | registry::ValueKind::Text => ValueKind::Open,
            registry::ValueKind::Number => ValueKind::Number,
            registry::ValueKind::Symbol => ValueKind::Symbol,
            registry::ValueKind::Time => ValueKind::Time,
            registry::ValueKind::Boolean => ValueKind::Boolean,
            registry::ValueKind::Nested => ValueKind::Nested,
        });
        Ok(Located {
            kinds: kinds.collect(),
            renamed: located.renamed.iter().map(|it| from_registry(it)).collect(),
            retired: located.retired.iter().map(|it| from_registry(it)).collect(),
            members: located.members.into_iter().collect(),
            unions: located.unions.into_iter().collect(),
        })
    }

    fn with_required(&self, message: usize, json: &[u8]) -> Result<Vec<u8>, String> {
        self.complete(message, json)
    }

    fn read(&self, frame: Frame<'_>, path: &[String]) -> Result<Vec<u8>, String> {
        self.decode_along(&split(frame)?, path)
    }

    fn write(
        &self,
        frame: Frame<'_>,
        before: &[u8],
        after: &[u8],
    ) -> Result<Option<Vec<u8>>, String> {
        self.rewrite(&split(frame)?, before, after)
    }

    fn unwrap_or_restore(
        &self,
        json: &[u8],
        changed: Option<&[u8]>,
        kept: &[String],
    ) -> Result<Vec<u8>, String> {
        self.convert_unions(json, changed, kept)
    }

    fn wrappers(&self) -> &[String] {
        self.branch_names()
    }
}
