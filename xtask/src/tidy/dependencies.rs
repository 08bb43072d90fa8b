//! Checks the dependencies between crates, from `cargo metadata`, against `layers.rs`.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Finding;
use crate::layers::{ALLOWED_EDGES, RESTRICTED, TEST_EDGES, TEST_ONLY, USES_ALL};
use crate::{cargo, paths};

/// One line under `[dependencies]`, `[dev-dependencies]` or `[build-dependencies]`.
#[derive(Debug)]
struct Edge {
    from: String,
    /// The folder of one of our crates, or the name of a third-party crate.
    to: String,
    is_internal: bool,
    for_tests: bool,
}

pub(super) fn check() -> Result<Vec<Finding>> {
    Ok(edges(&metadata()?)?.iter().filter_map(violation).collect())
}

fn metadata() -> Result<Value> {
    let mut metadata = cargo::command("metadata --format-version 1 --no-deps --offline");
    Ok(serde_json::from_str(&cargo::output(&mut metadata)?)?)
}

fn edges(metadata: &Value) -> Result<Vec<Edge>> {
    let mut edges = Vec::new();
    for package in metadata["packages"].as_array().context("no packages")? {
        let manifest = package["manifest_path"]
            .as_str()
            .context("no manifest_path")?;
        let from = folder(
            Path::new(manifest)
                .parent()
                .context("a manifest has a folder")?,
        );
        for dependency in package["dependencies"]
            .as_array()
            .context("no dependencies")?
        {
            let path = dependency["path"].as_str();
            let name = dependency["name"]
                .as_str()
                .context("a dependency without name")?;
            edges.push(Edge {
                from: from.clone(),
                to: path.map_or_else(|| name.to_owned(), |path| folder(Path::new(path))),
                is_internal: path.is_some(),
                for_tests: dependency["kind"] == "dev",
            });
        }
    }
    Ok(edges)
}

/// The name of the crate's folder, at the root of the checkout or under `crates/`. The crates of
/// the worker keep their prefix, as in `flow/model`.
fn folder(path: &Path) -> String {
    let inside = path.strip_prefix(paths::workspace_root()).unwrap_or(path);
    if inside.starts_with("flow") {
        return inside.display().to_string();
    }
    inside
        .strip_prefix("crates")
        .unwrap_or(inside)
        .components()
        .next()
        .map_or_else(String::new, |first| {
            first.as_os_str().to_string_lossy().into_owned()
        })
}

fn violation(edge: &Edge) -> Option<Finding> {
    let Edge {
        from,
        to,
        is_internal,
        for_tests,
    } = edge;
    let location = format!("{from}/Cargo.toml");
    if *is_internal {
        if from == USES_ALL {
            return None;
        }
        let Some((_, allowed)) = ALLOWED_EDGES.iter().find(|(name, _)| name == from) else {
            return Some(Finding::new(location, "is not in xtask/src/layers.rs"));
        };
        let is_for_tests = *for_tests && TEST_EDGES.contains(&(from, to));
        return (from != to && !allowed.contains(&to.as_str()) && !is_for_tests)
            .then(|| Finding::new(location, format!("{from} may not depend on {to}")));
    }

    if TEST_ONLY.contains(&to.as_str()) && !for_tests && from != "compat-tests" {
        return Some(Finding::new(
            location,
            format!("{to} belongs under dev-dependencies"),
        ));
    }

    let (_, allowed) = RESTRICTED.iter().find(|(name, _)| name == to)?;
    (!allowed.contains(&from.as_str()))
        .then(|| Finding::new(location, format!("{from} may not depend on {to}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn internal(from: &str, to: &str) -> Edge {
        Edge {
            from: from.to_owned(),
            to: to.to_owned(),
            is_internal: true,
            for_tests: false,
        }
    }

    fn third_party(from: &str, to: &str) -> Edge {
        Edge {
            is_internal: false,
            ..internal(from, to)
        }
    }

    fn for_tests(edge: Edge) -> Edge {
        Edge {
            for_tests: true,
            ..edge
        }
    }

    #[test]
    fn an_edge_against_the_layers_is_found() {
        assert!(violation(&internal("replica", "log")).is_none());
        assert!(violation(&internal("log", "replica")).is_some());
        assert!(violation(&for_tests(internal("wire", "log"))).is_some());
        assert!(violation(&for_tests(internal("broker", "sim"))).is_none());
        assert!(violation(&internal("broker", "sim")).is_some());
        assert!(violation(&internal("new-crate", "model")).is_some());
    }

    #[test]
    fn the_crates_of_the_worker_have_layers_too() {
        let root = paths::workspace_root();
        assert_eq!(folder(&root.join("flow/model")), "flow/model");
        assert!(violation(&internal("flow/engine", "flow/plan")).is_none());
        assert!(violation(&internal("flow/plan", "flow/engine")).is_some());
        assert!(violation(&third_party("flow/engine", "tokio")).is_some());
    }

    #[test]
    fn tokio_is_allowed_only_in_listed_crates() {
        assert!(violation(&third_party("broker", "tokio")).is_none());
        assert!(violation(&third_party("replica", "tokio")).is_some());
        assert!(violation(&for_tests(third_party("replica", "tokio"))).is_some());
    }

    #[test]
    fn an_oracle_is_for_tests_only() {
        assert!(violation(&for_tests(third_party("wire", "kafka-protocol"))).is_none());
        assert!(violation(&third_party("wire", "kafka-protocol")).is_some());
    }

    #[test]
    fn every_workspace_edge_is_read() {
        let all = edges(&metadata().unwrap()).unwrap();
        assert!(
            all.iter()
                .any(|edge| edge.from == "broker" && edge.to == "wire" && edge.is_internal)
        );
        assert!(
            all.iter()
                .any(|edge| edge.from == "xtask" && edge.to == "anyhow")
        );
    }
}
