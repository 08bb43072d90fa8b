//! The flags and settings that make a job take over from Flink at its first start.
//!
//! The flags travel as settings of the script. A worker of a release that lacks them then refuses
//! the job, and does not write all its output again.

use std::path::PathBuf;

use clap::Args;
use flow_state::Result;

use super::savepoint;
use crate::job::takeover::{ALLOW_INEXACT, ENABLED, OFFSETS, VERIFY};

/// The command-line flags of a takeover.
#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Taking over from Flink")]
pub struct TakeoverFlags {
    /// Continue a stopped Flink job: replay its input up to its offsets without writing.
    #[arg(long)]
    take_over: bool,
    /// Take those offsets from this savepoint or its _metadata file, and not from the consumer
    /// group. Repeat it for each Flink job of the script.
    #[arg(long, value_name = "PATH", requires = "take_over")]
    savepoint: Vec<PathBuf>,
    /// First compare the results of the replay with what Flink wrote, and stop if they differ.
    /// Aggregates, joins and top-N are compared without this flag, unless --allow-inexact is given.
    #[arg(long, requires = "take_over")]
    verify: bool,
    /// Go on with a warning where results may be repeated, missing or different.
    #[arg(long)]
    allow_inexact: bool,
}

impl TakeoverFlags {
    /// The statements to append to a script, whose last one may lack its semicolon.
    pub fn statements(&self, script: &str) -> Result<String> {
        let flags = [
            (ENABLED, self.take_over),
            (VERIFY, self.verify),
            (ALLOW_INEXACT, self.allow_inexact),
        ];
        let set = flags.iter().filter(|(_, flag)| *flag);
        let statements: String = set
            .map(|(key, _)| format!("\n;SET '{key}' = 'true'"))
            .collect();
        if self.savepoint.is_empty() {
            return Ok(statements);
        }

        let jobs = flow_sql::outline(script).flink_jobs;
        if self.savepoint.len() < jobs {
            return Err(format!(
                "Flink runs this script as {jobs} jobs; give a --savepoint for each"
            )
            .into());
        }
        let offsets = savepoint::read_offsets(&self.savepoint)?;
        let entries = Vec::from_iter(
            offsets
                .iter()
                .map(|(name, offset)| format!("{name}:{offset}")),
        );
        Ok(format!(
            "{statements}\n;SET '{OFFSETS}' = '{}'",
            entries.join(";")
        ))
    }
}
