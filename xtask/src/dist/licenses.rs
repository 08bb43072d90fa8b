//! The license notices of the libraries in the programs, from the files that their crates ship.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use super::output;
use crate::paths;

pub(super) const FILE: &str = "THIRD-PARTY-LICENSES.txt";

/// Crates keep the notices of the C libraries that they bundle in subdirectories.
const DEPTH_MAX: usize = 3;
const PREFIXES: [&str; 6] = [
    "LICENSE",
    "LICENCE",
    "COPYING",
    "COPYRIGHT",
    "NOTICE",
    "UNLICENSE",
];

/// The notice of the C library that is linked into a static broker.
const MUSL_NOTICE: &str = "/usr/share/doc/musl/copyright";

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    resolve: Resolve,
}

#[derive(Deserialize)]
struct Package {
    id: String,
    name: String,
    version: String,
    license: Option<String>,
    authors: Vec<String>,
    /// `None` for the project's own crates.
    source: Option<String>,
    manifest_path: PathBuf,
}

#[derive(Deserialize)]
struct Resolve {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    id: String,
    deps: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    pkg: String,
    dep_kinds: Vec<Kind>,
}

#[derive(Deserialize)]
struct Kind {
    /// `None` unless only tests or a build script need it.
    kind: Option<String>,
}

/// Returns the text of [`FILE`]. It may list libraries of features that a build leaves out.
pub(super) fn notices(target: &str, has_worker: bool) -> Result<String> {
    let root = paths::workspace_root();
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let args = [
        "metadata",
        "--locked",
        "--format-version=1",
        "--filter-platform",
        target,
    ];
    let metadata: Metadata = serde_json::from_str(&output(root, &cargo, &args)?)?;
    let programs = ["thalweg-broker"]
        .into_iter()
        .chain(has_worker.then_some("flow-worker"));
    let mut text = describe(&linked(&metadata, &Vec::from_iter(programs)))?;

    let console = fs::read_to_string(root.join("console/dist/licenses.md"))?;
    text += &section("The web console", &console);
    if let Some(musl) = fs::read_to_string(MUSL_NOTICE)
        .ok()
        .filter(|_| target.ends_with("-musl"))
    {
        text += &section("musl", &musl);
    }
    Ok(text)
}

/// The other projects' crates that these packages depend on at run time.
fn linked<'m>(metadata: &'m Metadata, roots: &[&str]) -> Vec<&'m Package> {
    let nodes = metadata.resolve.nodes.iter();
    let nodes = BTreeMap::from_iter(nodes.map(|node| (&node.id, node)));
    let packages = || metadata.packages.iter();
    let roots = packages().filter(|it| roots.contains(&it.name.as_str()));
    let (mut pending, mut reached) = (Vec::from_iter(roots.map(|it| &it.id)), BTreeSet::new());
    while let Some(id) = pending.pop() {
        if let Some(node) = nodes.get(id).filter(|_| reached.insert(id)) {
            let is_linked = |it: &&Dependency| it.dep_kinds.iter().any(|it| it.kind.is_none());
            pending.extend(node.deps.iter().filter(is_linked).map(|it| &it.pkg));
        }
    }
    Vec::from_iter(packages().filter(|it| it.source.is_some() && reached.contains(&it.id)))
}

/// A list of the crates, and then each distinct text once.
fn describe(packages: &[&Package]) -> Result<String> {
    let mut text =
        "Thalweg contains the Rust standard library (MIT OR Apache-2.0) and these libraries.\n\
        The source of each crate is on crates.io.\n\n"
            .to_owned();
    let mut users: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for package in packages {
        let Package { name, version, .. } = package;
        let folder = package.manifest_path.parent().context("no folder")?;
        let texts = texts_in(folder, DEPTH_MAX)?;
        let license = package.license.as_deref().unwrap_or("see its text below");
        write!(text, "{name} {version}: {license}")?;
        if texts.is_empty() && !package.authors.is_empty() {
            write!(text, "; by {}", package.authors.join(", "))?;
        }
        text.push('\n');
        for found in texts {
            users.entry(found).or_default().insert(name);
        }
    }
    for (found, names) in users {
        text += &section(&Vec::from_iter(names).join(", "), &found);
    }
    Ok(text)
}

fn section(title: &str, body: &str) -> String {
    format!("\n{}\n{title}\n\n{}\n", "=".repeat(80), body.trim())
}

fn texts_in(folder: &Path, depth: usize) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let (path, name) = (
            entry.path(),
            entry.file_name().to_string_lossy().to_uppercase(),
        );
        let is_notice = PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        if path.is_dir() && depth > 0 {
            texts.extend(texts_in(&path, depth - 1)?);
        } else if is_notice && path.is_file() && path.extension().is_none_or(|it| it != "rs") {
            texts.push(String::from_utf8_lossy(&fs::read(path)?).trim().to_owned());
        }
    }
    Ok(texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notices_cover_what_is_linked_and_no_more() {
        let folder = tempfile::tempdir().unwrap();
        let package = |name: &str, file: &str| {
            let path = folder.path().join(name).join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("The terms of {name}.")).unwrap();
            serde_json::json!({"id": name, "name": name, "version": "1", "license": "MIT", "authors": ["Ann"],
                "source": (name != "own").then_some("registry"), "manifest_path": folder.path().join(name).join("Cargo.toml")})
        };
        let edge = |to: &str, kind: Option<&str>| serde_json::json!({"pkg": to, "dep_kinds": [{"kind": kind}]});
        let metadata = serde_json::json!({
            "packages": [package("own", "LICENSE"), package("bare", "README"), package("sys", "c/COPYING"), package("tool", "LICENSE")],
            "resolve": {"nodes": [
                {"id": "own", "deps": [edge("bare", None), edge("tool", Some("dev"))]},
                {"id": "bare", "deps": [edge("sys", None)]},
                {"id": "sys", "deps": []},
                {"id": "tool", "deps": []},
            ]},
        });
        let metadata: Metadata = serde_json::from_value(metadata).unwrap();
        let text = describe(&linked(&metadata, &["own"])).unwrap();
        assert!(text.contains("bare 1: MIT; by Ann\nsys 1: MIT\n"), "{text}");
        assert!(text.ends_with("\nsys\n\nThe terms of sys.\n"), "{text}");
        assert!(!text.contains("own") && !text.contains("tool"), "{text}");
    }
}
