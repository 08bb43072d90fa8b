//! Three nodes stop cleanly or are killed, and each then is intact, copied, restored from an old
//! backup, empty or gone. An operator who does only what the messages say must get back every
//! record of which a copy survives.
//!
//! Each start has a mount namespace of its own, as in a container. `THALWEG_RECOVERIES` is the
//! number of cases: 68 cover all up to the order of the nodes, and there are 248.
//! `THALWEG_RECOVERY_CASES` selects cases by name, such as `kill-IRG,stop-CCE`.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, thread};

use thalweg_testkit::wrapped;

use crate::harness::{Broker, Client, batch, env_number, eventually, fetch_request};
use crate::moves::create_on;
use crate::restore_drill::copy;
use crate::trio::TestCluster;

/// The cases that run by default.
const SAMPLE: [&str; 4] = ["kill-IRG", "stop-CGI", "kill-ECC", "stop-GEI"];

/// A case mostly waits for timeouts, so several run at once.
const CONCURRENT_CASES: usize = 8;

const STEP_TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The topic that is created after the backup.
const LATER: &str = "later";

/// Each topic has one partition, on these nodes.
const TOPICS: [(&str, &[i32]); 8] = [
    ("all", &[1, 2, 3]),
    ("pair-1", &[1, 2]),
    ("pair-2", &[2, 3]),
    ("pair-3", &[3, 1]),
    ("single-1", &[1]),
    ("single-2", &[2]),
    ("single-3", &[3]),
    (LATER, &[3, 2, 1]),
];

/// What has become of a node's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Disk {
    Intact,
    Copied,
    Restored,
    Empty,
    Gone,
}

use Disk::{Copied, Empty, Gone, Intact, Restored};

#[derive(Clone, Copy, Debug)]
struct Case {
    is_killed: bool,
    disks: [Disk; 3],
}

impl Case {
    /// All cases in which a node starts: the sample, then one of each other kind, then the rest.
    fn all() -> Vec<Self> {
        const DISKS: [Disk; 5] = [Intact, Copied, Restored, Empty, Gone];
        // The stride varies which node has which disk in the first case of a kind.
        let cases = (0..250).map(|step| step * 77 % 250).map(|number| Self {
            is_killed: number >= 125,
            disks: [1, 5, 25].map(|place| DISKS[number / place % 5]),
        });
        let mut cases: Vec<_> = cases.filter(|case| case.count(&[Gone]) < 3).collect();
        cases.sort_by_key(|case| !SAMPLE.contains(&case.name().as_str()));

        let mut kinds = BTreeSet::new();
        let (first, rest): (Vec<_>, Vec<_>) = cases.into_iter().partition(|case| {
            let mut disks = case.disks;
            disks.sort_unstable();
            kinds.insert((case.is_killed, disks))
        });
        [first, rest].concat()
    }

    fn name(self) -> String {
        let initials = self.disks.map(|disk| format!("{disk:?}")[..1].to_owned());
        let end = if self.is_killed { "kill" } else { "stop" };
        format!("{end}-{}", initials.concat())
    }

    fn count(self, kinds: &[Disk]) -> usize {
        self.disks.iter().filter(|it| kinds.contains(it)).count()
    }

    /// Whether a partition with three replicas must return without an operator: all nodes respond
    /// and a majority has data, or a majority is intact after a clean stop. A copy looks like a
    /// backup, so it waits for an absent node.
    fn needs_no_operator(self) -> bool {
        self.count(&[Gone]) == 0 && self.count(&[Empty]) <= 1
            || !self.is_killed && self.count(&[Intact]) >= 2
    }

