//! `thalweg apply`: makes topics, users, ACLs and quotas equal to a file.

mod acls;
mod change;
mod file;
mod in_use;
mod plan;
mod scope;
mod state;

use std::io::Read;

use clap::{Args, ValueEnum};

use self::change::Step;
use self::file::File;
use self::state::State;
use crate::failure::Failure;
use crate::output::FormatArgs;
use crate::session::Session;

/// Arguments of `thalweg apply`.
#[derive(Args, Debug)]
pub(crate) struct ApplyArgs {
    /// A YAML or JSON file, or - for standard input
    #[arg(required_unless_present = "export")]
    file: Option<String>,
    /// Print the cluster's present state in the form of that file
    #[arg(long, conflicts_with_all = ["file", "prune", "dry_run"])]
    export: bool,
    /// Also delete what is in the file's scope but not in its lists, for these kinds, separated by commas
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    prune: Vec<Kind>,
    /// Only validate the file and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation; without a terminal, a plan that deletes or exposes something, or adds partitions, needs it
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    format: FormatArgs,
}

/// What can be pruned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    Topics,
    Configs,
    Users,
    Acls,
    Quotas,
}

pub(crate) async fn execute(session: &mut Session, args: ApplyArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    let Some(path) = &args.file else {
        let state = State::read(&session.client, None).await?;
        return Ok(session.out.bytes(state.to_yaml().as_bytes())?);
    };
    let unchanged = |failure: Failure| failure.why("nothing was changed");
    let file = read(path).map_err(|cause| unchanged(Failure::new(format!("{path}: {cause}"))))?;
    scope::check(&file, &args.prune).map_err(unchanged)?;
    let mut state = State::read(&session.client, Some(&file)).await?;
    if args.prune.contains(&Kind::Topics) {
        scope::forget_other_topics(&file, &mut state);
        in_use::spare_topics(session, &file, &mut state).await?;
    }
    if args.prune.contains(&Kind::Users) {
        in_use::spare_own_user(session, &file, &mut state);
    }
    let steps = plan::plan(&file, &state, &args.prune, &mut session.out).map_err(unchanged)?;
    for step in &steps {
        step.run(session, true).await.map_err(unchanged)?;
    }
    session
        .out
        .rows(&Vec::from_iter(steps.iter().map(Step::row)))?;
    if steps.is_empty() {
        session.out.notice("the cluster already matches the file");
    }
    if steps.is_empty() || args.dry_run {
        return Ok(());
    }

    let mut sentences = Vec::new();
    for step in steps.iter().filter(|_| !args.yes) {
        sentences.extend(Box::pin(step.harms(&session.client)).await?);
    }
    let does_harm = !sentences.is_empty() || steps.iter().any(Step::is_destructive);
    sentences.push("Make these changes?".to_owned());
    let prompt = sentences.join(" ");
    if does_harm {
        session.out.confirm(args.yes, &prompt)?;
    } else {
        session.out.ask(args.yes, &prompt)?;
    }
    for (done, step) in steps.iter().enumerate() {
        let progress = format!("the first {done} steps are done, and the command can be repeated");
        step.run(session, false)
            .await
            .map_err(|failure| failure.partly_done(progress))?;
    }
    session.out.notice("the plan has been applied");
    Ok(())
}

fn read(path: &str) -> Result<File, String> {
    let mut bytes = Vec::new();
    let read = if path == "-" {
        std::io::stdin().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes))
    };
    read.map_err(|cause| cause.to_string())?;
    File::parse(&thalweg_text::encoding::decode(&bytes).map_err(|cause| cause.to_string())?)
}
