//! `MirrorMaker` 2 between Apache Kafka and Thalweg, in both directions, with the positions of groups.

use anyhow::{Context, Result, ensure};
use thalweg_testkit::free_port;

use super::stage::{Results, Stage, written};
use crate::broker::Broker;
use crate::child::Running;

/// Records that go each way in a second.
const PACE: &str = "50";

/// Settings but for addresses. What `MirrorMaker` keeps has as many replicas as other topics of its brokers. A worker that has
/// not read its settings in time gives a task up for good: on a busy machine that may take longer than three seconds.
const SETTINGS: &str = "\
clusters=kafka, thalweg
kafka->thalweg.enabled=true
thalweg->kafka.enabled=true
kafka->thalweg.topics=from-kafka
thalweg->kafka.topics=from-thalweg
groups=readers
replication.factor=-1
checkpoints.topic.replication.factor=-1
heartbeats.topic.replication.factor=-1
offset-syncs.topic.replication.factor=-1
offset.storage.replication.factor=-1
status.storage.replication.factor=-1
config.storage.replication.factor=-1
kafka.exactly.once.source.support=enabled
thalweg.exactly.once.source.support=enabled
kafka.session.timeout.ms=6000
thalweg.session.timeout.ms=6000
kafka.worker.sync.timeout.ms=60000
thalweg.worker.sync.timeout.ms=60000
kafka.heartbeat.interval.ms=1000
thalweg.heartbeat.interval.ms=1000
kafka.scheduled.rebalance.max.delay.ms=1000
thalweg.scheduled.rebalance.max.delay.ms=1000
plugin.discovery=service_load
kafka.plugin.discovery=service_load
thalweg.plugin.discovery=service_load
dedicated.mode.enable.internal.rest=true
sync.group.offsets.enabled=true
sync.group.offsets.interval.seconds=2
emit.checkpoints.interval.seconds=2
refresh.topics.interval.seconds=5
refresh.groups.interval.seconds=5
offset.lag.max=0
";

pub(super) fn play(stage: &mut Stage) -> Result<()> {
    let kafka = Broker::open("kafka", &stage.folder, None)?;
    let thalweg = stage.cluster.address();
    let ways = [
        ("kafka", &*kafka.address, &*thalweg),
        ("thalweg", &*thalweg, &*kafka.address),
    ];
    for (name, from, _) in ways {
        let topic = format!("from-{name}");
        stage.run(&["Numbers", "create", "--topics", &topic, "--bootstrap", from])?;
    }
    let port = free_port()?;
    let worker = |stage: &Stage, _: usize| worker(stage, &kafka.address, port);
    let mut workers = [worker(stage, 0)?];
    let write = |(name, from, _): (&str, &str, &str)| {
        let topic = format!("from-{name}");
        let place = ["--topic", &topic, "--bootstrap", from];
        let write = ["Numbers", "write", "--per-second", PACE];
        stage.start(&[&write[..], &place].concat())
    };
    let mut writing = [write(ways[0])?, write(ways[1])?];
    let results = [
        Results {
            address: &thalweg,
            topic: "kafka.from-kafka",
        },
        Results {
            address: &kafka.address,
            topic: "thalweg.from-thalweg",
        },
    ];
    stage.disturb(&mut writing, &mut workers, &results, worker)?;
    for ((name, from, to), count) in ways.into_iter().zip(writing.map(written)) {
        let count = count?;
        let topic = format!("from-{name}");
        // A life of `MirrorMaker` may know only positions that came after its start: the last record's did.
        let position = count.parse::<usize>()? - 1;
        let commit = ["Numbers", "commit", "--group", "readers", "--topic", &topic];
        let place = ["--offset", &position.to_string(), "--bootstrap", from];
        stage.run(&[&commit[..], &place].concat())?;

        let copy = format!("{name}.{topic}");
        let place = ["--topic", &copy, "--bootstrap", to, "--timeout-s", "300"];
        stage.run(&[&["Numbers", "check", "--count", &count], &place[..]].concat())?;
        let next =
            stage.run(&[&["Numbers", "follow", "--group", "readers"], &place[..]].concat())?;
        let next: usize = next.trim().parse().with_context(|| next.clone())?;
        // It translates to the last offset that it knows of both sides: nothing is skipped, and not all comes again.
        ensure!(
            (1..=position).contains(&next),
            "the group stands at {position}, and its copy at {next}"
        );
    }
    Ok(())
}

fn worker(stage: &Stage, kafka: &str, port: u16) -> Result<Running> {
    let path = stage.folder.join("mirror.properties");
    let thalweg = stage.cluster.address();
    let own = format!(
        "kafka.bootstrap.servers={kafka}\nthalweg.bootstrap.servers={thalweg}\nlisteners=http://127.0.0.1:{port}\n"
    );
    std::fs::write(&path, format!("{SETTINGS}{own}"))?;
    let class = "org.apache.kafka.connect.mirror.MirrorMaker".to_owned();
    let arguments = [class, path.display().to_string()];
    Running::start(&stage.kafka()?, &arguments)
}
