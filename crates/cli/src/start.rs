//! The options of `thalweg start`. The broker crate runs the node.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::key_value::key_value;

/// Options for starting a node. Unset ones take their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartOptions {
    /// The data directory; overrides `log.dirs`.
    pub data: Option<PathBuf>,
    /// A file in the form of Kafka's `server.properties`.
    pub properties: Option<PathBuf>,
    /// Addresses of nodes in the cluster to join.
    pub join: Vec<String>,
    /// Settings that every other source overrides.
    pub defaults: Vec<(String, String)>,
    /// Settings that win over every other source, in the order given.
    pub overrides: Vec<(String, String)>,
    /// Enables the Fluvio listeners, unless a setting overrides this.
    pub fluvio: bool,
    /// Notices about the command line, which the node logs with its own startup notices.
    pub notices: Vec<String>,
    /// Log lines that the launcher, such as a test container, waits for.
    pub awaited: &'static [&'static str],
}

/// The options of `thalweg start`, also understood without the word `start`.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StartArgs {
    /// Data directory [default: ./thalweg-data].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Broker configuration in the format of Kafka's server.properties.
    #[arg(short = 'f', long = "properties", value_name = "FILE")]
    properties: Option<PathBuf>,
    /// Join the cluster of the node at this address, or create one if the address is this node's;
    /// the default port is 9093.
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    join: Vec<String>,
    /// A broker config; overrides the file and the environment. May be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_value)]
    overrides: Vec<(String, String)>,
    /// Enable the Fluvio listeners on localhost, ports 9003 and 9010.
    #[arg(long)]
    fluvio: bool,
    /// Start a throwaway broker for tests, on free ports and in a temporary directory. It prints its
    /// addresses as one line of JSON when it is ready, and cleans up when it or its parent ends.
    #[arg(long, conflicts_with_all = ["data", "properties", "join"])]
    temporary: bool,
    /// Number of nodes that --temporary starts [default: 1].
    #[arg(long, value_name = "N", requires = "temporary", conflicts_with_all = ["data", "properties", "join"])]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
}

impl StartArgs {
    /// Runs a temporary cluster, or else the broker in this process.
    pub(crate) fn run(self, broker: impl FnOnce(StartOptions) -> ExitCode) -> ExitCode {
        if self.temporary {
            return crate::local::temporary::run(self.nodes.unwrap_or(1), &self.into());
        }
        broker(self.into())
    }
}

impl From<StartArgs> for StartOptions {
    fn from(args: StartArgs) -> Self {
        Self {
            data: args.data,
            properties: args.properties,
            join: args.join,
            defaults: Vec::new(),
            overrides: args.overrides,
            fluvio: args.fluvio,
            notices: Vec::new(),
            awaited: &[],
        }
    }
}
