//! `thalweg config`.

use clap::{Args, Subcommand};

use super::checks::existing_topic;
use super::settings::{self, Kind};
use crate::failure::Failure;
use crate::key_value::key_value;
use crate::output::FormatArgs;
use crate::session::Session;

/// Arguments of `thalweg config`.
#[derive(Args, Debug)]
pub(crate) struct ConfigArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Show all configs, or the named ones
    Get {
        /// Resource type
        kind: Kind,
        /// Topic name, group name or broker ID
        name: String,
        /// Config names
        keys: Vec<String>,
        /// Only configs that were set explicitly
        #[arg(long)]
        own: bool,
    },
    /// Set configs
    Set {
        /// Resource type
        kind: Kind,
        /// Topic name, group name or broker ID ("" for the cluster-wide default)
        name: String,
        /// Configs and their values
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = key_value)]
        values: Vec<(String, String)>,
        /// Do not ask before a change that removes a transform's step, or lets records be deleted
        #[arg(short, long)]
        yes: bool,
    },
    /// Reset configs to their defaults
    Delete {
        /// Resource type
        kind: Kind,
        /// Topic name, group name or broker ID ("" for the cluster-wide default)
        name: String,
        /// Config names
        #[arg(required = true)]
        keys: Vec<String>,
        /// Do not ask before a change that removes a transform's step, or lets records be deleted
        #[arg(short, long)]
        yes: bool,
    },
}

pub(crate) async fn execute(session: &mut Session, args: ConfigArgs) -> Result<(), Failure> {
    session.out.set_format(args.format);
    let (Action::Get { kind, name, .. }
    | Action::Set { kind, name, .. }
    | Action::Delete { kind, name, .. }) = &args.action;
    if *kind == Kind::Topic {
        existing_topic(&session.client, name).await?;
    }

    match args.action {
        Action::Get {
            kind,
            name,
            keys,
            own,
        } => get(session, kind, &name, &keys, own).await,
        Action::Set {
            kind,
            name,
            values,
            yes,
        } => {
            let values = values.into_iter().map(|(key, value)| (key, Some(value)));
            let values: Vec<_> = values.collect();
            settings::change(session, kind, &name, &values, yes).await?;
            session.out.notice(format!("configs set: {}", values.len()));
            Ok(())
        }
        Action::Delete {
            kind,
            name,
            keys,
            yes,
        } => {
            let values: Vec<_> = keys.into_iter().map(|key| (key, None)).collect();
            settings::change(session, kind, &name, &values, yes).await?;
            session
                .out
                .notice(format!("configs reset to their defaults: {}", values.len()));
            Ok(())
        }
    }
}

async fn get(
    session: &mut Session,
    kind: Kind,
    name: &str,
    keys: &[String],
    own: bool,
) -> Result<(), Failure> {
    let mut found = settings::read(&session.client, kind, name, keys).await?;
    let known = |key: &&String| found.iter().any(|setting| setting.name() == key.as_str());
    if let Some(missing) = keys.iter().find(|key| !known(key)) {
        let all = settings::read(&session.client, kind, name, &[]).await?;
        let similar = settings::unknown(missing, all.iter().map(|setting| setting.name()));
        return Err(similar.unwrap_or_else(|| {
            Failure::new(format!("unknown config '{missing}'"))
                .fix("omit the name to list all configs")
        }));
    }
    if own {
        found.retain(|setting| setting.is_explicit());
    }
    session
        .out
        .rows_or(&found, "All configs have their default values.")?;
    Ok(())
}
