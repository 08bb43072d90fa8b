//! The payload of an MQTT or NATS message inside its record.

use flow_transforms::json;
use serde::Deserialize;
use serde_json::Value;

/// Whether a payload is embedded as bytes or as JSON.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PayloadType {
    /// An array of numbers.
    #[default]
    Binary,
    Json,
}

impl PayloadType {
    /// An object with the `members`, and then the payload as the member `name`.
    pub(crate) fn wrap(
        self,
        members: &[(&str, Value)],
        name: &str,
        payload: &[u8],
    ) -> Result<Vec<u8>, String> {
        let members = members.iter();
        let members = members.map(|(name, value)| format!("\"{name}\":{value},"));
        let mut record = format!("{{{}\"{name}\":", members.collect::<String>()).into_bytes();
        match self {
            Self::Binary => {
                serde_json::to_writer(&mut record, payload).map_err(|e| e.to_string())?
            }
            // An empty message clears a retained one in MQTT, and deletes a key in NATS.
            Self::Json if payload.is_empty() => record.extend(b"null"),
            Self::Json => record.extend(json::compact(json::parse(&json::decode(payload)?)?)),
        }
        record.push(b'}');
        Ok(record)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_payload_is_embedded_as_bytes_or_as_exact_json() {
        let wrap = |kind: PayloadType, payload| kind.wrap(&[("t", "a".into())], "p", payload);
        assert_eq!(
            wrap(PayloadType::Binary, b"hi").unwrap(),
            br#"{"t":"a","p":[104,105]}"#
        );
        assert_eq!(
            wrap(PayloadType::Json, b"[ 1.10 ]").unwrap(),
            br#"{"t":"a","p":[1.10]}"#
        );
        assert_eq!(
            wrap(PayloadType::Json, b"").unwrap(),
            br#"{"t":"a","p":null}"#
        );
        assert!(wrap(PayloadType::Json, b"hi").is_err());
    }
}
