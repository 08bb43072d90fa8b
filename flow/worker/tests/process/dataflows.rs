//! Dataflows against a broker.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::broker::{Broker, batches, record};
use crate::harness::{Process, Workspace, wait_until};
use crate::shop::{self, LANGUAGES, flow, place, shop};

const CUSTOMERS: usize = 50;

fn run(workspace: &Workspace, broker: &Broker, options: &str) -> Process {
    let job = flow(
        workspace,
        &format!("run dataflow.yaml -b {} {options}", broker.address),
    );
    wait_until("the job reads", || {
        job.stderr().contains("is reading") || job.stderr().contains("error")
    });
    job
}

#[track_caller]
fn expect(broker: &Broker, topic: &str, count: usize) -> Vec<String> {
    wait_until("the output is complete", || {
        broker.values(topic).len() >= count
    });
    broker.values(topic)
}

/// Orders of one cent, one for each millisecond.
fn feed(broker: &Broker, times: std::ops::Range<usize>) {
    let order = |time| {
        format!(
            r#"{{"who":"c{}","cents":1,"time":{time}}}"#,
            time % CUSTOMERS
        )
    };
    let of = |partition| {
        let orders = Vec::from_iter(
            times
                .clone()
                .filter(|time| time % 2 == partition)
                .map(order),
        );
        batches(
            "orders",
            partition as i32,
            orders.iter().map(|it| record(it)),
        )
    };
    broker.send((0..2).flat_map(of).collect());
}

/// `FLOW_KILLS` makes a longer campaign.
#[test]
fn state_and_windows_are_exact_after_kill_9() {
    let kills = std::env::var("FLOW_KILLS").map_or(3, |kills| kills.parse::<usize>().unwrap() / 5);
    let mut rng = fastrand::Rng::with_seed(1);
    for language in LANGUAGES {
        let (broker, workspace) = (Broker::start(), shop(language));
        broker.create("orders", 2);
        broker.create("totals", 1);
        let orders = (kills + 1) * 1000;
        feed(&broker, 0..1000);
        for round in 1..=kills {
            let job = run(&workspace, &broker, "");
            expect(&broker, "totals", round * 1000);
            // Less than the grace period at a time, so that no order is late however the partitions
            // are fetched.
            (0..4).for_each(|part| {
                feed(
                    &broker,
                    round * 1000 + part * 250..round * 1000 + (part + 1) * 250,
                )
            });
            std::thread::sleep(std::time::Duration::from_millis(rng.u64(..80)));
            drop(job);
            if round % 2 == 0 {
                workspace.wipe_state();
            }
        }
        let job = run(&workspace, &broker, "");
        let (totals, mut seen) = (expect(&broker, "totals", orders), BTreeMap::new());
        for total in totals
            .iter()
            .map(|it| serde_json::from_str::<Value>(it).unwrap())
        {
            let count = seen.entry(total["name"].to_string()).or_insert(0);
            *count += 1;
            assert!(
                total["cents"] == *count && total["time"] == *count,
                "{language}: {total}"
            );
        }
        assert_eq!((totals.len(), seen.len()), (orders, CUSTOMERS));
        let window = |end: i64| {
            format!(
                "({}, {}) {}",
                end * 1000 - 2000,
                end * 1000,
                end.min(2) * 1000
            )
        };
        assert_eq!(
            expect(&broker, "windows", kills),
            Vec::from_iter((1..=kills as i64).map(window))
        );
        job.stops();
        #[cfg(feature = "query")]
        {
            let mut sql = workspace.command(&format!("sql -b {} -o csv -e", broker.address));
            sql.arg("SELECT (SELECT sum(cents) FROM spent) AS a, (SELECT sum(value) FROM shop.recent) AS b");
            assert_eq!(
                Process::spawn(&mut sql).succeeds(),
                format!("a,b\n{orders},2000\n")
            );
        }
    }
}

