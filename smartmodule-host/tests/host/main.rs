//! Tests of regular modules, hostile modules and built-in steps.

#![expect(clippy::unwrap_used, reason = "a setup failure fails the test")]

mod cache;
#[cfg(feature = "schemas")]
mod evolution;
mod hostile;
mod kinds;
mod native;
#[cfg(feature = "schemas")]
mod schemas;
mod state;
mod wasi;

use std::path::Path;
use std::sync::{Arc, OnceLock};

use thalweg_model::Timestamp;
use thalweg_smartmodule_host::{
    Chain, ChainOutput, Engine, Fault, Item, LookBack, Module, OnRefusal, Parameters, Session, Step,
};

/// An engine shared by all tests, whose cache persists between runs.
fn engine() -> &'static Engine {
    static ENGINE: OnceLock<Engine> = OnceLock::new();
    let cache = cache::directory();
    ENGINE.get_or_init(|| Engine::new(Some(&cache)).unwrap().with_log(wasi::log))
}

/// A module of `tests/guests`.
fn module(name: &str) -> Module {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/modules/{name}.wasm.gz"));
    cache::compile(engine(), &path)
}

fn step(name: &str, module: Module, parameters: &[(&str, &str)]) -> Step {
    Step::Module {
        name: name.to_owned(),
        module,
        parameters: build_parameters(parameters),
        look_back: None,
    }
}

fn looking_back(step: Step, last: u64) -> Step {
    match step {
        Step::Module {
            name,
            module,
            parameters,
            ..
        } => Step::Module {
            name,
            module,
            parameters,
            look_back: Some(LookBack { last, age: None }),
        },
        native @ Step::Native(_) => native,
    }
}

fn build_parameters(parameters: &[(&str, &str)]) -> Parameters {
    let parameters = parameters.iter();
    parameters
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

fn session(steps: Vec<Step>) -> Session {
    Session::new(&Arc::new(Chain { steps }))
}

/// Records with offsets from 100 and a second between them.
fn items<'a>(values: &[&'a str]) -> Vec<Item<'a>> {
    let values = values.iter().zip(0..);
    values
        .map(|(value, index)| Item {
            index,
            offset: 100 + i64::from(index),
            timestamp: Timestamp(1_000 * i64::from(index)),
            key: None,
            value: Some(value.as_bytes().into()),
            headers: None,
        })
        .collect()
}

fn run(step: Step, values: &[&str]) -> Result<Vec<String>, Fault> {
    let output = session(vec![step]).run(items(values), OnRefusal::Stop)?;
    assert_eq!(output.refused, []);
    Ok(texts(&output))
}

fn texts(output: &ChainOutput<'_>) -> Vec<String> {
    let values = output
        .items
        .iter()
        .map(|item| item.value.as_deref().unwrap_or(b"-"));
    values
        .map(|value| String::from_utf8_lossy(value).into_owned())
        .collect()
}
