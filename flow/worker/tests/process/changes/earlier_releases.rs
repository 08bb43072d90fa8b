//! The first start of a job whose earlier script is unknown.

use super::stage::{SUM, Stage};

const WARNING: &str = "if you have edited those statements";

#[test]
fn the_first_script_counts_as_unchanged_and_a_later_edit_is_repaired() {
    let stage = Stage::new();
    let script = stage.totals(SUM);
    stage.run("", &script);
    stage.forget_lineage();
    let log = stage.run("", &script);
    assert!(log.contains(WARNING) && !log.contains("replays its input"));
    assert!(!stage.run("", &script).contains(WARNING));
    assert_eq!(stage.broker.values("totals").len(), 3);

    stage.run("", &stage.totals(&SUM.replace("(v)", "(v) * 2")));
    assert_eq!(stage.rows("totals"), "a:60 b:10");
}

#[test]
fn an_edit_at_the_first_start_is_rebuilt_as_advised() {
    let stage = Stage::new();
    let filtered = stage.totals(&SUM.replace("GROUP", "WHERE v < 10 GROUP"));
    stage.run("", &stage.totals(SUM));
    stage.forget_lineage();
    stage.sell("a:1");
    assert!(stage.run("", &filtered).contains(WARNING));
    assert_eq!(stage.rows("totals"), "a:31 b:5");
    stage.run("--rebuild", &filtered);
    assert_eq!(stage.rows("totals"), "a:1 b:5");
}

#[test]
fn a_second_scan_is_added_after_one_start_with_the_previous_script() {
    let stage = Stage::new();
    let hinted = SUM.replace(
        "sales",
        "sales /*+ OPTIONS('scan.dead-letter-topic' = 'bad') */",
    );
    let edited = stage.sales() + &stage.upserts("more", &hinted) + &stage.upserts("totals", SUM);
    stage.run("", &stage.totals(SUM));
    stage.forget_lineage();
    stage.refuses(
        "",
        &edited,
        &["start the job once with its previous script"],
    );
    stage.run("", &stage.totals(SUM));
    stage.sell("a:1");
    stage.run("", &edited);
    assert_eq!([stage.rows("totals"), stage.rows("more")], ["a:31 b:5"; 2]);
}

#[test]
fn a_topic_that_was_created_again_is_not_replayed() {
    let stage = Stage::new();
    stage.run("", &stage.totals(SUM));
    stage.forget_lineage();
    stage.broker.delete("sales");
    stage.sell("a:1");
    stage.refuses(
        "--rebuild",
        &stage.totals(SUM),
        &["has lost the records that the job has read; --reset"],
    );
    stage
        .start("run", &stage.totals(SUM))
        .fails_with("deleted and created again");
    assert_eq!(stage.rows("totals"), "a:30 b:5");
    stage.run("--reset --allow-inexact", &stage.totals(SUM));
    assert_eq!(stage.rows("totals"), "a:1");
}