    /// The topics that survive in the metadata, with the values that survive in them.
    fn surviving(self) -> Vec<(&'static str, Vec<&'static str>)> {
        let values = |topic, nodes: &[i32]| {
            let best = nodes.iter().map(|&node| self.disks[index(node)]).min();
            match (best.unwrap(), topic) {
                (Intact | Copied, LATER) => vec!["new"],
                (Intact | Copied, _) => vec!["old", "new"],
                (Restored, LATER) | (Empty | Gone, _) => Vec::new(),
                (Restored, _) => vec!["old"],
            }
        };
        let known =
            (TOPICS.into_iter()).filter(|(topic, _)| !values(*topic, &[1, 2, 3]).is_empty());
        known
            .map(|(topic, nodes)| (topic, values(topic, nodes)))
            .collect()
    }
}

fn index(node: i32) -> usize {
    usize::try_from(node - 1).unwrap()
}

/// A cluster, and what its operator has seen and done.
struct Drill {
    nodes: TestCluster,
    /// The output of all commands.
    transcript: Vec<String>,
    remedies: Vec<String>,
}

impl Drill {
    fn new() -> Self {
        let mut nodes = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
        for (.., settings) in &mut nodes.settings {
            let added = ["min.insync.replicas=2", "thalweg.network.threads=0"];
            settings.extend(added.map(str::to_owned));
        }
        Self {
            nodes,
            transcript: Vec::new(),
            remedies: Vec::new(),
        }
    }

    fn start(&mut self, node: usize) {
        let (data, port, settings) = &self.nodes.settings[node];
        let settings: Vec<_> = settings.iter().map(String::as_str).collect();
        let mut unshare = Command::new("unshare");
        unshare.arg("--mount");
        let command = wrapped(unshare, &Broker::command(data, *port, &settings));
        self.nodes.running[node] = Some(Broker::spawn(command, data, *port));
    }

    fn start_all(&mut self) {
        (0..3).for_each(|node| self.start(node));
        let serves = |node: &Broker| node.log().contains("Kafka Server started");
        assert!(eventually(|| self.running().all(serves)));
        self.wait_until("a healthy start", |drill| drill.run("cluster health").0);
    }

    fn running(&self) -> impl Iterator<Item = &Broker> {
        self.nodes.running.iter().flatten()
    }

    fn freeze_all(&self) {
        self.running().for_each(|node| node.signal("STOP"));
        assert!(eventually(|| self.running().all(Broker::is_stopped)));
    }

    fn stop_all(&mut self) {
        let ids = self.running().map(|node| node.pid().to_string());
        let line = format!("kill {}", Vec::from_iter(ids).join(" "));
        assert!(
            Command::new("sh")
                .args(["-c", &line])
                .status()
                .unwrap()
                .success()
        );
        for node in &mut self.nodes.running {
            assert_eq!(node.take().unwrap().wait_for_exit(), Some(0));
        }
    }

    /// Backs up all nodes: as a snapshot while they run, or while they are stopped.
    fn back_up(&mut self, while_running: bool) {
        if while_running {
            self.freeze_all();
        } else {
            self.stop_all();
        }
        for (data, ..) in &self.nodes.settings {
            copy(data, &data.with_extension("backup"));
        }
        if while_running {
            self.running().for_each(|node| node.signal("CONT"));
        } else {
            self.start_all();
        }
    }

    fn change_disk(&self, node: usize, disk: Disk) {
        let data = &self.nodes.settings[node].0;
        let original = data.with_extension("original");
        if disk != Intact {
            fs::rename(data, &original).unwrap();
        }
        match disk {
            Copied => copy(&original, data),
            Restored => copy(&data.with_extension("backup"), data),
            Intact | Empty | Gone => {}
        }
    }

    /// Runs a command with the addresses of all three nodes. Returns its success and its output.
    fn run(&mut self, line: &str) -> (bool, String) {
        let settings = self.nodes.settings.iter();
        let addresses = Vec::from_iter(settings.map(|(_, port, _)| format!("127.0.0.1:{port}")));
        let output = Command::new(thalweg_testkit::thalweg::binary(env!(
            "CARGO_BIN_EXE_thalweg"
        )))
        .args(line.split(' '))
        .env("THALWEG_BOOTSTRAP", addresses.join(","))
        .stdin(Stdio::null())
        .output()
        .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        self.transcript.push(format!("$ {line}\n{text}"));
        self.transcript.dedup();
        (output.status.success(), text)
    }