#[test]
fn a_worker_runs_deployed_dataflows_and_a_failure_stops_only_its_job() {
    let (broker, workspace) = (Broker::start(), shop("rust"));
    workspace.write("python.yaml", shop::text("python"));
    workspace.write(
        "other.yaml",
        shop::text("javascript")
            .replace("commands", "questions")
            .replace("answers", "replies"),
    );
    let command = |arguments: &str| flow(&workspace, &format!("{arguments} -b {}", broker.address));
    assert!(
        command("deploy dataflow.yaml -e UNIT=own")
            .succeeds()
            .contains("create  sum/spent")
    );
    assert!(
        command("deploy dataflow.yaml -e UNIT=own")
            .succeeds()
            .contains("unchanged")
    );
    command("deploy other.yaml --name other").succeeds();
    command("deploy python.yaml --name python").succeeds();
    assert!(
        command("explain shop")
            .succeeds()
            .contains("totals (topic 'totals'): exactly once")
    );
    broker.produce("commands", &["a"]);
    broker.create("answers", 1);
    // It has no cargo.
    let mut worker = workspace.command(&format!("worker -e UNIT=shared -b {}", broker.address));
    let worker = Process::spawn(shop::with_tools(&mut worker).env_remove("PATH"));
    let logs = |job: &str, text: &str| {
        wait_until(text, || {
            command(&format!("logs {job}")).succeeds().contains(text)
        });
    };
    assert_eq!(expect(&broker, "answers", 1), ["0 own"]);
    logs("python", "--allow-python");
    broker.produce("commands", &["fail"]);
    logs(
        "shop",
        &format!(
            "offset 1: {}",
            place(&workspace, "dataflow.yaml", "as asked")
        ),
    );
    logs("shop", "answer: asked for a");
    broker.create("replies", 1);
    broker.produce("questions", &["b"]);
    assert_eq!(expect(&broker, "replies", 1), ["0 shared"]);

    workspace.write(
        "other.yaml",
        shop::text("javascript").replace("{type: u64}", "{type: f64}"),
    );
    command("deploy other.yaml --name shop --dry-run")
        .fails_with("state 'sum/visits' is new or has changed");
    command("delete shop --yes").succeeds();
    let state = broker
        .runtime
        .block_on(broker.client.find_topic("_flow-shop-state.spent"));
    assert!(state.unwrap().is_none());
    worker.stops();
}

#[test]
fn http_calls_run_concurrently_and_results_keep_their_order() {
    for language in LANGUAGES {
        let server = tiny_http::Server::http("127.0.0.1:0").unwrap();
        let (broker, workspace, host) = (
            Broker::start(),
            shop(language),
            server.server_addr().to_string(),
        );
        let paths = ["/a", "/b", "/c"];
        let urls = paths.map(|path| format!("http://{host}{path}"));
        broker.produce("commands", &urls.each_ref().map(String::as_str));
        let job = run(&workspace, &broker, &format!("--allow-http {host}"));
        let mut requests = Vec::new();
        wait_until("all requests are open at once", || {
            requests.extend(server.try_recv().unwrap());
            requests.len() == paths.len()
        });
        requests.sort_by(|a, b| b.url().cmp(a.url()));
        for request in requests {
            let response = tiny_http::Response::from_string(request.url());
            request.respond(response).unwrap();
        }
        assert_eq!(expect(&broker, "answers", 3), paths);
        job.stops();
    }
}

const TIMED: &str = "
apiVersion: 0.6.0
meta: {name: timed}
config: {converter: json, dead-letter-topic: dead}
schedule: {often: {cron: '* * * * * *'}}
topics:
  numbers: {schema: {value: {type: i64}}, consumer: {default_starting_offset: {position: End, value: 2}}}
  closed: {schema: {value: {type: string}}}
  alive: {schema: {value: {type: i64}}}
services:
  idle:
    sources: [{type: topic, id: numbers}]
    window:
      tumbling: {duration: 100ms}
      watermark: {idleness: 200ms}
      assign-timestamp: {lang: js, run: 'function time(n) { return n; }'}
      flush: {lang: js, run: 'function start() { return `old ${window()[0]}`; }'}
    sinks: [{type: topic, id: closed}]
  keep:
    sources: [{type: topic, id: numbers}]
    states:
      seen: {type: keyed-state, properties: {key: {type: i64}, value: {type: arrow-row, ttl: 2s, properties: {n: {type: i64}}}}}
    partition:
      assign-key: {lang: js, run: 'function own(n) { return n; }'}
      update-state: {lang: js, run: 'function store(n) { seen().update(); }'}
  report:
    sources: [{type: schedule, id: often}]
    states: {seen: {from: keep.seen}}
    transforms: [{operator: map, lang: js, run: 'function count(time) { return sql(`select * from seen`).length; }'}]
    sinks: [{type: topic, id: alive}]
