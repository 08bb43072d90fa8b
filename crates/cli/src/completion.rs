//! `thalweg completion`.

use clap::{Args, Command};
use clap_complete::Shell;

use crate::failure::Failure;
use crate::output::Output;

/// Arguments of `thalweg completion`.
#[derive(Args, Debug)]
#[command(after_help = "\
Add one of these lines to the startup file of your shell:
  bash: source <(thalweg completion bash)
  zsh:  autoload -U compinit && compinit && source <(thalweg completion zsh)
  fish: thalweg completion fish | source")]
pub(crate) struct CompletionArgs {
    /// The shell
    shell: Shell,
}

/// Prints the completion script for a command tree.
pub(crate) fn execute(
    out: &mut Output,
    args: &CompletionArgs,
    mut tree: Command,
) -> Result<(), Failure> {
    // The generator panics if a write fails, as it does on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut tree, "thalweg", &mut script);
    Ok(out.bytes(&script)?)
}
