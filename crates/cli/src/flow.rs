//! `thalweg flow …` runs `thalweg-flow`, the stream processor, which is a separate program.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

use clap::Args;

use crate::connect::ConnectArgs;
use crate::failure::Failure;

const PROGRAM: &str = "thalweg-flow";

/// Everything behind the word `flow`.
#[derive(Args, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct FlowArgs {
    /// A command of thalweg-flow and its options; `thalweg flow --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with the program beside it, or else the one on the PATH.
pub(crate) fn run(args: &FlowArgs, connect: &ConnectArgs) -> Result<(), Failure> {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    let program = beside
        .ok()
        .filter(|path| path.is_file())
        .unwrap_or_else(|| PROGRAM.into());
    let error = Command::new(&program)
        .args(connect.to_arguments()?)
        .args(&args.arguments)
        .exec();
    Err(
        Failure::new(format!("cannot run {}: {error}", program.display()))
            .fix("install it with `scripts/flow.sh install`, next to thalweg or on the PATH"),
    )
}
