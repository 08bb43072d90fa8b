//! Which cluster a command connects to, and with which credentials.

use std::time::Duration;

use clap::Args;

use crate::client::{Address, Client, Security, parse_bootstrap};
use crate::failure::Failure;
use crate::profile::{self, Profile};
use crate::properties;
use crate::time_text::parse_duration;

pub(crate) const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
pub(crate) const BOOTSTRAP_VARIABLE: &str = "THALWEG_BOOTSTRAP";
const CONFIG_VARIABLE: &str = "THALWEG_CONFIG";

/// The connection options of all commands.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectArgs {
    /// Bootstrap servers, separated by commas [env: THALWEG_BOOTSTRAP] [default: the profile's, else 127.0.0.1:9092].
    #[arg(short = 'b', long, value_name = "HOST:PORT", global = true)]
    pub(crate) bootstrap: Option<String>,
    /// Connection profile [env: THALWEG_PROFILE] [default: the current profile, unless bootstrap servers are given].
    #[arg(long, value_name = "NAME", global = true)]
    pub(crate) profile: Option<String>,
    /// Kafka client properties file, for TLS and SASL [env: THALWEG_CONFIG].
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
    let seconds = text.parse().ok().map(Duration::from_secs);
    let millis = parse_duration(text).and_then(|millis| u64::try_from(millis).ok());
    let range = Duration::from_secs(1)..=Duration::from_hours(1);
    seconds
        .or_else(|| millis.map(Duration::from_millis))
        .filter(|timeout| range.contains(timeout))
        .ok_or("expected seconds, or a duration such as 2m, up to an hour")
}

/// The value of an environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl ConnectArgs {
    /// The profile in effect. Its credentials go to other brokers than its own only if `--profile` asks for that.
    pub(crate) fn active_profile(&self) -> Result<Option<Profile>, Failure> {
        let has_brokers = self.bootstrap.is_some() || variable(BOOTSTRAP_VARIABLE).is_some();
        if has_brokers && self.profile.is_none() {
            return Ok(None);
        }
        profile::selected(self.profile.as_deref())
    }

    /// A client with these options, over a profile or else over the environment.
    pub(crate) fn client(&self, profile: Option<&Profile>) -> Result<Client, Failure> {
        let (addresses, properties) = match profile {
            Some(profile) => (
                self.addresses(Some(profile.bootstrap()?))?,
                profile
                    .properties
                    .clone()
                    .into_iter()
                    .chain(self.properties(None)?)
                    .collect(),
            ),
            None => (
                self.addresses(variable(BOOTSTRAP_VARIABLE).as_deref())?,
                self.properties(variable(CONFIG_VARIABLE).as_deref())?,
            ),
        };
        let security = Security::of(&properties)
            .map_err(|why| Failure::new("invalid client properties").why(why))?;
        Ok(Client::new(addresses, self.timeout, security))
    }

    /// The bootstrap servers: the option, else the fallback, else the default.
    pub(crate) fn addresses(&self, fallback: Option<&str>) -> Result<Vec<Address>, Failure> {
        let fallback = fallback.filter(|value| !value.is_empty());
        let chosen = self.bootstrap.as_deref().or(fallback);
        parse_bootstrap(chosen.unwrap_or(DEFAULT_BOOTSTRAP)).map_err(|why| {
            Failure::new("invalid bootstrap servers")
                .why(why)
                .fix(format!("pass -b HOST:PORT, or set {BOOTSTRAP_VARIABLE}"))
        })
    }

    /// The entries of `--command-config` or else of the fallback file, followed by those of `-X`.
    pub(crate) fn properties(
        &self,
        fallback: Option<&str>,
    ) -> Result<Vec<(String, String)>, Failure> {
        let file = self
            .command_config
            .as_deref()
            .or(fallback)
            .map(properties::read)
            .transpose();
        let file =
            file.map_err(|why| Failure::new("cannot read the client properties").why(why))?;
        Ok([file.unwrap_or_default(), self.settings.clone()].concat())
    }

    /// The options as arguments for `thalweg-flow`. Only `--profile` selects a profile: the current one must not move a job's state.
    pub(crate) fn to_arguments(&self) -> Result<Vec<String>, Failure> {
        let (mut bootstrap, mut file) = (self.bootstrap.clone(), self.command_config.clone());
        if self.profile.is_some()
            && let Some(profile) = self.active_profile()?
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

    /// The options that make a suggested command reach the same cluster, if it needs any.
    pub(crate) fn cluster_options(&self) -> Option<String> {
        let profile = self.profile.iter().map(|name| format!("--profile {name}"));
        let bootstrap = self.bootstrap.iter().map(|list| format!("-b {list}"));
        profile.chain(bootstrap).reduce(|a, b| format!("{a} {b}"))
    }
}
