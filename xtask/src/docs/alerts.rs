//! Generates the list of alerts from the rules for Prometheus.

use std::fmt::Write;

use anyhow::{Context, Result};
use regex::Regex;

use super::{BANNER, read};

const INTRODUCTION: &str = "\
[`docker/observe/alerts.yml`](../../docker/observe/alerts.yml) has the expressions of these alerts, and [Metrics](metrics.md) explains what they read.
`kafka_consumergroup_lag` lacks partitions without a replica on the group's coordinator, so with more nodes than replicas, take the lag from
the recording rule in that file.

| alert | severity | after | message |
|---|---|---|---|
";

pub(super) fn page() -> Result<String> {
    let placeholder = Regex::new(r"\{\{ \$(?:labels\.)?(\w+)[^}]*\}\}")?;
    let mut text = format!("# Alerts\n\n{BANNER}\n{INTRODUCTION}");
    for rule in read("docker/observe/alerts.yml")?
        .split("- alert: ")
        .skip(1)
    {
        let name = rule.lines().next().unwrap_or_default();
        let value = |key: &str| rule.lines().find_map(|line| line.trim().strip_prefix(key));
        let required = |key: &str| value(key).with_context(|| format!("{name} lacks {key}"));
        let severity = required("labels: {severity: ")?.trim_end_matches('}');
        let summary = required("summary: ")?.trim_matches('"');
        let message = placeholder.replace_all(summary, "*${1}*");
        let delay = value("for: ").unwrap_or("0m");
        writeln!(text, "| `{name}` | {severity} | {delay} | {message} |")?;
    }
    Ok(text)
}
