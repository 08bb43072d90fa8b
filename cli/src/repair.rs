//! `thalweg repair`: its options and output. The binary does the work.

use std::path::PathBuf;
use std::process::ExitCode;

use crate::{Listing, failure::Failure, output::Output};

/// What to repair.
#[derive(clap::Args, Clone, Debug)]
pub struct RepairOptions {
    /// Data directory of a stopped node; repeat it for every node of the cluster.
    #[arg(long, value_name = "DIR", required = true)]
    pub data: Vec<PathBuf>,
    /// Only list what would be rebuilt.
    #[arg(long)]
    pub dry_run: bool,
}

pub(crate) fn show(result: Result<Listing, String>) -> ExitCode {
    let mut out = Output::stdio();
    let shown = result
        .map_err(|why| Failure::new("the metadata was not repaired").why(why))
        .and_then(|listing| {
            for notice in &listing.notices {
                out.notice(notice);
            }
            out.listing(&listing)
                .and_then(|()| out.flush())
                .map_err(Failure::from)
        });
    let Err(failure) = shown else {
        return ExitCode::SUCCESS;
    };
    out.failure(&failure);
    ExitCode::FAILURE
}