    /// Checks the health, and runs the first remedy that it names. Returns whether it is healthy.
    fn follow_advice(&mut self) -> bool {
        let (is_healthy, report) = self.run("cluster health");
        let is_down = |node| self.nodes.running[index(node)].is_none();
        // The operator knows which nodes are lost for good.
        let applies = |line: &&str| {
            let mut nodes = line.split(' ').filter_map(|word| word.parse().ok());
            *line != "cluster health" && nodes.all(is_down)
        };
        let advised = report.split("run `thalweg ").skip(1);
        let mut advised = advised.filter_map(|rest| Some(rest.split_once('`')?.0));
        if let Some(line) = advised.find(applies)
            && self.run(line).1.contains("pass --yes")
        {
            self.run(&format!("{line} --yes"));
            self.remedies.push(line.to_owned());
        }
        is_healthy
    }

    fn wait_until(&mut self, goal: &str, mut is_reached: impl FnMut(&mut Self) -> bool) {
        let started = Instant::now();
        while !is_reached(self) {
            if started.elapsed() > STEP_TIMEOUT {
                self.run("cluster health");
                panic!("did not reach {goal}\n{}", self.transcript.concat());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn create(&mut self, topic: &str, nodes: &[i32]) {
        create_on(&self.nodes, topic, nodes);
        if env_number("THALWEG_RECOVERY_CACHING", 0) > 0 {
            let command = format!("config set topic {topic} write.caching=true");
            self.wait_until("write caching", |drill| drill.run(&command).0);
        }
    }

    /// A connection to the leader of a topic, and its epoch.
    fn leader(&self, topic: &str) -> Option<(Client, i32)> {
        (1..).zip(&self.nodes.running).find_map(|(id, node)| {
            let mut client = Client::connect(node.as_ref()?.port).ok()?;
            let (leader, epoch) = client.leader_and_epoch(topic)?;
            (leader == id).then_some((client, epoch))
        })
    }

    fn epoch(&mut self, topic: &str) -> i32 {
        let mut epoch = None;
        self.wait_until(&format!("a leader of {topic}"), |drill| {
            epoch = drill.leader(topic).map(|(_, epoch)| epoch);
            epoch.is_some()
        });
        epoch.unwrap()
    }

    fn serves(&self, topic: &str, expected: &[&str]) -> bool {
        let leader = self.leader(topic);
        let found = leader.and_then(|(mut client, _)| values(&mut client, topic));
        found.is_some_and(|found| found == expected)
    }

    /// Returns the record's offset.
    fn write(&mut self, topic: &str, value: &str) -> i64 {
        let mut written = None;
        self.wait_until(&format!("a write to {topic}"), |drill| {
            let records = batch(&[value.into()], None);
            let leader = drill.leader(topic);
            written = leader.and_then(|(mut client, _)| client.produce(topic, 0, records).ok());
            matches!(written, Some((0, _)))
        });
        written.unwrap().1
    }

    /// Writes a value to each topic, and waits until all replicas have it.
    fn fill(&mut self, topics: &[(&str, &[i32])], value: &str) {
        for &(topic, nodes) in topics {
            let offset = self.write(topic, value);
            // A follower serves a client that names its rack.
            let mut request = fetch_request(topic, 0, offset);
            request.rack_id = "any".into();
            for &node in nodes {
                let mut client = self.nodes.node(index(node)).connect();
                let mut fetch = || client.call(&request, 11).unwrap().responses.remove(0);
                let has_it = eventually(|| fetch().partitions[0].high_watermark > offset);
                assert!(has_it, "{value} on node {node}: {:?}", fetch());
            }
        }
    }
}

/// The values in a replica. A write that was retried may be there twice in a row.
fn values(client: &mut Client, topic: &str) -> Option<Vec<String>> {
    let records = client.read_all(topic, 0).ok()?.into_iter();
    let mut values = Vec::from_iter(records.map(|(_, value)| String::from_utf8(value).unwrap()));
    values.dedup();
    Some(values)
}

/// Starts a cluster with records from before and after a backup.
fn prepare(case: Case) -> Drill {
    let mut drill = Drill::new();
    drill.start_all();
    let ((_, later_nodes), earlier) = TOPICS.split_last().unwrap();
    for (topic, nodes) in earlier {
        drill.create(topic, nodes);
    }
    drill.fill(earlier, "old");
    if case.count(&[Restored]) > 0 {
        drill.back_up(case.is_killed);
    }
    drill.fill(earlier, "new");
    drill.create(LATER, later_nodes);
    drill.fill(&[(LATER, later_nodes)], "new");
    drill.wait_until("health", |drill| drill.run("cluster health").0);
    drill
}

/// Runs one case, and returns the remedies that it took.
fn recover(case: Case) -> Vec<String> {
    let mut drill = prepare(case);
    let mut surviving = case.surviving();
    let epochs = Vec::from_iter(surviving.iter().map(|(topic, _)| drill.epoch(topic)));
    if case.is_killed {
        drill.freeze_all();
        drill.nodes.running.fill_with(|| None);
    } else {
        drill.stop_all();
    }
    let (gone, present): (Vec<_>, Vec<_>) = (0..3).partition(|&node| case.disks[node] == Gone);
    (0..3).for_each(|node| drill.change_disk(node, case.disks[node]));
    present.into_iter().for_each(|node| drill.start(node));

    if case.needs_no_operator() {
        let (topic, values) = &mut surviving[0];
        drill.wait_until("service without an operator", |it| it.serves(topic, values));
        drill.write(topic, "unattended");
        values.push("unattended");
    }
    for (topic, values) in surviving.iter().filter(|(_, values)| !values.is_empty()) {
        drill.wait_until(&format!("{values:?} in {topic}"), |drill| {
            drill.serves(topic, values) || {
                drill.follow_advice();
                false
            }
        });
    }

    if !gone.is_empty() {
        drill.wait_until("the advice to replace the nodes", |drill| {
            drill.follow_advice();
            (drill.transcript.concat()).contains("with an empty data directory")
        });
        gone.into_iter().for_each(|node| drill.start(node));
    }
    drill.wait_until("a healthy cluster", Drill::follow_advice);
    for ((topic, mut values), before) in surviving.into_iter().zip(epochs) {
        drill.write(topic, "last");
        values.push("last");
        drill.wait_until(&format!("{values:?} in {topic}"), |it| {
            it.serves(topic, &values)
        });
        assert!(drill.epoch(topic) > before, "the epoch of {topic}");
    }
    assert!(drill.run("topic create fresh").0);
    drill.write("fresh", "first");

    if case.count(&[Intact, Copied]) == 3 {
        assert_eq!(drill.remedies, [""; 0]);
    }
    drill.remedies
}

#[test]
fn following_the_messages_recovers_every_surviving_record() {
    super::require_root("to create mount namespaces");
    let mut cases = Case::all();
    let count = env_number("THALWEG_RECOVERIES", SAMPLE.len() as u64);
    match std::env::var("THALWEG_RECOVERY_CASES") {
        Ok(names) => cases.retain(|case| names.contains(&case.name())),
        Err(_) => cases.truncate(usize::try_from(count).unwrap()),
    }
    assert!(!cases.is_empty());

    let (queue, failed) = (Mutex::new(cases.into_iter()), Mutex::new(Vec::new()));
    let next = || queue.lock().unwrap().next();
    let work = || {
        while let Some(case) = next() {
            let named = thread::Builder::new().name(case.name());
            match named.spawn(move || recover(case)).unwrap().join() {
                Ok(remedies) => println!("{} recovered with {remedies:?}", case.name()),
                Err(_panic) => failed.lock().unwrap().push(case.name()),
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..CONCURRENT_CASES {
            scope.spawn(work);
        }
    });
    assert_eq!(failed.into_inner().unwrap(), [""; 0]);
}
