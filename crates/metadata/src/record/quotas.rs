//! Records about quotas, in the fields of Kafka's `ClientQuotaRecord`.

use thalweg_wire::Str;
use thalweg_wire::codec::{DecodeError, Decoder, Element, Encoder};

use super::Text;
use super::codec::{Body, Read, put_text, text};
use crate::quota::{QuotaEntity, Rate};

/// See [`super::MetadataRecord::QuotaSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaSet {
    /// Whom it is for.
    pub entity: QuotaEntity,
    /// What it bounds.
    pub key: Text,
    /// How much; none if it is not bounded any more.
    pub value: Option<Rate>,
}

/// A kind with a name.
#[derive(Clone, Debug, PartialEq)]
struct Named(Text, Option<Text>);

impl Element for Named {
    const MIN_WIRE_SIZE: usize = 3;

    fn read(d: &mut Decoder<'_>, _version: i16) -> Result<Self, DecodeError> {
        let named = Self(Text::from(d.str()?), d.nullable_str()?.map(Text::from));
        d.skip_tagged_fields()?;
        Ok(named)
    }

    fn write(&self, e: &mut Encoder, _version: i16) {
        put_text(e, &self.0);
        e.nullable_string(self.1.as_deref().map(Str::from).as_ref());
        e.no_tagged_fields();
    }
}

impl Body for QuotaSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        let entity = d.array::<Named>(0)?.into_iter();
        Ok(Self {
            entity: entity.map(|Named(kind, name)| (kind, name)).collect(),
            key: text(d)?,
            value: {
                let value = Rate::new(d.f64()?);
                let is_gone = d.bool()?;
                (!is_gone).then_some(value)
            },
        })
    }

    fn write(&self, e: &mut Encoder) {
        let entity = self.entity.iter();
        let entity: Vec<Named> = entity
            .map(|(kind, name)| Named(kind.clone(), name.clone()))
            .collect();
        e.array(&entity, 0);
        put_text(e, &self.key);
        e.f64(self.value.map_or(0.0, Rate::value));
        e.bool(self.value.is_none());
    }
}
