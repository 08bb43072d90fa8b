//! Reads and writes the properties files of clients.

use std::collections::BTreeMap;
use std::path::Path;

use thalweg_text::properties;

/// The entries of a file in order. Values are trimmed, as Kafka trims them.
pub(crate) fn read(path: impl AsRef<Path>) -> Result<Vec<(String, String)>, String> {
    let path = path.as_ref();
    let bytes = std::fs::read(path).map_err(|cause| cause.to_string());
    bytes
        .and_then(|bytes| parse(&bytes))
        .map_err(|cause| format!("{}: {cause}", path.display()))
}

fn parse(bytes: &[u8]) -> Result<Vec<(String, String)>, String> {
    let entries = properties::parse(bytes).map_err(|cause| cause.to_string())?;
    // A value of white space alone was escaped on purpose, as in `key.separator=\t`.
    let pair = |entry: properties::Entry| match entry.value.trim() {
        "" => (entry.key, entry.value),
        trimmed => (entry.key, trimmed.to_owned()),
    };
    Ok(entries.into_iter().map(pair).collect())
}

/// The text of a file with these entries. It is ASCII, which Java reads the same in every encoding.
pub(crate) fn to_text(entries: &BTreeMap<String, String>) -> String {
    let line = |(key, value): (&String, &String)| {
        format!("{}={}\n", escape(key, " =:#!"), escape(value.trim(), ""))
    };
    entries.iter().map(line).collect()
}

fn escape(text: &str, special: &str) -> String {
    let escaped = |unit: u16| match char::from_u32(unit.into()) {
        Some('\n') => r"\n".to_owned(),
        Some(c) if c == '\\' || special.contains(c) => format!("\\{c}"),
        Some(c @ ' '..='~') => c.to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escaped).collect()
}

/// The last value of a key.
pub(crate) fn last<'p>(pairs: &'p [(String, String)], key: &str) -> Option<&'p str> {
    let found = pairs.iter().rev().find(|(name, _)| name == key);
    found.map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_clients_are_read() {
        let pairs = parse(b"# a\na=1\nb : 2 \nlist=x,\\\n  y\na=3\n").unwrap();
        assert_eq!(last(&pairs, "a"), Some("3"));
        assert_eq!(last(&pairs, "b"), Some("2"));
        assert_eq!(last(&pairs, "list"), Some("x,y"));
        assert_eq!(last(&pairs, "c"), None);
    }

    proptest::proptest! {
        #[test]
        fn written_entries_are_read_back(key in "(?s).+", value in "(?s).*") {
            let entry = (key, value.trim().to_owned());
            let text = to_text(&BTreeMap::from([entry.clone()]));
            assert_eq!(parse(text.as_bytes()).unwrap(), [entry]);
        }
    }

    #[test]
    fn escapes_are_read_as_java_reads_them() {
        let pairs = parse(br#"a=user\=\"x\"\n\u00e4\\"#).unwrap();
        assert_eq!(last(&pairs, "a"), Some("user=\"x\"\nä\\"));
        assert_eq!(last(&parse(br"a=\t").unwrap(), "a"), Some("\t"));
        assert!(parse(br"a=C:\users").unwrap_err().contains("line 1"));
    }
}
