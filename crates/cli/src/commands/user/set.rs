//! `thalweg user set`.

use std::io::{self, BufRead, IsTerminal};
use std::num::NonZeroU32;

use clap::Args;
use thalweg_credentials::sasl::Mechanism;

use crate::client::Client;
use crate::failure::Failure;
use crate::session::Session;

pub(crate) const ITERATIONS: u32 = 8192;

/// Arguments of `thalweg user set`.
#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    /// The user's name
    name: String,
    /// File with the password in its first line [default: standard input]
    #[arg(long, value_name = "FILE")]
    password_file: Option<String>,
    /// The password itself, which other users of this machine can then see in the process list
    #[arg(short, long, conflicts_with = "password_file")]
    password: Option<String>,
    /// SASL mechanism: SCRAM-SHA-256 or SCRAM-SHA-512 [default: both]
    #[arg(long, value_name = "NAME", value_parser = mechanism)]
    mechanism: Option<Mechanism>,
    /// SCRAM iteration count
    #[arg(long, value_name = "TIMES", default_value_t = ITERATIONS,
          value_parser = clap::value_parser!(u32).range(4096..=16384))]
    iterations: u32,
}

fn mechanism(text: &str) -> Result<Mechanism, String> {
    let found = Mechanism::of(&text.to_ascii_uppercase());
    let found = found.filter(|found| found.number().is_some());
    found.ok_or_else(|| "use SCRAM-SHA-256 or SCRAM-SHA-512".to_owned())
}

pub(crate) async fn execute(session: &mut Session, args: SetArgs) -> Result<(), Failure> {
    let name = &args.name;
    let subject = format!("cannot set the password of '{name}'");

    let failed = |reason: String| Failure::new(subject.clone()).why(reason);
    let password = match (args.password, &args.password_file) {
        (Some(password), _) => password,
        (None, Some(path)) => std::fs::File::open(path)
            .map(io::BufReader::new)
            .and_then(first_line)
            .map_err(|error| failed(format!("{path}: {error}")))?,
        (None, None) => read_password(session, name).map_err(|error| failed(error.to_string()))?,
    };
    if password.is_empty() {
        return Err(failed("the password is empty".to_owned()));
    }

    store(
        &session.client,
        (name, &password),
        args.mechanism,
        args.iterations,
    )
    .await?;
    session
        .out
        .notice(format!("SCRAM credentials of user '{name}' set"));
    Ok(())
}

/// Stores the credentials for a name and a password, with a new salt.
pub(crate) async fn store(
    client: &Client,
    login: (&str, &str),
    only: Option<Mechanism>,
    iterations: u32,
) -> Result<(), Failure> {
    let iterations = NonZeroU32::new(iterations).expect("the range begins above 0");
    let mut salt = [0; 16];
    getrandom::fill(&mut salt)
        .map_err(|error| Failure::new(format!("cannot make a salt: {error}")))?;
    Ok(client.set_password(login, only, &salt, iterations).await?)
}

/// Reads the password from standard input. On a terminal, prompts and turns off echo.
fn read_password(session: &mut Session, name: &str) -> io::Result<String> {
    let input = io::stdin();
    if !input.is_terminal() {
        return first_line(input.lock());
    }
    session.out.notice(format!("password for '{name}':"));
    #[cfg(unix)]
    {
        use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
        let shown = tcgetattr(&input)?;
        let mut hidden = shown.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Flush, &hidden)?;
        let line = first_line(input.lock());
        tcsetattr(&input, OptionalActions::Now, &shown)?;
        line
    }
    #[cfg(not(unix))]
    first_line(input.lock())
}

fn first_line(mut input: impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
