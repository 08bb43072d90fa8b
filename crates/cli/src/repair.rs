//! `thalweg repair` and `thalweg recover`: their options and output. The binary does the work.

use std::path::PathBuf;
use std::process::ExitCode;

use crate::{Listing, failure::Failure, output::Output};

/// Options of `thalweg repair`.
#[derive(clap::Args, Clone, Debug)]
pub struct RepairOptions {
    /// Data directory of a stopped node; repeat it for every node of the cluster.
    #[arg(long, value_name = "DIR", required = true)]
    pub data: Vec<PathBuf>,
    /// Only list what would be rebuilt.
    #[arg(long)]
    pub dry_run: bool,
}

/// Options of `thalweg recover`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RecoverOptions {
    /// Data directory of a stopped node; repeat it for every node that survived.
    #[arg(long, value_name = "DIR", required = true)]
    data: Vec<PathBuf>,
    /// Only list what may be lost.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub(crate) fn show(result: Result<Listing, String>) -> ExitCode {
    let mut out = Output::stdio();
    let result = result.map_err(|reason| Failure::new("the metadata was not repaired").why(reason));
    let shown = result.and_then(|listing| print(&mut out, &listing));
    exit_code(&mut out, shown)
}

/// Shows the possible data loss, and recovers after confirmation.
pub(crate) fn recover(options: &RecoverOptions, recover: crate::Repair) -> ExitCode {
    let mut out = Output::stdio();
    let run = |dry_run| {
        let data = options.data.clone();
        let result = recover(&RepairOptions { data, dry_run });
        result.map_err(|reason| Failure::new("the cluster was not recovered").why(reason))
    };

    let result = run(true).and_then(|plan| {
        print(&mut out, &plan)?;
        if !options.dry_run {
            out.confirm(options.yes, "Recover the cluster from these directories?")?;
            run(false)?;
            out.notice("recovered: start the surviving nodes");
        }
        Ok(())
    });
    exit_code(&mut out, result)
}

fn print(out: &mut Output, listing: &Listing) -> Result<(), Failure> {
    for notice in &listing.notices {
        out.notice(notice);
    }
    out.listing(listing)?;
    Ok(out.flush()?)
}

fn exit_code(out: &mut Output, result: Result<(), Failure>) -> ExitCode {
    let Err(failure) = result else {
        return ExitCode::SUCCESS;
    };
    out.failure(&failure);
    ExitCode::FAILURE
}
