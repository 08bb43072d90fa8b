//! `test`: runs a SQL job or a dataflow over files, without a broker.

mod dataflow;
mod difference;
mod fixture;
mod rows;
mod simulation;
mod sql;

use std::path::{Path, PathBuf};

use clap::Args;
use flow_model::{DataType, Zone};
use flow_runtime::job::Job;
use flow_runtime::script::Script;
use flow_state::{Error, MemoryBudget, Result, clock};

use super::arguments::{OperatorOptions, ScriptFile, inspection};

/// The arguments of `test`.
#[derive(Args)]
pub(super) struct TestOptions {
    #[command(flatten)]
    script: ScriptFile,
    /// Sends the rows of a CSV or JSON Lines file to a table, or its lines to a dataflow's topic. May be
    /// repeated; files are sent in this order.
    #[arg(short, long, value_name = "NAME=FILE", required = true, value_parser = named_file)]
    input: Vec<(String, PathBuf)>,
    /// Fails unless the table ends with exactly the rows of this file, or the topic gets its lines. May
    /// be repeated.
    #[arg(long, value_name = "NAME=FILE", value_parser = named_file)]
    expect: Vec<(String, PathBuf)>,
    /// A file with CREATE TABLE for the cluster's tables that a SQL job uses [default: their types are
    /// inferred from the input].
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// The current time during the test, such as 2025-01-31T12:00:00Z [default: that of its start].
    #[arg(long, value_name = "TIME", value_parser = instant)]
    now: Option<i64>,
    /// What stands between key and value in a dataflow's lines [default: lines have no keys].
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// The memory budget of each service.
    #[arg(long, value_name = "SIZE", default_value = "512MB")]
    memory: MemoryBudget,
    #[command(flatten)]
    operators: OperatorOptions,
}

fn named_file(text: &str) -> Result<(String, PathBuf), &'static str> {
    let (name, file) = text
        .split_once('=')
        .ok_or("expected TABLE=FILE or TOPIC=FILE")?;
    Ok((name.to_owned(), file.into()))
}

fn instant(text: &str) -> Result<i64, &'static str> {
    let time = flow_sql::value_of_text(text, &DataType::TimestampLtz(3), Zone::UTC);
    Ok(time
        .ok_or("expected a time such as 2025-01-31T12:00:00Z")?
        .as_timestamp()
        .millis)
}

fn read_text(path: &Path) -> Result<String> {
    let bytes = std::fs::read(path).map_err(Error::file("read", path))?;
    Ok(flow_yaml::decode(&path.to_string_lossy(), &bytes).map_err(|it| it.to_string())?)
}

impl TestOptions {
    fn now_ms(&self) -> i64 {
        self.now.unwrap_or_else(clock::now_ms)
    }

    /// Plans a script, and loads its code.
    fn job(&self, mut script: Script) -> Result<Job> {
        let mut job = script.plan_for_test(
            self.script.name.as_deref(),
            &inspection(self.operators.policy(), false),
        )?;
        script.compile(&mut job)?;
        job.operators
            .load(&job.name, self.operators.policy(), self.memory)?;
        Ok(job)
    }
}

pub(super) fn test(options: &TestOptions) -> Result<()> {
    let script = Script::read(&options.script.file)?;
    if script.is_sql() {
        return sql::test(options, script);
    }
    let refusal = format!("{}: `test` takes a dataflow or a SQL job", script.file);
    let job = options.job(script)?;
    let dataflow = job.operators.dataflow.clone().ok_or(refusal)?;
    dataflow::test(options, job, &dataflow)
}
