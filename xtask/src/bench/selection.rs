//! Selects the scenarios to run from the command-line arguments.

use anyhow::{Context, Result, ensure};

use super::options::Options;
use super::suites::{HEADLINE, README, SUITES, Suite, builds, node};

/// Suites with the names of some of their scenarios, both in the order of the report.
type Selection = Vec<(&'static Suite, Vec<&'static str>)>;

/// The scenarios that the suite names and `--only` select.
pub(super) fn select(options: &Options) -> Result<Selection> {
    let mut candidates = Vec::new();
    for selector in expand(options) {
        let (name, scenario) = selector.split_once('/').unwrap_or((selector, ""));
        let suite = find(name)?;
        let mut entries = (suite.scenarios)();
        if !scenario.is_empty() {
            entries.retain(|entry| entry.name == scenario);
            ensure!(!entries.is_empty(), "no scenario {selector}; see --list");
        } else if options.only.is_empty() {
            entries.retain(|entry| entry.is_default);
        }
        candidates.extend(entries.iter().map(|entry| (suite.name, entry.name)));
    }

    let matches = |pattern: &str, &(suite, scenario): &(&str, &str)| {
        scenario == pattern || suite == node::SUITE.name && scenario.contains(pattern)
    };
    for pattern in &options.only {
        let is_known = candidates
            .iter()
            .any(|candidate| matches(pattern, candidate));
        ensure!(
            is_known,
            "no scenario {pattern} in these suites; see --list"
        );
    }
    if !options.only.is_empty() {
        candidates.retain(|candidate| {
            options
                .only
                .iter()
                .any(|pattern| matches(pattern, candidate))
        });
    }

    let mut selection = Selection::new();
    for suite in SUITES {
        let names = (suite.scenarios)().into_iter().map(|entry| entry.name);
        let names = Vec::from_iter(names.filter(|name| candidates.contains(&(suite.name, *name))));
        if names.is_empty() {
            continue;
        }
        if suite.name == builds::SUITE.name && options.before.is_none() {
            let is_named = |selector: &String| selector.starts_with(suite.name);
            ensure!(
                !options.suites.iter().any(is_named),
                "the suite builds needs --before BINARY"
            );
            eprintln!("the suite builds is left out, because it needs --before BINARY");
            continue;
        }
        selection.push((suite, names));
    }
    Ok(selection)
}

/// The scenarios of the named suites, or of all, one on each line.
pub(super) fn list(options: &Options) -> Result<String> {
    let selectors = if options.suites.is_empty() {
        SUITES.map(|suite| suite.name).to_vec()
    } else {
        expand(options)
    };

    let mut text = String::new();
    for selector in selectors {
        let (name, scenario) = selector.split_once('/').unwrap_or((selector, ""));
        for entry in (find(name)?.scenarios)() {
            if scenario.is_empty() || entry.name == scenario {
                let path = format!("{name}/{}", entry.name);
                let remark = if entry.is_default {
                    ""
                } else {
                    " (on request)"
                };
                text += &format!("{path:<30} {}{remark}\n", entry.description);
            }
        }
    }
    Ok(text)
}

/// Replaces the names of sets by `SUITE` and `SUITE/SCENARIO`.
fn expand(options: &Options) -> Vec<&str> {
    if options.suites.is_empty() {
        return vec![node::SUITE.name];
    }
    let selectors = options
        .suites
        .iter()
        .flat_map(|selector| match selector.as_str() {
            "all" => SUITES.map(|suite| suite.name).to_vec(),
            "headline" => HEADLINE.to_vec(),
            "readme" => README.to_vec(),
            "report" => Vec::new(),
            selector => vec![selector],
        });
    selectors.collect()
}

fn find(name: &str) -> Result<&'static Suite> {
    let suite = SUITES.into_iter().find(|suite| suite.name == name);
    suite.with_context(|| {
        let names = SUITES.map(|suite| suite.name).join(", ");
        format!("no suite {name}; choose from {names}, readme, headline, all and report")
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn selected(line: &str) -> Result<Vec<String>> {
        let options =
            Options::try_parse_from(["bench"].into_iter().chain(line.split_whitespace()))?;
        let mut paths = Vec::new();
        for (suite, names) in select(&options)? {
            paths.extend(names.iter().map(|name| format!("{}/{name}", suite.name)));
        }
        Ok(paths)
    }

    #[test]
    fn the_flags_of_the_former_commands_select_their_scenarios() {
        for (line, expected) in [
            (
                "--only lz4 --only sync --pairs 2 --seconds 1 --systems before,thalweg --before b \
                 --thalweg t --port 1 --data d --out o",
                "node/produce-lz4 node/produce-lz4-header node/sync-1",
            ),
            (
                "cluster --only kill --rounds 1 --times 1 --replicas 2 --follower --starts 0 --alone",
                "cluster/kill",
            ),
            ("link --megabytes 1 --thalweg-only", "link/plain link/zstd"),
            (
                "replicated --only replicated-16 --rounds 1",
                "replicated/replicated-16",
            ),
            ("scale --partitions 9 --rest 1", "scale/partitions"),
            (
                "threads --threads 0,1 --unthrottled-threads 2 --rate 9 --before b",
                "threads/plain threads/zstd threads/tls threads/zstd-unthrottled",
            ),
            (
                "workloads --only zstd,plain --override a=b --load=--spread=4 --warm-up 1 --pid-file p",
                "workloads/plain workloads/zstd",
            ),
            (
                "worker/nexmark --queries q1,q2 --events 9 --keys 9 --flink-cache c --broker b",
                "worker/nexmark",
            ),
        ] {
            assert_eq!(selected(line).unwrap().join(" "), expected, "{line}");
        }
    }

    #[test]
    fn a_scenario_runs_once_however_often_it_is_named() {
        let headline = selected("headline --before b").unwrap();
        assert!(headline.contains(&"builds/latency".to_owned()));
        assert_eq!(selected("disk headline --before b").unwrap(), headline);
        let all = selected("all --before b").unwrap();
        assert!(headline.iter().all(|path| all.contains(path)));
        assert!(selected("report").unwrap().is_empty());
    }

    #[test]
    fn readme_selects_each_scenario_that_the_readme_cites() {
        let readme = include_str!("../../../README.md");
        let links = readme.split("benchmark-report.md#").skip(1);
        let cited = Vec::from_iter(links.filter_map(|it| Some(it.split_once(')')?.0)));
        let selected = selected("readme").unwrap();
        assert!(!cited.is_empty());
        for anchor in cited {
            let is_cited = |path: &String| path.replace('/', "") == anchor;
            assert!(selected.iter().any(is_cited), "{anchor}");
        }
    }

    #[test]
    fn invalid_selection_is_rejected_before_anything_starts() {
        for (line, cause) in [
            ("disks", "no suite disks"),
            ("disk/tls", "no scenario disk/tls"),
            ("workloads --only tl", "no scenario tl"),
            ("builds", "needs --before"),
        ] {
            let error = selected(line).unwrap_err().to_string();
            assert!(error.contains(cause), "{line}: {error}");
        }
        let headline = selected("headline").unwrap();
        assert!(headline.iter().all(|path| !path.starts_with("builds")));
    }
}
