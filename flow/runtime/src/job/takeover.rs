//! The settings that make a job take over from Flink at its first start.

use flow_connector_api::table::PartitionOffsets;
use flow_kafka::table::list;
use flow_model::Options;
use flow_plan::Settings;
use flow_state::Result;

pub(crate) const ENABLED: &str = "thalweg.takeover.enabled";
pub(crate) const VERIFY: &str = "thalweg.takeover.verify";
pub(crate) const ALLOW_INEXACT: &str = "thalweg.takeover.allow-inexact";
pub(crate) const OFFSETS: &str = "thalweg.takeover.offsets";

/// The settings of a planned script.
#[derive(Clone)]
pub struct Request {
    /// Whether the job continues a Flink job.
    pub take_over: bool,
    pub(crate) verify: bool,
    /// Whether the job goes on although its results may be inexact.
    pub allow_inexact: bool,
    /// The offsets in Flink's savepoints.
    pub(crate) offsets: Option<PartitionOffsets>,
}

impl Request {
    pub(crate) const SETTINGS: [&str; 4] = [ENABLED, VERIFY, ALLOW_INEXACT, OFFSETS];

    pub(crate) fn of(settings: &Settings) -> Result<Self, String> {
        let options: Options = settings.all.iter().collect();
        let verify = options.flag(VERIFY, false)?;
        let offsets = options.get(OFFSETS).map(parse_offsets).transpose()?;
        Ok(Self {
            take_over: options.flag(ENABLED, verify || offsets.is_some())?,
            verify,
            allow_inexact: options.flag(ALLOW_INEXACT, false)?,
            offsets,
        })
    }
}

fn parse_offsets(text: &str) -> Result<PartitionOffsets, String> {
    let entries = list(text).map(|entry| {
        let (name, offset) = entry.split_once(':')?;
        Some((name.to_owned(), offset.parse().ok()?))
    });
    let offsets: Option<PartitionOffsets> = entries.collect();
    offsets.ok_or_else(|| format!("'{OFFSETS}' must look like 'orders-0:42;orders-1:300'"))
}
