//! Bytes as text, in the encodings in which people save files.

use std::borrow::Cow;

use thalweg_text::encoding::{self, Encoding, NotText, UTF_8};

/// A byte order mark overrides `encoding`.
pub(crate) fn decode<'a>(
    bytes: &'a [u8],
    encoding: &'static Encoding,
) -> Result<Cow<'a, str>, String> {
    encoding::decode_as(bytes, encoding).map_err(|NotText { line, encoding }| {
        let name = encoding.name();
        format!("line {line} is not valid {name} text; the data is binary or in another encoding")
    })
}

/// Decodes as the XML declaration says, and removes the declaration so that no parser decodes
/// again.
pub(crate) fn decode_xml(bytes: &[u8]) -> Result<String, String> {
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(200)]);
    let label = head
        .trim_start()
        .strip_prefix("<?xml ")
        .and_then(|rest| rest.split_once("?>")?.0.split_once("encoding"))
        .and_then(|(_, rest)| rest.split(['"', '\'']).nth(1));
    let encoding = match label {
        None => UTF_8,
        // A declaration that is readable as ASCII is not in UTF-16, whatever it says.
        Some(label) => Encoding::for_label(label.as_bytes())
            .ok_or_else(|| format!("the XML declaration names the unknown encoding '{label}'"))?
            .output_encoding(),
    };
    let text = decode(bytes, encoding)?;
    let declared = text.trim_start().strip_prefix("<?xml ");
    let body = declared.and_then(|rest| rest.split_once("?>"));
    Ok(body.map_or(&*text, |(_, body)| body).to_owned())
}
