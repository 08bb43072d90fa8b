//! Connect: two distributed workers bring the lines of a growing file, each exactly once.

use std::process::{Command, Stdio};

use anyhow::Result;
use thalweg_testkit::free_port;

use super::stage::{Results, Stage, written};
use crate::child::Running;

/// Writes numbers in bursts of twenty until its input is closed, and says how many.
const WRITING: &str = r#"
exec 3<&0
{ cat <&3; touch "$1.whole"; } >/dev/null &
i=0
while [ ! -e "$1.whole" ]; do
    seq $i $((i + 19))
    i=$((i + 20))
    sleep 0.2
done >"$1"
echo $i
"#;

/// The workers' settings but for addresses: what they keep lies in compacted topics. Who has not read it in time gives a task up
/// for good: on a busy machine that may take longer than three seconds.
const SETTINGS: &str = "\
group.id=connect
exactly.once.source.support=enabled
plugin.discovery=service_load
config.storage.topic=connect-configs
config.storage.replication.factor=-1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=-1
offset.storage.partitions=1
status.storage.topic=connect-status
status.storage.replication.factor=-1
status.storage.partitions=1
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
session.timeout.ms=6000
worker.sync.timeout.ms=60000
heartbeat.interval.ms=1000
scheduled.rebalance.max.delay.ms=1000
";

pub(super) fn play(stage: &mut Stage) -> Result<()> {
    stage.run(&["Numbers", "create", "--topics", "lines"])?;
    let file = stage.folder.join("lines.txt");
    let mut command = Command::new("sh");
    command.args(["-c", WRITING, "sh"]).arg(&file);
    let writing = Running::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
    let ports = [free_port()?, free_port()?];
    let worker = |stage: &Stage, which: usize| worker(stage, ports[which]);
    let mut workers = [worker(stage, 0)?, worker(stage, 1)?];
    let config = format!(
        r#"{{"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
             "tasks.max": "1", "file": "{}", "topic": "lines"}}"#,
        file.display()
    );
    let address = format!("http://127.0.0.1:{}", ports[0]);
    let mut put = vec!["Connectors", "put", "--worker", &address, "--name", "lines"];
    put.extend(["--config", &config, "--timeout-s", "300"]);
    stage.run(&put)?;
    let results = [Results {
        address: &stage.cluster.address(),
        topic: "lines",
    }];
    let mut writing = [writing];
    stage.disturb(&mut writing, &mut workers, &results, worker)?;
    let [count] = writing.map(written);
    let check = ["Numbers", "check", "--topic", "lines", "--count", &count?];
    stage.run(&[&check[..], &["--timeout-s", "300"]].concat())?;
    Ok(())
}

fn worker(stage: &Stage, port: u16) -> Result<Running> {
    let path = stage.folder.join(format!("worker-{port}.properties"));
    let address = stage.cluster.address();
    let own = format!("bootstrap.servers={address}\nlisteners=http://127.0.0.1:{port}\n");
    std::fs::write(&path, format!("{SETTINGS}{own}"))?;
    let class = "org.apache.kafka.connect.cli.ConnectDistributed".to_owned();
    let arguments = [class, path.display().to_string()];
    Running::start(&stage.kafka()?, &arguments)
}
