//! Splitting and joining DER elements whose content does not matter to the caller.

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode, Encode, Reader, Result, SliceReader, Tag, TagNumber};

/// The tag `[number] EXPLICIT`.
pub(crate) const fn explicit(number: u32) -> Tag {
    Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(number),
    }
}

/// The elements inside a constructed element.
pub(crate) fn children(parent: AnyRef<'_>) -> Result<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(parent.value())?;
    let mut all = Vec::new();
    while !reader.is_finished() {
        all.push(AnyRef::decode(&mut reader)?);
    }
    Ok(all)
}

/// An element that consists of these encoded parts.
pub(crate) fn element(tag: Tag, parts: &[Vec<u8>]) -> Result<Vec<u8>> {
    AnyRef::new(tag, &parts.concat())?.to_der()
}
