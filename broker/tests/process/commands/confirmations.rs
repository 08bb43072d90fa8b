//! Without a terminal, a command that destroys or exposes something needs `--yes`.

use super::{assert_cli_fails, cli, run, run_ok, single_node};

#[test]
fn only_a_change_that_does_harm_needs_confirmation() {
    let (broker, _data) = single_node();
    let mask = "mask-json(field:card)";
    for line in [
        &format!("topic create t --config produce.transforms={mask} --config retention.ms=-1"),
        &format!("topic create v --config view.source=t --config view.transforms={mask}"),
        "topic create empty",
        "topic create fresh",
        "produce fresh -v 1",
        "topic create keyed -c cleanup.policy=compact -c min.compaction.lag.ms=30d -c delete.retention.ms=30d",
        "produce keyed -k a -v 1",
        "user set ann -p secret",
        "quota set --user ann producer_byte_rate=9",
        "config set broker  log.retention.ms=30d",
        // None of these removes a step, or deletes a record that a topic has.
        &format!("topic alter v --set view.transforms={mask}|mask-json(field:pin)"),
        "topic alter empty --set cleanup.policy=compact --set retention.bytes=1",
        "topic alter fresh --set retention.ms=1h",
        "topic alter fresh --set retention.bytes=100GiB --set delete.retention.ms=0",
        "topic alter keyed --set retention.ms=0",
    ] {
        cli(&broker, line);
    }
    let old = br#"{"key": "k", "value": {}, "timestamp": "2020-01-01T00:00:00Z"}"#;
    run_ok(&broker, &["produce", "t", "--json"], old);

    let state = || cli(&broker, "apply --export");
    let before = state();
    let file = b"topics: [{name: v, configs: {view.source: t, view.transforms: 'jq(filter: .)'}}]";
    let refused = run(&broker, &["apply", "-"], file).stderr;
    assert!(
        refused.contains(mask) && refused.contains("--yes"),
        "{refused}"
    );
    let harmful = [
        "topic alter v --set view.transforms=mask-json(field:pin)",
        "config delete topic t produce.transforms",
        "config set topic t retention.bytes=1",
        "config delete broker  log.retention.ms",
        "topic alter fresh --set cleanup.policy=compact",
        "topic alter keyed --set min.compaction.lag.ms=0",
        "topic alter keyed --set delete.retention.ms=0",
        "topic alter t --unset retention.ms",
        "quota delete --user ann",
        "user remove ann",
    ];
    for line in harmful
        .iter()
        .chain(&["smartmodule delete m", "link delete l"])
    {
        assert_cli_fails(&broker, line, "pass --yes");
    }
    assert_eq!(state(), before);
    for line in harmful {
        cli(&broker, &format!("{line} --yes"));
    }
}