";

#[test]
fn time_closes_idle_windows_fires_schedules_and_expires_rows_and_edits_restart_the_job() {
    let (broker, workspace) = (Broker::start(), shop::workspace(TIMED));
    broker.produce("numbers", &["50", "\"text\"", "150"]);
    let job = run(&workspace, &broker, "--watch");
    assert_eq!(expect(&broker, "closed", 1), ["\"old 100\""]);
    assert_eq!(expect(&broker, "dead", 2), ["\"text\""; 2]);
    wait_until("the row has come and gone", || {
        broker.values("alive").concat().contains("10")
    });
    wait_until("the status shows that a service reads the state", || {
        let list = format!("list --output json -b {}", broker.address);
        let jobs: Value = serde_json::from_str(&flow(&workspace, &list).succeeds()).unwrap();
        let operators = jobs[0]["operators"].as_array().cloned();
        let operators = operators.unwrap_or_default();
        let state = operators.iter().position(|it| it["name"] == "State");
        state.is_some_and(|at| {
            let reads = |it: &&Value| it["inputs"].as_array().unwrap().contains(&at.into());
            operators[at]["table"] == "seen" && operators.iter().filter(reads).count() == 1
        })
    });

    workspace.write("dataflow.yaml", TIMED.replace("ttl", "tll"));
    wait_until("the mistake is shown", || {
        job.stderr().contains("unknown field `tll`")
    });
    workspace.write(
        "dataflow.yaml",
        TIMED
            .replace("old", "new")
            .replace(", dead-letter-topic: dead", ""),
    );
    wait_until("the job restarts", || job.stderr().contains("resumes from"));
    broker.produce("numbers", &["99", "250"]);
    assert_eq!(expect(&broker, "closed", 2), ["\"old 100\"", "\"new 200\""]);
    broker.produce("numbers", &["1.5"]);
    wait_until("the bad record stops the job", || {
        job.stderr()
            .contains("offset 5: cannot read the record as i64")
    });
}

const COUNTER: &str = "
apiVersion: 0.6.0
meta: {name: counter}
config: {converter: json}
topics:
  numbers: {schema: {value: {type: i64}}, consumer: {default_starting_offset: {position: Beginning, value: 0}}}
  sums: {schema: {value: {type: i64}}}
services:
  add:
    sources: [{type: topic, id: numbers}]
    states:
      total: {type: keyed-state, properties: {key: {type: i64}, value: {type: arrow-row, properties: {n: {type: i32}}}}}
    partition:
      assign-key: {lang: js, run: 'function same(n) { return 0; }'}
      transforms: [{operator: map, lang: js, run: 'function add(n) { const row = total(); row.n += n; row.update(); return row.n; }'}]
    sinks: [{type: topic, id: sums}]
";

#[test]
fn a_dataflow_passes_a_bad_record_and_changes_its_state_as_advised() {
    let (broker, workspace) = (Broker::start(), shop::workspace(COUNTER));
    broker.produce("numbers", &["\"text\"", "1", "2"]);
    run(&workspace, &broker, "").fails_with("set `dead-letter-topic` under `config`");
    let tolerant = COUNTER.replace("json}", "json, dead-letter-topic: dead}");
    workspace.write("dataflow.yaml", &tolerant);
    let gives = |options, runs: usize| {
        let job = run(&workspace, &broker, options);
        assert_eq!(expect(&broker, "sums", 2 * runs), ["1", "3"].repeat(runs));
        job.stops();
    };
    gives("", 1);

    run(&workspace, &broker, "--rebuild").fails_with("--reset starts over");
    workspace.write("dataflow.yaml", tolerant.replace("i32", "f64"));
    run(&workspace, &broker, "").fails_with("Use --name to run it as another job, or --reset");
    gives("--name second", 2);
    gives("--reset", 3);
}
