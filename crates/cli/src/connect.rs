//! Resolves the cluster that a command connects to, and its credentials.

use std::time::Duration;

use clap::Args;

use crate::client::{Address, Security, parse_bootstrap};
use crate::client_properties::{self, servers};
use crate::failure::Failure;
use crate::profile;
use crate::properties;

pub(crate) const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
pub(crate) const BOOTSTRAP_VARIABLE: &str = "THALWEG_BOOTSTRAP";
const CONFIG_VARIABLE: &str = "THALWEG_CONFIG";

/// The connection options of all commands.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectArgs {
    /// Bootstrap servers, separated by commas [env: THALWEG_BOOTSTRAP] [default: bootstrap.servers
    /// of the client properties or the profile, else 127.0.0.1:9092].
    #[arg(short = 'b', long, value_name = "HOST:PORT", global = true)]
    pub(crate) bootstrap: Option<String>,
    /// Connection profile [env: THALWEG_PROFILE] [default: the current profile, unless bootstrap
    /// servers are given].
    #[arg(long, value_name = "NAME", global = true)]
    pub(crate) profile: Option<String>,
    /// Kafka client properties file, for bootstrap servers, TLS and SASL [env: THALWEG_CONFIG].
    #[arg(long, value_name = "FILE", global = true)]
    command_config: Option<String>,
    /// One client property; overrides the file and the profile. May be repeated.
    #[arg(short = 'X', value_name = "KEY=VALUE", global = true, value_parser = pair)]
    settings: Vec<(String, String)>,
    /// Request timeout, in seconds or as a duration such as 2m.
    #[arg(long, value_name = "SECONDS", global = true, default_value = "30", value_parser = timeout)]
    pub(crate) timeout: Duration,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

fn timeout(text: &str) -> Result<Duration, &'static str> {
    let range = Duration::from_secs(1)..=Duration::from_hours(1);
    thalweg_text::duration::parse_with_unit(text, "s")
        .filter(|timeout| range.contains(timeout))
        .ok_or("expected seconds, or a duration such as 2m, up to an hour")
}

/// The value of an environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The entries of a client properties file, if there is one.
fn read(path: Option<&str>) -> Result<Vec<(String, String)>, Failure> {
    let entries = path.map_or_else(|| Ok(Vec::new()), properties::read);
    entries
        .map(client_properties::canonical)
        .map_err(|reason| Failure::new("cannot read the client properties").why(reason))
}

/// The cluster that the options, the environment and the profiles select.
pub(crate) struct Target {
    pub(crate) addresses: Vec<Address>,
    pub(crate) security: Security,
    /// All client properties; later ones override earlier ones.
    pub(crate) properties: Vec<(String, String)>,
    pub(crate) profile: Option<String>,
    /// The options that make a suggested command reach this cluster, if it needs any.
    pub(crate) options: Option<String>,
}

impl ConnectArgs {
    /// Resolves the options. A profile's credentials are sent to other bootstrap servers only if
    /// `--profile` names it explicitly.
    pub(crate) fn target(&self) -> Result<Target, Failure> {
        let (file, settings) = (read(self.command_config.as_deref())?, self.settings());
        let option = self.bootstrap.as_deref().or_else(|| servers(&settings));
        let variable = variable(BOOTSTRAP_VARIABLE).filter(|_| self.profile.is_none());
        let given = option.or(variable.as_deref()).or_else(|| servers(&file));
        let profile = if given.is_some() && self.profile.is_none() {
            None
        } else {
            profile::selected(self.profile.as_deref())?
        };

        let defaults = match &profile {
            Some(profile) => {
                profile.bootstrap()?;
                Vec::from_iter(profile.properties.clone())
            }
            None if self.command_config.is_some() => Vec::new(),
            None => read(self::variable(CONFIG_VARIABLE).as_deref())?,
        };

        let with_profile = |failure: Failure| match &profile {
            Some(profile) => failure.why(format!("profile '{}' is in use", profile.name)),
            None => failure,
        };
        let addresses = self
            .addresses(given.or_else(|| servers(&defaults)))
            .map_err(with_profile)?;

        let options = [
            ("--profile", self.profile.as_deref()),
            ("-b", option),
            ("--command-config", self.command_config.as_deref()),
        ];
        let options = options
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name} {}", value?)))
            .reduce(|a, b| format!("{a} {b}"));

        let mut properties = [defaults, file, settings].concat();
        let resolved = thalweg_client::providers::resolve(&mut properties);
        let security = resolved
            .and_then(|_| Security::of(&properties))
            .map_err(|reason| {
                with_profile(Failure::new("invalid client properties").why(reason))
            })?;
        Ok(Target {
            addresses,
            security,
            properties,
            profile: profile.map(|profile| profile.name),
            options,
        })
    }

    /// The bootstrap servers: the option, else the fallback, else the default.
    pub(crate) fn addresses(&self, fallback: Option<&str>) -> Result<Vec<Address>, Failure> {
        let fallback = fallback.filter(|value| !value.is_empty());
        let chosen = self.bootstrap.as_deref().or(fallback);
        parse_bootstrap(chosen.unwrap_or(DEFAULT_BOOTSTRAP)).map_err(|reason| {
            Failure::new("invalid bootstrap servers")
                .why(reason)
                .fix(format!("pass -b HOST:PORT, or set {BOOTSTRAP_VARIABLE}"))
        })
    }

    /// The entries of `--command-config`, followed by those of `-X`.
    pub(crate) fn properties(&self) -> Result<Vec<(String, String)>, Failure> {
        Ok([read(self.command_config.as_deref())?, self.settings()].concat())
    }

    /// The entries of `-X`.
    pub(crate) fn settings(&self) -> Vec<(String, String)> {
        client_properties::canonical(self.settings.clone())
    }

    /// The options as arguments for `thalweg-flow`. Only `--profile` selects a profile: the current
    /// one must not move a job's state.
    pub(crate) fn to_arguments(&self) -> Result<Vec<String>, Failure> {
        let (mut bootstrap, mut file) = (self.bootstrap.clone(), self.command_config.clone());
        if let Some(name) = &self.profile
            && let Some(profile) = profile::selected(Some(name))?
        {
            bootstrap.get_or_insert(profile.bootstrap()?.to_owned());
            if file.replace(profile.path.display().to_string()).is_some() {
                return Err(Failure::new(
                    "thalweg flow accepts --profile or --command-config, but not both",
                ));
            }
        }
        let bootstrap = bootstrap.iter().map(|list| format!("--bootstrap={list}"));
        let file = file.iter().map(|path| format!("--command-config={path}"));
        let settings = self
            .settings
            .iter()
            .map(|(key, value)| format!("-X{key}={value}"));
        Ok(bootstrap.chain(file).chain(settings).collect())
    }

    /// Whether `-b` or `--profile` is given.
    pub(crate) fn names_cluster(&self) -> bool {
        self.profile.is_some() || self.bootstrap.is_some()
    }
}
