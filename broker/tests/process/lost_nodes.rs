//! The ways out when a node does not return, and what a waiting node shows meanwhile.

use std::fs;
use std::path::Path;

use crate::commands::{assert_cli_fails, cli, run, run_ok};
use crate::disasters::{configure_as_sole_voter, recover};
use crate::harness::{Broker, eventually};
use crate::http::{get, send};
use crate::moves::{TrackedProducer, await_replicas, create_on};
use crate::old_backups::assert_quarantines;
use crate::roles::{await_quorum, quorum};
use crate::rollback::{Medium, crash_all, reboot, restore, snapshot, start_no_wait, stop};
use crate::trio::{BROKER, COMBINED, CONTROLLER, TestCluster, free_port};
use crate::unclean::append;

fn lose_power() -> (TestCluster, TrackedProducer) {
    let (nodes, written) = crash_all();
    nodes.settings.iter().for_each(|(data, ..)| reboot(data));
    (nodes, written)
}

/// Starts nodes that print no banner, so their HTTP ports have to be known beforehand.
fn start_waiting(nodes: &mut TestCluster, starting: &[usize]) {
    for &node in starting {
        let address = format!("127.0.0.1:{}", free_port());
        (nodes.settings[node].2).push(format!("thalweg.metrics.listener={address}"));
        start_no_wait(nodes, node);
        nodes.running[node].as_mut().unwrap().metrics = Some(address);
    }
    for &node in starting {
        assert!(eventually(|| nodes
            .node(node)
            .log()
            .contains("has no controller: ")));
    }
}

pub(crate) fn await_serving(nodes: &TestCluster) {
    let serves = |node: &Broker| node.log().contains("Kafka Server started");
    assert!(eventually(|| nodes.running.iter().flatten().all(serves)));
}

/// All output of a command, whether it succeeds or not.
pub(crate) fn output(broker: &Broker, line: &str) -> String {
    let output = run(broker, &Vec::from_iter(line.split(' ')), b"");
    output.stdout + &output.stderr
}

/// The first segments in the directories of `t-0`. A replica that is copied again gets a new one.
fn first_segments(data: &Path) -> Vec<(std::path::PathBuf, std::time::SystemTime)> {
    let folders = fs::read_dir(data).unwrap().map(Result::unwrap);
    let folders = folders.filter(|it| it.file_name().to_string_lossy().starts_with("t-0"));
    let segments = folders.map(|it| it.path().join("00000000000000000000.log"));
    segments
        .filter_map(|path| Some((path.clone(), fs::metadata(path).ok()?.created().unwrap())))
        .collect()
}

#[test]
fn waiting_nodes_explain_themselves_and_give_up_the_missing_one() {
    let (mut nodes, mut written) = lose_power();
    start_waiting(&mut nodes, &[0, 1]);
    let node = nodes.node(0);
    let health = output(node, "cluster health");
    for text in [
        "node 1 waits for node 3",
        "because all nodes stopped uncleanly",
        "It waits without a time limit",
        "run `thalweg cluster give-up 3`",
    ] {
        assert!(health.contains(text), "{health}");
        assert!(eventually(|| node.log().contains(text)));
        get(node, "/api/v1/cluster").assert(200, text);
        get(node, "/readyz").assert(503, text);
    }
    get(node, "/ui/").assert(200, "console.js");
    get(node, "/api/v1/topics").assert(503, "waiting for other nodes");
    assert_cli_fails(node, "topic list", "run `thalweg cluster health`");
    assert!(node.connect().fetch("t", 0, 0).is_err());

    assert_cli_fails(node, "cluster give-up 2 --yes", "node 2 is running");
    assert_cli_fails(node, "cluster give-up 9 --yes", "has no node 9");
    assert_cli_fails(node, "cluster give-up 3", "pass --yes");
    let plan = output(node, "cluster give-up 3 --dry-run");
    assert!(
        plan.contains("keep a majority") && plan.contains("t-0"),
        "{plan}"
    );
    assert!(output(node, "cluster health").contains("waits for node 3"));

    let segments = |nodes: &TestCluster| [0, 1].map(|it| first_segments(&nodes.settings[it].0));
    let before = segments(&nodes);
    cli(node, "cluster give-up 3 --yes");
    // The decision survives another power loss.
    for node in [0, 1] {
        nodes.kill(node);
        reboot(&nodes.settings[node].0);
    }
    nodes.start_some(&[0, 1]);
    written.write(&nodes, 5);
    assert_eq!(nodes.records(), written.values);
    assert_eq!(segments(&nodes), before);

    nodes.start_one(2);
    cli(nodes.node(0), "cluster health --wait");
    nodes.kill(0);
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn a_node_that_returns_with_given_up_records_follows_the_others_and_keeps_its_files() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&nodes, "t", &[1, 2, 3]);
    create_on(&nodes, "own", &[3]);
    run_ok(nodes.node(0), &["produce", "own"], b"only here\n");
    let mut values = Vec::new();
    append(&nodes, &mut values, "kept");
    stop(&mut nodes, 1);
    let backup = snapshot(&nodes.settings[1].0, Medium::Files);
    nodes.start_one(1);
    cli(nodes.node(0), "cluster health --wait");
    stop(&mut nodes, 0);
    append(&nodes, &mut values.clone(), "given up");
    create_on(&nodes, "later", &[2, 3]);
    stop(&mut nodes, 2);
    stop(&mut nodes, 1);
    restore(backup);

    start_waiting(&mut nodes, &[0, 1]);
    let plan = output(nodes.node(0), "cluster give-up 3 --yes");
    assert!(plan.contains("node 2 may lack records"), "{plan}");
    assert!(plan.contains("all their records are lost: own-0"), "{plan}");
    await_serving(&nodes);
    append(&nodes, &mut values, "afterwards");

    start_no_wait(&mut nodes, 2);
    await_serving(&nodes);
    assert_quarantines(&nodes, &[("t", &["kept", "given up"])]);
    await_replicas(&nodes, &[1, 2, 3]);
    assert_eq!(
        cli(nodes.node(0), "consume own --from-beginning"),
        "only here\n"
    );
    nodes.kill(0);
    append(&nodes, &mut values, "last");
    assert_eq!(nodes.records(), values);
}

