//! The old version runs until the new one has caught up, through kills, failures and cancellations.

use serde_json::Value;

use super::stage::{LARGE_SUMS, REPLAYS, SUM, Stage};
use crate::broker::BOUNDED;
use crate::connectors::rig::logs;
use crate::harness::{wait_until, watch_until};

/// Returns a stage, a script, and an edit of it whose replay crawls until the file `open` exists.
pub(super) fn gated() -> (Stage, String, String) {
    let stage = Stage::new();
    stage.sell(&("x:-1 ".repeat(99) + "x:0 ").repeat(300));
    let query = SUM.replace("GROUP", "WHERE v >= 0 GROUP");
    let old = stage.totals(&query).replace(BOUNDED, "");
    let new = format!(
        "CREATE FUNCTION twice(v INT) RETURNS INT LANGUAGE PYTHON AS $$
def twice(v):
    import os, time
    time.sleep(0 if os.path.exists({:?}) else 0.3)
    return 2 * v
$$; {}",
        stage.workspace.path("open"),
        old.replace("SUM(v)", "SUM(twice(v))")
    );
    (stage, old, new)
}

fn describe(stage: &Stage) -> Value {
    stage
        .flow("describe job -o json")
        .succeeds()
        .parse()
        .unwrap()
}

#[test]
fn a_second_run_takes_over_only_when_it_has_caught_up() {
    let (stage, old, new) = gated();
    let first = stage.start("run", &old);
    stage.becomes("totals", "a:30 b:5 x:0");
    let mut second = stage.start("run", &new);
    for (signal, total) in [("TERM", 31), ("KILL", 32)] {
        logs(&mut second, REPLAYS);
        stage.sell("a:1");
        stage.becomes("totals", &format!("a:{total} b:5 x:0"));
        second.signal(signal);
        second.exit_code();
        second = stage.start("run", &new);
        logs(&mut second, "continues an earlier replay");
    }
    assert!(!first.stderr().contains("interrupted"));

    stage.workspace.write("open", "");
    let mut total = 32;
    watch_until("the new version has taken over", || {
        stage.sell("a:1");
        total += 1;
        second.stderr().contains("resumes from")
    });
    stage.sell("b:1");
    stage.becomes("totals", &format!("a:{} b:12 x:0", 2 * total));
    first.fails_with("fenced");

    // The code of a function is part of the results.
    let _third = stage.start("run", &new.replace("2 * v", "3 * v"));
    stage.becomes("totals", &format!("a:{} b:18 x:0", 3 * total));
}

#[test]
fn a_deployed_upgrade_shows_its_progress_is_cancelled_and_survives_its_worker() {
    let (stage, old, new) = gated();
    let start_worker = || stage.flow("worker --allow-python --session-timeout 2s");
    let worker = start_worker();
    stage.start("deploy", &old).succeeds();
    stage.becomes("totals", "a:30 b:5 x:0");
    let upgrade = || {
        assert!(
            stage
                .start("deploy", &new)
                .succeeds()
                .starts_with("rebuild")
        );
        wait_until("the replay reports its progress", || {
            let upgrade = &describe(&stage)["upgrade"];
            upgrade["replayed"].as_u64() > Some(0) && upgrade["remaining"].as_u64() > Some(0)
        });
    };

    upgrade();
    assert!(stage.flow("list").succeeds().contains("running, upgrading"));
    stage.flow("cancel job").succeeds();
    stage.sell("a:1");
    stage.becomes("totals", "a:31 b:5 x:0");
    assert!(describe(&stage)["upgrade"].is_null());

    upgrade();
    drop(worker);
    let _worker = start_worker();
    stage.sell("a:1");
    stage.becomes("totals", "a:32 b:5 x:0");
    stage.workspace.write("open", "");
    stage.becomes("totals", "a:64 b:10 x:0");
    stage
        .flow("cancel job")
        .fails_with("deploy the earlier script");
    stage.start("deploy", &old).succeeds();
    stage.sell("a:1");
    stage.becomes("totals", "a:33 b:5 x:0");
}

#[test]
fn the_previous_version_goes_on_if_the_replay_fails() {
    let stage = Stage::new();
    let script = |value: &str| {
        stage
            .totals(&SUM.replace("(v)", value))
            .replace(BOUNDED, "")
    };
    let _worker = stage.flow("worker");
    stage.start("deploy", &script("(v)")).succeeds();
    stage.becomes("totals", "a:30 b:5");
    stage.start("deploy", &script("(100 / (v - 5))")).succeeds();
    wait_until("the upgrade fails", || {
        describe(&stage)["upgrade"]["error"]
            .as_str()
            .is_some_and(|it| it.contains("offset 2: division by zero"))
    });
    stage.sell("a:1");
    stage.becomes("totals", "a:31 b:5");
    stage.start("deploy", &script("(100 / v)")).succeeds();
    stage.becomes("totals", "a:115 b:20");
}

#[test]
fn the_deployed_script_tells_what_an_earlier_release_has_computed() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    stage.start("deploy", &stage.totals(SUM)).succeeds();
    stage.forget_lineage();
    stage.start("deploy", &stage.totals(LARGE_SUMS)).succeeds();
    let _worker = stage.flow("worker");
    stage.becomes("totals", "a:30");
}
