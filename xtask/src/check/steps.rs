//! The steps of each tier, in the order in which they run.

use anyhow::{Result, bail};

use super::inventory::{self, Group};
use super::source::Change;
use super::{Mode, Run, campaigns, costly, limits, lints, nextest, pool, real_clients};
use crate::{bug_bank, cargo, docs, import, schema, tidy};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// These take seconds, and nothing else runs if one fails.
    First,
    Readme,
    Ci,
    Long,
    Full,
    /// These are parts of other steps, and run only by name.
    Part,
}

impl Tier {
    pub(super) const COMMANDS: [(Self, &str); 5] = [
        (Self::First, ".ci/run"),
        (Self::Readme, "scripts/test.sh"),
        (Self::Ci, "scripts/test.sh --changed"),
        (Self::Long, "scripts/test.sh --long"),
        (Self::Full, "scripts/test.sh --full"),
    ];
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) tier: Tier,
    pub(super) name: &'static str,
    /// The groups of `scripts/setup.sh` that are installed first.
    pub(super) needs: &'static str,
    pub(super) run: fn(&Run) -> Result<()>,
}

const fn step(
    tier: Tier,
    name: &'static str,
    needs: &'static str,
    run: fn(&Run) -> Result<()>,
) -> Step {
    Step {
        tier,
        name,
        needs,
        run,
    }
}

/// What the steps with real clients need.
const CLIENTS: &str = "test compat kerberos";

#[rustfmt::skip]
pub(super) const STEPS: &[Step] = {
    use Tier::{Ci, First, Full, Long, Part, Readme};
    &[
        step(First, "format", "", |_| cargo::run(&mut cargo::command("fmt --all --check"))),
        step(First, "tidy", "", |_| tidy::run()),

        step(Readme, "quick", "", |run| nextest::run_quick(&run.log)),

        step(Ci, "clippy", "", |_| lints::clippy()),
        step(Ci, "tiers", "nextest", |run| inventory::check(run.tests()?, &run.costly, &run.source)),
        step(Ci, "limits", "", |_| limits::check()),
        step(Ci, "codegen", "", |_| schema::run_codegen(true)),
        step(Ci, "documents", "", |_| docs::run(true)),
        step(Ci, "console", "", |_| cargo::run(&mut cargo::script("scripts/console.sh check"))),
        step(Ci, "python", "", |_| cargo::run(&mut cargo::script("scripts/flow.sh lint"))),
        step(Ci, "workflows", "actionlint", |_| lints::workflows()),
        step(Ci, "pool", "ci", |run| pool::run(run, |it| matches!(it.group, Group::Broker | Group::Worker | Group::Suite(_)))),
        step(Ci, "answers", CLIENTS, |_| real_clients::differential_tests()),

        step(Long, "suites", "ci", |run| pool::run(run, |it| matches!(it.group, Group::Suite(_) | Group::Exhaustive) || run.costly.contains(it))),
        step(Long, "import", CLIENTS, |_| import::check(&cargo::binary("thalweg")?)),
        step(Long, "clients", CLIENTS, |_| real_clients::clients()),
        step(Long, "features", "", |_| lints::without_default_features()),
        step(Long, "bank", "", |_| bug_bank::run_sample()),
        step(Long, "seeds", "", |run| campaigns::fresh_seeds(run.source.digest())),

        step(Part, "process", "test kerberos nextest", |run| pool::run(run, |it| it.group == Group::Broker)),
        step(Part, "flow-tests", "test nextest", |run| pool::run(run, |it| it.group == Group::Worker || matches!(it.group, Group::Suite(suite) if suite.is_basic))),
        step(Part, "flow-peers", "ci", |run| pool::run(run, |it| matches!(it.group, Group::Suite(suite) if !suite.is_basic))),

        step(Full, "bank-all", "", |_| bug_bank::run(&["--known".to_owned()])),
        step(Full, "campaigns", "ci debezium flink-cdc", |run| campaigns::run(&run.log)),
        step(Full, "browser", CLIENTS, |_| script("scripts/console.sh test")),
        step(Full, "s3", CLIENTS, |_| script("scripts/test-s3.sh")),
        step(Full, "upgrade", CLIENTS, |_| script("scripts/test-upgrade.sh")),
        step(Full, "job-upgrade", CLIENTS, |_| script("scripts/test-job-upgrade.sh")),
        step(Full, "link", CLIENTS, |_| script("scripts/test-link.sh")),
        step(Full, "link-failures", CLIENTS, |_| script("scripts/test-link-failures.sh")),
        step(Full, "zookeeper", "test kerberos nextest zookeeper", |run| pool::run(run, |it| it.group == Group::Full("zookeeper"))),
        step(Full, "handover", "test kerberos nextest handover", |run| pool::run(run, |it| it.group == Group::Full("handover"))),
        step(Full, "patterns", CLIENTS, |_| script("flow/flink/campaign.sh --patterns 1000")),
        step(Full, "compat", CLIENTS, |_| script("scripts/test-compat.sh")),
        step(Full, "migration", CLIENTS, |_| script("scripts/test-migration.sh")),
        step(Full, "arm", CLIENTS, |_| script("scripts/test-arm.sh")),
        step(Full, "registry", CLIENTS, |_| script("scripts/test-registry.sh")),
        step(Full, "telemetry", CLIENTS, |_| script("scripts/test-telemetry.sh")),
        step(Full, "chart", CLIENTS, |_| script("deploy/test-chart.sh")),
        step(Full, "first-module", "", |_| script("scripts/test-first-module.sh")),
        step(Full, "wheel", CLIENTS, |_| script("scripts/test-wheel.sh")),
        step(Full, "release", CLIENTS, |_| script("scripts/test-release.sh")),
        // This step is last, because it replaces the broker's binary.
        step(Full, "edge", "test nextest", edge_tests),
    ]
};

