//! The keys and values in the console's JSON export, which names the format of each that is not
//! plain text.

use base64ct::{Base64, Encoding};

/// Returns the bytes that `text` shows in this format. Returns `None` for the format of a schema,
/// whose text is JSON.
///
/// # Errors
/// The text is not valid in its format.
pub fn bytes(format: &str, text: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let text = String::from_utf8_lossy(text);
    let bytes = match format {
        "hex" | "UUID" => hex::decode(text.replace([' ', '-'], "")).ok(),
        "Base64" => Base64::decode_vec(&text).ok(),
        "Int32" => text.parse().ok().map(i32::to_be_bytes).map(Vec::from),
        "Int64" => text.parse().ok().map(i64::to_be_bytes).map(Vec::from),
        "Double" => text.parse().ok().map(f64::to_be_bytes).map(Vec::from),
        _ => return Ok(None),
    };
    let invalid = || format!("'{text:.60}' does not have the format {format}");
    bytes.map(Some).ok_or_else(invalid)
}

/// Whether this is the format of a schema, such as `Avro 7`.
#[must_use]
pub fn is_schema(format: &str) -> bool {
    bytes(format, b"") == Ok(None)
}