#[test]
fn two_copies_that_saw_the_third_node_leave_wait_until_it_is_given_up() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    let mut written = TrackedProducer::with_new_topic(&nodes);
    nodes.await_topic("t");
    nodes.kill(2);
    written.write(&nodes, 5);
    // After 3 s of silence, a node no longer counts as in contact.
    std::thread::sleep(std::time::Duration::from_secs(4));
    for node in [0, 1] {
        stop(&mut nodes, node);
        restore(snapshot(&nodes.settings[node].0, Medium::Files));
    }

    start_waiting(&mut nodes, &[0, 1]);
    assert!(output(nodes.node(0), "cluster health").contains("waits for node 3"));
    cli(nodes.node(0), "cluster give-up 3 --yes");
    await_serving(&nodes);
    written.write(&nodes, 5);
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn the_survivors_serve_after_an_offline_recovery() {
    let (mut nodes, mut written) = lose_power();
    restore(snapshot(&nodes.settings[1].0, Medium::Files));
    let (_, notices) = recover(&[&nodes.settings[0].0, &nodes.settings[1].0], &["--yes"]);
    assert!(notices.contains("recovered: start"), "{notices}");
    nodes.start_some(&[0, 1]);
    written.write(&nodes, 5);
    assert_eq!(nodes.records(), written.values);

    nodes.start_one(2);
    cli(nodes.node(0), "cluster health --wait");
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn health_and_the_plan_advise_a_recovery_that_keeps_the_entries_of_a_learner() {
    let [absent, reverted, lagging, learner] = [0, 1, 2, 3];
    let mut nodes = TestCluster::start_roles(&[COMBINED, COMBINED, COMBINED, BROKER]);
    let data = [0, 1, 2, 3].map(|node| nodes.settings[node].0.clone());
    await_quorum(nodes.node(absent), &[1, 2, 3], &[4]);
    stop(&mut nodes, lagging);
    create_on(&nodes, "earlier", &[4]);
    nodes.await_topic("earlier");

    nodes.node(reverted).signal("STOP");
    assert!(eventually(|| nodes.node(reverted).is_stopped()));
    let volume = snapshot(&data[reverted], Medium::Volume);
    // The learner's node is to crash before it saves a later sighting, so it proves no rollback.
    let history = data[learner].join("history");
    let saved = data[learner].with_extension("history");
    fs::hard_link(&history, &saved).unwrap();
    nodes.node(reverted).signal("CONT");

    create_on(&nodes, "t", &[4]);
    nodes.await_topic("t");
    let mut values = Vec::new();
    append(&nodes, &mut values, "in a topic that the voters forget");
    for node in [learner, reverted, absent] {
        nodes.kill(node);
    }
    restore(volume);
    fs::rename(saved, history).unwrap();

    start_waiting(&mut nodes, &[reverted, lagging, learner]);
    let warning = "node 4 has entries that the running voters lack. Giving up an absent voter or \
                   starting it empty discards them, and `thalweg recover` keeps them";
    for line in ["cluster health", "cluster give-up 1 --dry-run"] {
        let printed = || output(nodes.node(reverted), line);
        assert!(eventually(|| printed().contains(warning)), "{}", printed());
    }

    let survivors = [reverted, lagging, learner];
    survivors.into_iter().for_each(|it| stop(&mut nodes, it));
    let (_, notices) = recover(&survivors.map(|it| data[it].as_path()), &["--yes"]);
    assert!(notices.contains("recovered: start"), "{notices}");
    nodes.start_some(&survivors);
    nodes.await_topic("t");
    append(&nodes, &mut values, "afterwards");
    assert_eq!(nodes.records(), values);
}

#[test]
fn the_survivors_serve_with_a_single_configured_voter() {
    let (mut nodes, mut written) = lose_power();
    configure_as_sole_voter(&mut nodes, 0, &[0]);
    nodes.start_some(&[0, 1]);
    written.write(&nodes, 5);
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn a_waiting_node_authenticates_and_authorizes_its_operators() {
    let mut nodes = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
    for (.., settings) in &mut nodes.settings {
        let secure = [
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "listener.name.plaintext.plain.sasl.jaas.config=PlainLoginModule required username=admin password=p user_admin=p user_alice=p user_bob=p;",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found=true",
            "super.users=User:admin",
        ];
        settings.extend(secure.map(str::to_owned));
    }
    nodes.start_missing();
    let by = |user: &str, line: &str| {
        format!(
            "{line} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username={user} -X sasl.password=p"
        )
    };

    // Node 2 misses the first ACL, so its own metadata would allow everything.
    stop(&mut nodes, 1);
    cli(
        nodes.node(0),
        &by("admin", "acl allow alice alter --cluster"),
    );
    nodes.kill(0);
    nodes.kill(2);
    reboot(&nodes.settings[0].0);
    start_waiting(&mut nodes, &[0, 1]);

    let give_up = "cluster give-up 3 --yes";
    for node in [0, 1].map(|node| nodes.node(node)) {
        assert_cli_fails(node, give_up, "check security.protocol");
        assert_cli_fails(node, &by("mallory", give_up), "SASL_AUTHENTICATION_FAILED");
        assert_cli_fails(node, &by("bob", give_up), "CLUSTER_AUTHORIZATION_FAILED");
        for line in ["cluster health", &by("bob", "cluster health")] {
            assert!(!output(node, line).contains("node 3"));
        }
        assert!(output(node, &by("admin", "cluster health")).contains("give-up 3"));

        get(node, "/api/v1/cluster").assert(401, "credentials are required");
        let console = |user| send(node, "GET /api/v1/cluster", "", &["-u", user]);
        console("bob:p").assert(200, r#""healthy":false,"problems":[]"#);
        console("admin:p").assert(200, "give-up 3");
    }

    cli(nodes.node(0), &by("alice", give_up));
    await_serving(&nodes);
}

const SEEDS: &str = "controller.quorum.bootstrap.servers";

#[test]
fn a_seed_that_has_lost_its_disk_founds_no_second_cluster() {
    let mut nodes = TestCluster::start(SEEDS, |_| String::new());
    let mut written = TrackedProducer::with_new_topic(&nodes);
    written.write(&nodes, 3);
    cli(nodes.node(0), "cluster health --wait");

    let (data, port, settings) = nodes.settings[0].clone();
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    let seeds = settings.iter().find_map(|it| it.strip_prefix(SEEDS));
    let seeds = Vec::from_iter(seeds.unwrap()[1..].split(','));
    let joining = |seed: &str| {
        let mut command = Broker::command(&data, port, &settings);
        command.args(["--join", seed]);
        command
    };
    nodes.lose_disks(&[0]);
    nodes.running[0] = Some(Broker::spawn(joining(seeds[0]), &data, port));
    let advice = "its old node.id, and `--join` with the controller address";
    assert!(eventually(
        || output(nodes.node(0), "cluster health").contains(advice)
    ));
    assert!(!nodes.node(0).log().contains("Kafka Server started"));

    nodes.lose_disks(&[0]);
    nodes.running[0] = Some(Broker::await_ready(joining(seeds[1]), &data, port).unwrap());
    cli(nodes.node(0), "cluster health --wait");
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn a_founder_that_has_lost_its_disk_reports_its_second_cluster() {
    let mut nodes = TestCluster::prepare(SEEDS, |_| String::new());
    let listed = nodes.settings[0]
        .2
        .iter()
        .find_map(|it| it.strip_prefix(SEEDS))
        .unwrap();
    let joins = Vec::from_iter(listed[1..].split(',').map(|seed| format!("{SEEDS}={seed}")));
    for (.., settings) in &mut nodes.settings {
        settings.push(joins[0].clone());
    }
    nodes.start_missing();
    let mut written = TrackedProducer::with_new_topic(&nodes);
    written.write(&nodes, 3);
    cli(nodes.node(0), "cluster health --wait");

    nodes.lose_disks(&[0]);
    nodes.start_one(0);
    assert!(eventually(
        || output(nodes.node(0), "cluster health").contains("start it with `--join`")
    ));
    nodes.lose_disks(&[0]);
    // It is not told the address of the active controller.
    cli(nodes.node(1), "config set topic t retention.ms=-1");
    let follower = if quorum(nodes.node(1)).leader_id == 2 {
        2
    } else {
        1
    };
    nodes.settings[0].2.push(joins[follower].clone());
    start_no_wait(&mut nodes, 0);
    await_serving(&nodes);
    cli(nodes.node(0), "cluster health --wait");
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn one_of_two_replicas_continues_after_a_clean_shutdown() {
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[2, 1]);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 3);
    // On a busy machine node 2 may have continued alone, and node 1 could then not take over.
    await_replicas(&nodes, &[2, 1]);
    for node in [2, 0, 1] {
        stop(&mut nodes, node);
    }

    nodes.start_some(&[0, 2]);
    written.write(&nodes, 3);
    nodes.start_one(1);
    await_replicas(&nodes, &[2, 1]);
    assert_eq!(nodes.records(), written.values);
}
