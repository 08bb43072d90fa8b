//! ACL records, with the fields of Kafka's `AccessControlEntryRecord`.

use thalweg_model::Uuid;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::codec::{Decoder, Encoder};

use super::RecordError;
use super::codec::{Body, Read, put_text, text};
use crate::acl::Acl;

/// See [`super::MetadataRecord::AclSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclSet {
    /// The ACL's unique id.
    pub id: Uuid,
    /// The ACL.
    pub acl: Acl,
}

/// See [`super::MetadataRecord::AclRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclRemoved {
    /// The ACL's id.
    pub id: Uuid,
}

fn read_code<T>(d: &mut Decoder<'_>, decode: impl Fn(i8) -> Option<T>) -> Read<T> {
    let code = d.i8()?;
    decode(code).ok_or(RecordError::Code("an ACL", code))
}

impl Body for AclSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            id: d.uuid()?,
            acl: Acl {
                resource: read_code(d, ResourceType::numbered)?,
                name: text(d)?,
                pattern: read_code(d, PatternType::numbered)?,
                principal: text(d)?,
                host: text(d)?,
                operation: read_code(d, Operation::numbered)?,
                permission: read_code(d, Permission::numbered)?,
            },
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.id);
        e.i8(self.acl.resource.number());
        put_text(e, &self.acl.name);
        e.i8(self.acl.pattern.number());
        put_text(e, &self.acl.principal);
        put_text(e, &self.acl.host);
        e.i8(self.acl.operation.number());
        e.i8(self.acl.permission.number());
    }
}

impl Body for AclRemoved {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self { id: d.uuid()? })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.id);
    }
}
