//! Generates the page that lists the supported and unsupported Kafka APIs.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;

use anyhow::{Context, Result, ensure};

use super::BANNER;
use super::api_header::ApiHeader;
use crate::paths;

/// A request's name and versions, from its schema.
struct RequestSchema {
    name: String,
    versions: String,
}

pub(super) fn page() -> Result<String> {
    let mut served: BTreeMap<String, ApiHeader> = BTreeMap::new();
    for (_, text) in super::sources(&paths::workspace_root().join("broker/src/kafka/api"))? {
        if let Some(header) = ApiHeader::parse(&text) {
            served.insert(header.name.clone(), header);
        }
    }

    let known = request_schemas("api")?;
    let extensions = extensions_section(&mut served)?;
    let mut text = format!("# Kafka APIs\n\n{BANNER}\n");
    writeln!(
        text,
        "{} of the {} requests of the broker listener of Apache Kafka 4.4 are supported. The broker advertises only\n\
         the supported versions, and disconnects a client that sends another. Each entry has the key and the versions.\n",
        served.len(),
        known.len()
    )?;

    let mut missing = Vec::new();
    for (key, known) in &known {
        let Some(api) = served.remove(&known.name) else {
            missing.push(format!("{} ({key})", known.name));
            continue;
        };
        let mut versions = range(&api);
        if versions != known.versions {
            write!(versions, "; Kafka has {}", known.versions)?;
        }
        text.push_str(&entry(*key, &api, &versions));
    }

    ensure!(served.is_empty(), "no schema for {:?}", served.keys());
    text.push_str(&extensions);
    writeln!(text, "\n## Not supported\n\n{}.", missing.join(", "))?;
    Ok(text)
}

/// Renders the section on requests that Kafka does not have, and removes them from `served`.
fn extensions_section(served: &mut BTreeMap<String, ApiHeader>) -> Result<String> {
    let mut names = Vec::new();
    for (key, known) in request_schemas("own")? {
        let api = served.remove(&known.name);
        let api = api.with_context(|| format!("{} is not served", known.name))?;
        names.push(format!("{} ({key})", api.name));
    }
    Ok(format!(
        "\n## Extensions\n\nApiVersions advertises these requests to `thalweg` only: {}.\n",
        names.join(", ")
    ))
}

fn range(api: &ApiHeader) -> String {
    let (min, max) = api.versions;
    let served = if min == max {
        min.to_string()
    } else {
        format!("{min}-{max}")
    };
    if api.advertised_min == min {
        served
    } else {
        format!("{served} (advertised from {})", api.advertised_min)
    }
}

/// A request's line, which ends with the header's "Not done" if there is any.
fn entry(key: i16, api: &ApiHeader, versions: &str) -> String {
    let not_done = api.not_done.as_deref();
    let not_done = not_done.filter(|text| !text.starts_with("nothing"));
    let limitation = not_done.map(|text| format!(": {text}"));
    let limitation = limitation.unwrap_or_default();
    format!("- {} ({key}), {versions}{limitation}\n", api.name)
}

/// The requests of the broker's listener by key, from the first lines of the files in a folder of
/// `wire/schema`.
fn request_schemas(folder: &str) -> Result<BTreeMap<i16, RequestSchema>> {
    let folder = paths::workspace_root().join("wire/schema").join(folder);
    let mut known = BTreeMap::new();
    for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        let text = fs::read_to_string(&path)?;
        let (key, api) = parse_request(&text).with_context(|| path.display().to_string())?;
        known.insert(key, api);
    }
    Ok(known)
}

fn parse_request(schema: &str) -> Result<(i16, RequestSchema)> {
    let line = schema
        .lines()
        .find(|line| line.starts_with("request "))
        .context("no request")?;
    let attribute = |name: &str| {
        line.split(' ')
            .find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
            .with_context(|| format!("no {name}"))
    };
    let name = line.split(' ').nth(1).context("no name")?;
    let known = RequestSchema {
        name: name.trim_end_matches("Request").to_owned(),
        versions: attribute("versions")?.to_owned(),
    };
    Ok((attribute("key")?.parse()?, known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_names_its_request() {
        let line = "# c\nrequest FetchRequest key=1 versions=4-18 flexible=12+ listeners=broker\n";
        let (key, known) = parse_request(line).unwrap();
        assert_eq!(
            (key, known.name.as_str(), known.versions.as_str()),
            (1, "Fetch", "4-18")
        );
        assert!(parse_request("response X key=1\n").is_err());
    }
}
