//! Finds modules that depend on each other in a circle.
//!
//! Modules with the same parent are compared, each together with its submodules. A module and its
//! own submodules may use each other. A name counts for the module that defines it, even if it is
//! reached through a re-export.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use super::Finding;
use super::tracked::Tracked;
use crate::layers::WITHOUT_CYCLES;

/// The segments of a path. An absolute one starts with the folder of its crate.
type Path<'a> = Vec<&'a str>;
/// The siblings that each module uses, each with a file that does so.
type Graph<'a> = BTreeMap<Path<'a>, BTreeMap<Path<'a>, &'a str>>;

/// The longest chain of re-exports that is followed.
const REEXPORTS_MAX: usize = 8;

/// The paths that one file mentions.
struct Module<'a> {
    file: &'a str,
    paths: Vec<Path<'a>>,
    /// The imported paths, by the names that they get.
    imports: BTreeMap<&'a str, Path<'a>>,
}

pub(super) fn check(files: &Tracked) -> Vec<Finding> {
    let sources: Vec<_> = files
        .rust()
        .filter(|(file, _)| WITHOUT_CYCLES.iter().any(|it| file.path.starts_with(it)))
        .filter_map(|(file, _)| Some((file.path.as_str(), file.product_code()?)))
        .collect();
    let graph = graph(&modules(&sources));

    let mut findings = Vec::new();
    for (from, used) in &graph {
        for (to, file) in used.iter().filter(|(to, _)| reaches(&graph, to, from)) {
            let [from, to] = [from, to].map(|path| path[1..].join("::"));
            findings.push(Finding::new(
                *file,
                format!("{from} uses {to}, which depends on it"),
            ));
        }
    }
    findings
}

fn modules<'a>(sources: &'a [(&'a str, String)]) -> BTreeMap<Path<'a>, Module<'a>> {
    let pattern = |text| Regex::new(text).expect("a valid pattern");
    let mentions = pattern(r"(?-u:\b)use [^;]*;|(?-u:\w+(?:::\w+)+)");
    let tokens = pattern(r"(?-u:\w+)|[{},;]");

    let mut modules = BTreeMap::new();
    for (file, code) in sources {
        let Some((root, relative)) = file.split_once("/src/") else {
            continue;
        };
        let (mut paths, mut imports) = (Vec::new(), BTreeMap::new());
        for mention in mentions.find_iter(code).map(|found| found.as_str()) {
            let Some(tree) = mention.strip_prefix("use ") else {
                paths.push(mention.split("::").collect());
                continue;
            };
            for (name, path) in leaves(tokens.find_iter(tree).map(|found| found.as_str())) {
                paths.push(path.clone());
                imports.insert(name, path);
            }
        }
        let names = relative.trim_end_matches(".rs").split('/');
        let names = names.filter(|name| !["mod", "lib"].contains(name));
        let module = Module {
            file,
            paths,
            imports,
        };
        modules.insert([root].into_iter().chain(names).collect(), module);
    }
    modules
}

/// Expands the tokens of a `use` declaration to its paths, each with the name that it gets.
fn leaves<'a>(mut tokens: impl Iterator<Item = &'a str>) -> Vec<(&'a str, Path<'a>)> {
    let (mut found, mut path, mut groups, mut name) = (Vec::new(), Path::new(), Vec::new(), None);
    while let Some(token) = tokens.next() {
        match token {
            "{" => groups.push(path.len()),
            "as" => name = tokens.next(),
            "self" => name = path.last().copied(),
            "," | "}" | ";" => {
                found.extend(name.take().map(|name| (name, path.clone())));
                if token == "}" {
                    groups.pop();
                }
                path.truncate(groups.last().copied().unwrap_or(0));
            }
            segment => {
                path.push(segment);
                name = Some(segment);
            }
        }
    }
    found
}

/// Returns the module that defines what `path` names in the module `from`. For an item of another
/// crate, that is the module which imports it.
fn resolve<'a>(
    modules: &BTreeMap<Path<'a>, Module<'a>>,
    from: &[&'a str],
    path: &[&'a str],
    depth: usize,
) -> Path<'a> {
    let mut at = from.to_vec();
    for (index, segment) in path.iter().copied().enumerate() {
        match segment {
            "crate" => at.truncate(1),
            "super" => _ = at.pop(),
            "self" => {}
            _ if modules.contains_key(&[&at[..], &[segment]].concat()) => at.push(segment),
            _ => {
                let import = modules.get(&at).and_then(|it| it.imports.get(segment));
                let Some(import) = import.filter(|_| depth < REEXPORTS_MAX) else {
                    break;
                };
                let path = [import, &path[index + 1..]].concat();
                return resolve(modules, &at, &path, depth + 1);
            }
        }
    }
    at
}

fn graph<'a>(modules: &BTreeMap<Path<'a>, Module<'a>>) -> Graph<'a> {
    let mut graph = Graph::new();
    for (from, module) in modules {
        for path in &module.paths {
            let to = resolve(modules, from, path, 0);
            if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
                let used = graph.entry(from[..=fork].to_vec()).or_default();
                used.entry(to[..=fork].to_vec()).or_insert(module.file);
            }
        }
    }
    graph
}

fn reaches<'a>(graph: &Graph<'a>, start: &Path<'a>, goal: &Path<'a>) -> bool {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(module) = pending.pop() {
        let used = graph.get(module).into_iter().flat_map(BTreeMap::keys);
        pending.extend(used.filter(|next| seen.insert(*next)));
    }
    seen.contains(goal)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a crate in which `a` uses `b`, `b` uses `c`, and `c::x` uses `c::y`.
    fn findings_with(code_of_y: &str) -> usize {
        let files = Tracked::of(&[
            ("flow/runtime/src/lib.rs", "pub use a::A as Alias;"),
            ("flow/runtime/src/a.rs", "use crate::b::B;"),
            ("flow/runtime/src/b.rs", "use super::c::{self, C};"),
            ("flow/runtime/src/c/mod.rs", "use x::X; use y::Y;"),
            ("flow/runtime/src/c/x.rs", "use super::Y;"),
            ("flow/runtime/src/c/y.rs", code_of_y),
        ]);
        check(&files).len()
    }

    #[test]
    fn each_edge_of_a_cycle_is_found() {
        for (code, edges) in [
            ("use super::x::X;", 2),
            ("use super::{C, X};", 2),
            ("fn f() { crate::b::g() }", 2),
            ("use super::super::b::*;", 2),
            ("use crate::{c::{C, D}, a};", 3),
            ("use crate::Alias;", 3),
        ] {
            assert_eq!(findings_with(code), edges, "{code}");
        }
    }

    #[test]
    fn parents_other_crates_comments_and_tests_make_no_cycle() {
        for code in [
            "use super::C;",
            "use other::{a, b::B};",
            "// crate::a::A",
            "#[cfg(test)]\nmod tests { use crate::a::A; }",
        ] {
            assert_eq!(findings_with(code), 0, "{code}");
        }
    }
}
