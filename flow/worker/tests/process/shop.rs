//! One dataflow that uses most features, in each language. Its Rust is compiled once for all tests.

use std::process::Command;

use crate::cache;
use crate::harness::{Process, Workspace};

pub(crate) const LANGUAGES: [&str; 3] = ["rust", "javascript", "python"];

pub(crate) fn text(language: &str) -> String {
    let functions = match language {
        "rust" => include_str!("dataflows/shop.rs.txt"),
        "javascript" => include_str!("dataflows/shop.js.txt"),
        _ => include_str!("dataflows/shop.py.txt"),
    };
    let mut text = String::new();
    for line in include_str!("dataflows/shop.yaml").lines() {
        let Some(name) = line.trim().strip_prefix("OPERATOR ") else {
            text += &format!("{line}\n");
            continue;
        };
        let indent = &line[..line.len() - line.trim_start().len()];
        let defines = |code: &&str| {
            ["fn", "function", "def"]
                .iter()
                .any(|word| code.contains(&format!("{word} {name}(")))
        };
        text += &format!("{indent}lang: {language}\n{indent}run: |\n");
        for code in functions.split("\n\n").find(defines).unwrap().lines() {
            text += &format!("{indent}  {code}\n");
        }
    }
    text
}

/// With `text` as `dataflow.yaml`.
pub(crate) fn workspace(text: &str) -> Workspace {
    let workspace = Workspace::new("");
    workspace.write("dataflow.yaml", text);
    workspace
}

/// Gives a command cargo and Python, and a cache that outlasts the test.
pub(crate) fn with_tools(command: &mut Command) -> &mut Command {
    let is_needed = |name: &str| {
        ["PATH", "HOME", "CARGO_HOME"].contains(&name)
            || ["RUSTUP_", "CARGO_REGISTR", "CARGO_HTTP_", "SSL_"]
                .iter()
                .any(|it| name.starts_with(it))
    };
    command
        .envs(std::env::vars().filter(|(name, _)| is_needed(name)))
        // These would have an example's script compile again what `build` has compiled.
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .env_remove("CARGO_INCREMENTAL")
        .env(
            "THALWEG_FLOW_CACHE",
            concat!(env!("CARGO_TARGET_TMPDIR"), "/operators"),
        )
}

/// Compiles first, without the time limit of a test's processes: an empty cache takes minutes on a
/// busy machine.
pub(crate) fn build(workspace: &Workspace, file: &str) {
    run_unlimited(workspace, &format!("build {file}"));
}

fn run_unlimited(workspace: &Workspace, arguments: &str) {
    let output = with_tools(&mut workspace.command(arguments))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

pub(crate) fn flow(workspace: &Workspace, arguments: &str) -> Process {
    Process::spawn(with_tools(&mut workspace.command(arguments)))
}

/// The shop in this language, compiled.
pub(crate) fn shop(language: &str) -> Workspace {
    let workspace = workspace(&text(language));
    build(&workspace, "dataflow.yaml");
    if language == "rust" {
        // The first run puts the module's machine code into the cache, and other tests wait for it.
        let _lock = cache::lock("shop");
        run_unlimited(&workspace, "test . -i commands=/dev/null");
    }
    workspace
}

/// The place of the first line of `file` that contains `code`, as messages give it.
pub(crate) fn place(workspace: &Workspace, file: &str, code: &str) -> String {
    let text = std::fs::read_to_string(workspace.path(file)).unwrap();
    format!(
        "{file}:{}:",
        text.lines().position(|line| line.contains(code)).unwrap() + 1
    )
}
