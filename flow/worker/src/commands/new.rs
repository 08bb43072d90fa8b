//! `thalweg-flow new`: creates a dataflow or a connector from a template.

use std::path::{Path, PathBuf};

use clap::{Subcommand, ValueEnum};
use flow_runtime::job::check_name;
use flow_state::{Error, Result};

use super::print;

/// The kinds of project that `new` creates.
#[derive(Subcommand)]
pub(super) enum Template {
    /// A dataflow that sums orders by customer, with sample input.
    Dataflow {
        /// The directory to create. Its name is the dataflow's.
        directory: PathBuf,
        /// The language of the operators.
        #[arg(long, default_value = "rust")]
        lang: Language,
    },
    /// A source or sink of your own, as a Python program.
    Connector {
        /// The directory to create. Its name is the connector's.
        directory: PathBuf,
        /// Write a topic to another system, instead of reading from one.
        #[arg(long)]
        sink: bool,
    },
}

/// The language of a new dataflow's operators.
#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Language {
    Rust,
    #[value(alias = "js")]
    Javascript,
    Python,
}

pub(super) fn new(template: &Template) -> Result<()> {
    match template {
        Template::Dataflow { directory, lang } => dataflow(directory, *lang),
        Template::Connector { directory, sink } => connector(directory, *sink),
    }
}

/// Creates a directory with these files. One that has files already is left alone.
pub(super) fn create(directory: &Path, files: &[(&str, &str)]) -> Result<()> {
    if directory
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some())
    {
        return Err(format!("{} exists and is not empty", directory.display()).into());
    }
    std::fs::create_dir_all(directory).map_err(Error::file("create", directory))?;
    files.iter().try_for_each(|(name, text)| {
        let path = directory.join(name);
        std::fs::write(&path, text).map_err(Error::file("write", &path))
    })
}

fn connector(directory: &Path, is_sink: bool) -> Result<()> {
    let name = check_name(&directory.file_name().unwrap_or_default().to_string_lossy())?;
    let mut file = include_str!("templates/connector.yaml").to_owned();
    let (kind, program, lines) = if is_sink {
        ("sink", include_str!("templates/sink.py"), "")
    } else {
        file = file.replace("  consumer:\n    offset:\n      start: beginning\n", "");
        ("source", include_str!("templates/source.py"), "hello\n")
    };
    let file = file.replace("<kind>", kind).replace("<name>", &name);
    let files = [
        ("connector.yaml", file.as_str()),
        (&format!("{kind}.py"), program),
        ("lines.txt", lines),
    ];
    create(directory, &files)?;
    print(format_args!(
        "created {}; in that directory, try:\n  thalweg-flow run connector.yaml",
        directory.display()
    ))
}

fn dataflow(directory: &Path, language: Language) -> Result<()> {
    let name = check_name(&directory.file_name().unwrap_or_default().to_string_lossy())?;
    let operators = match language {
        Language::Rust => include_str!("templates/rust.yaml"),
        Language::Javascript => include_str!("templates/javascript.yaml"),
        Language::Python => include_str!("templates/python.yaml"),
    };
    let text = include_str!("templates/dataflow.yaml").replace("NAME", &name) + operators;
    let files = [
        ("dataflow.yaml", text.as_str()),
        ("orders.jsonl", include_str!("templates/orders.jsonl")),
        ("totals.jsonl", include_str!("templates/totals.jsonl")),
    ];
    create(directory, &files)?;
    print(format_args!(
        "created {}; in that directory, try:\n  thalweg-flow test dataflow.yaml --input orders=orders.jsonl --expect totals=totals.jsonl\n  thalweg-flow run dataflow.yaml --watch",
        directory.display()
    ))
}
