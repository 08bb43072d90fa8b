//! Asks before a command destroys something.

use std::io::IsTerminal;

use flow_state::Result;

/// Fails unless `--yes` was given, or the user agrees on a terminal. `outcome` says what has not happened
/// then, as in "job 'a' was not deleted".
pub(super) fn confirm(is_confirmed: bool, question: &str, outcome: &str) -> Result<()> {
    if is_confirmed {
        return Ok(());
    } else if !std::io::stdin().is_terminal() {
        return Err(format!(
            "{outcome}, because there is no terminal to confirm it on; pass --yes"
        )
        .into());
    }
    eprint!("{question} [y/N] ");
    let reply = std::io::stdin()
        .lines()
        .next()
        .and_then(Result::ok)
        .unwrap_or_default();
    match reply.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(outcome.to_owned().into()),
    }
}