type Selects = fn(&Change) -> bool;

/// The steps of the long tier that CI runs too, if the change touches them or they last failed.
pub(super) const SELECTED: [(&str, Selects); 3] = [
    ("import", |it| costly::is_selected(Group::Broker, it)),
    ("clients", |it| costly::is_selected(Group::Broker, it)),
    ("features", lints::features_changed),
];

/// Runs a script on the broker of this checkout.
fn script(line: &str) -> Result<()> {
    cargo::run(cargo::script(line).env("THALWEG_BIN", cargo::binary("thalweg")?))
}

fn edge_tests(run: &Run) -> Result<()> {
    let args = "--workspace --exclude flow-* --no-default-features --test process edge::";
    cargo::run(&mut nextest::campaign(args, &run.log)?)
}

/// The mode and the steps that the arguments select.
pub(super) fn select(args: &[String]) -> Result<(Mode, Vec<&'static Step>)> {
    let names: Vec<&str> = args.iter().map(String::as_str).collect();
    let (mode, tiers) = match names[..] {
        [] => (Mode::Changed, Tier::First..=Tier::Ci),
        ["--changed"] => (Mode::Changed, Tier::Ci..=Tier::Ci),
        ["--long"] => (Mode::Resumed, Tier::Long..=Tier::Long),
        ["--full"] => (Mode::Whole, Tier::First..=Tier::Full),
        _ => return Ok((Mode::Whole, by_name(&names)?)),
    };
    let is_selected = |step: &&Step| {
        tiers.contains(&step.tier) || SELECTED.iter().any(|(name, _)| *name == step.name)
    };
    Ok((mode, STEPS.iter().filter(is_selected).collect()))
}

fn by_name(names: &[&str]) -> Result<Vec<&'static Step>> {
    let selected: Vec<&str> = names
        .iter()
        .copied()
        .filter(|name| *name != "--full")
        .collect();
    let known: Vec<&str> = STEPS.iter().map(|step| step.name).collect();
    if let Some(name) = selected.iter().find(|name| !known.contains(name)) {
        bail!(
            "no step {name}: give one of --changed, --long and --full, or some of {}",
            known.join(", ")
        );
    }
    Ok(STEPS
        .iter()
        .filter(|step| selected.contains(&step.name))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(line: &str) -> Result<Vec<&'static str>> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Ok(select(&args)?.1.into_iter().map(|step| step.name).collect())
    }

    #[test]
    fn the_three_commands_together_are_all_of_ci() {
        let commands = ["format tidy", "quick", "--changed"].map(|line| names(line).unwrap());
        assert_eq!(commands.concat(), names("").unwrap());
        let full = names("--full").unwrap();
        for name in [commands.concat(), names("--long").unwrap()].concat() {
            assert!(full.contains(&name), "{name}");
        }
    }

    #[test]
    fn steps_are_selected_by_name() {
        assert_eq!(
            names("process quick tidy").unwrap(),
            ["tidy", "quick", "process"]
        );
        assert_eq!(names("--full s3").unwrap(), ["s3"]);
        assert!(names("--long tidy").is_err());
    }
}
