//! Parses the header comment and the registry entry of a Kafka API's source file.

/// An API that is served.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ApiHeader {
    /// Its name as in `ApiKey`.
    pub(super) name: String,
    /// Oldest and newest version served.
    pub(super) versions: (i16, i16),
    /// Oldest version advertised.
    pub(super) advertised_min: i16,
    /// Its deliberate limitations.
    pub(super) not_done: Option<String>,
}

impl ApiHeader {
    /// Parses a file of `broker/src/kafka/api`. Returns `None` if it has no registry entry.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (_, row) = text.split_once("const API: Api")?;
        let (before, arguments) = row.split_once("Api::new(ApiKey::")?;
        let mut values = arguments.split([',', ')']).map(str::trim);
        let name = values.next()?.to_owned();
        let versions = (values.next()?.parse().ok()?, values.next()?.parse().ok()?);

        let advertised = before.split_once("announced_min: ").and_then(|(_, rest)| {
            let (number, _) = rest.split_once(',')?;
            number.trim().parse().ok()
        });

        let header: Vec<&str> = text
            .lines()
            .map_while(|line| line.strip_prefix("//!"))
            .map(str::trim)
            .collect();

        Some(Self {
            versions,
            advertised_min: advertised.unwrap_or(versions.0),
            not_done: section(&header, "Not done: "),
            name,
        })
    }
}

/// The text after `label`, up to the next list item, the next paragraph or the end of the header.
fn section(header: &[&str], label: &str) -> Option<String> {
    let start = header.iter().position(|line| line.starts_with(label))?;
    let first = header[start].strip_prefix(label)?;
    let rest = header[start + 1..]
        .iter()
        .take_while(|line| !line.is_empty() && !line.starts_with("- "));
    let lines: Vec<&str> = std::iter::once(first).chain(rest.copied()).collect();
    Some(lines.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_and_registry_entry_are_parsed() {
        let text = "//! Fetch: batches\n//! out.\n//!\n//! Versions: 4-18\n//! Behaviour: b.\n\
                    //! - 7: c.\n//! Not done: d\n//! e.\n\nuse x;\n\
                    pub(super) const API: Api = Api {\n    announced_min: 0,\n    \
                    ..Api::new(ApiKey::Fetch, 4, 18, handle)\n};\n";
        let header = ApiHeader::parse(text).unwrap();
        assert_eq!(header.name, "Fetch");
        assert_eq!((header.versions, header.advertised_min), ((4, 18), 0));
        assert_eq!(header.not_done.as_deref(), Some("d e."));
        assert_eq!(ApiHeader::parse("//! Sessions.\n"), None);
    }
}
