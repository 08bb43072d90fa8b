//! Views follow a seeded history of real PostgreSQL, through migrations, kills and compaction.
//!
//! `FLOW_VIEWS_SECONDS` makes the history last that long, and `FLOW_VIEWS_SEED` chooses another.

use std::time::{Duration, Instant};

use super::history::{CHAINED, CORRECTION, DIRECT, History, SCHEMA, TABLES};
use super::reader::{Reader, normalized};
use crate::broker::Broker;
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::{Rig, logs};
use crate::harness::{Process, Workspace, wait_until, watch_until};
use crate::serving::url;

const BROKER: &str = "num.partitions=2
    log.cleaner.backoff.ms=200
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:ANONYMOUS";
const COMPACTION: &str = "--set min.compaction.lag.ms=0 --set segment.ms=200 --set min.cleanable.dirty.ratio=0 --set delete.retention.ms=200";
const TRANSACTIONS_PER_STEP: usize = 12;

#[derive(Clone, Copy, Debug)]
enum Disturbance {
    Migration,
    LargeTransaction,
    SourceKill,
    /// The topics are compacted while the worker is down.
    WorkerKill,
    BrokerKill,
    NewView,
}

/// PostgreSQL's results for one view, from the one that was read last on.
#[derive(Default)]
struct Expected {
    results: Vec<String>,
    checked_reads: usize,
}

struct Bank {
    worker: Option<(Process, Reader)>,
    source: Option<Process>,
    rig: Rig,
    database: Reader,
    _server: Postgres,
    history: History,
    expected: [Expected; DIRECT.len()],
}

/// Returns the query with which PostgreSQL computes a view. Its own views would block migrations.
fn original(view: &str) -> String {
    let steps = DIRECT
        .iter()
        .chain(&CHAINED)
        .map(|(name, query)| format!("{name} AS ({query})"));
    format!(
        "WITH {} SELECT * FROM {view}",
        Vec::from_iter(steps).join(", ")
    )
    .replace(['{', '}'], "")
}

impl Bank {
    fn start(seed: u64) -> Self {
        let server = Postgres::start(SCHEMA);
        let rig = Rig {
            broker: crate::registry::start(BROKER).0,
            workspace: Workspace::new(""),
        };
        let section = format!(
            "postgres: {{url: '{}', tables: [{}], topic-per-table: true}}",
            server.url("postgres"),
            TABLES.join(", ")
        );
        rig.file("source", ["postgres-source", "bank"], "", &section);
        let mut bank = Self {
            worker: None,
            source: Some(rig.run("source")),
            rig,
            database: Reader::new(server.url("postgres")),
            _server: server,
            history: History::new(seed),
            expected: Default::default(),
        };
        bank.start_worker();
        bank.commit("SELECT");
        bank
    }

    fn broker(&self) -> &Broker {
        &self.rig.broker
    }

    fn start_worker(&mut self) {
        let mut worker = self.rig.flow("worker --postgres-writes on --memory 16MB");
        logs(&mut worker, "is ready");
        let reader = Reader::new(format!("{}?user=any", url(&worker, "postgresql")));
        self.worker = Some((worker, reader));
    }

    fn query(&mut self, sql: &str) -> Result<(String, String), String> {
        let (worker, reader) = self.worker.as_mut().ok_or("the worker is down")?;
        assert!(worker.is_running() && self.source.as_mut().is_none_or(Process::is_running));
        reader.run(sql)
    }

    fn create(&mut self, (name, query): (&str, &str)) {
        let query = query
            .replace('{', "typed.\"bank.public.")
            .replace('}', "\"");
        self.query(&format!("CREATE MATERIALIZED VIEW {name} AS {query}"))
            .expect(name);
    }

    /// Runs a transaction, and notes the result of each direct view that has one.
    fn commit(&mut self, sql: &str) {
        self.database.run(sql).expect(sql);
        for ((name, _), expected) in DIRECT.iter().zip(&mut self.expected) {
            match self.database.run(&original(name)) {
                Ok((rows, _)) => expected.results.push(rows),
                Err(error) => assert_eq!(error, "division by zero"),
            }
        }
    }

    /// Reads a direct view. Without a notice, it must have the last result or a later one. The error
    /// says why it is not current yet.
    fn check(&mut self, view: usize) -> Result<(), String> {
        let name = DIRECT[view].0;
        let (rows, notices) = self.query(&format!("SELECT * FROM {name}"))?;
        if !notices.is_empty() {
            return Err(notices);
        }
        let Expected {
            results,
            checked_reads,
        } = &mut self.expected[view];
        let Some(first) = results.iter().position(|it| *it == rows) else {
            results.dedup();
            panic!(
                "`{name}` has\n{rows}\nbut since its last read, PostgreSQL has had\n{}",
                results.join("\n")
            );
        };
        results.drain(..first);
        *checked_reads += 1;
        (results.last() == Some(&rows))
            .then_some(())
            .ok_or_else(|| format!("`{name}` is behind"))
    }

    fn transact(&mut self) {
        for _ in 0..TRANSACTIONS_PER_STEP {
            let sql = self.history.transaction();
            self.commit(&sql);
            for _ in 0..self.history.rng.u8(..3) {
                let view = self.history.rng.usize(..DIRECT.len());
                let _may_be_behind = self.check(view);
            }
        }
    }

    /// Corrects the bad values, and keeps reading until all direct views are current.
    fn settle(&mut self) {
        self.commit(CORRECTION);
        let (mut behind, mut causes) = (Vec::from_iter(0..DIRECT.len()), Vec::new());
        watch_until("the views are current", || {
            let view = behind.remove(0);
            if let Err(cause) = self.check(view) {
                behind.push(view);
                if !causes.contains(&cause) {
                    eprintln!("  {cause}");
                    causes.push(cause);
                }
            }
            behind.is_empty()
        });
    }

    /// Changes a row until compaction has passed the present end of the row's partition.
    fn await_compaction(&mut self) {
        self.commit("INSERT INTO accounts VALUES (0, 'r0', 0, 0, 1) ON CONFLICT (id) DO UPDATE SET region = 'r0'; UPDATE accounts SET region = 'passing' WHERE id = 0");
        let is_left = |broker: &Broker| {
            broker
                .values("bank.public.accounts")
                .iter()
                .any(|it| it.contains("passing"))
        };
        wait_until("the change is captured", || is_left(self.broker()));
        wait_until("the change is compacted", || {
            self.commit("UPDATE accounts SET region = 'r0', balance = balance + 1 WHERE id = 0");
            !is_left(self.broker())
        });
    }

    fn disturb(&mut self, disturbance: Disturbance) {
        eprintln!("{disturbance:?}");
        match disturbance {
            Disturbance::Migration => {
                let sql = self.history.migration();
                eprintln!("  {sql}");
                self.commit(&sql);
            }
            Disturbance::LargeTransaction => {
                let sql = self.history.large_transaction();
                self.commit(&sql);
            }
            Disturbance::SourceKill => {
                self.source = None;
                self.transact();
                self.source = Some(self.rig.spawn("source"));
            }
            Disturbance::WorkerKill => {
                self.worker = None;
                self.transact();
                self.await_compaction();
                self.start_worker();
            }
            Disturbance::BrokerKill => {
                // A worker that has never reached its cluster takes an outage for a wrong address.
                logs(self.source.as_mut().unwrap(), "connector: connected");
                self.rig.broker.restart();
            }
            Disturbance::NewView => {
                self.settle();
                let view = DIRECT[self.history.rng.usize(2..DIRECT.len())];
                self.query(&format!("DROP MATERIALIZED VIEW {}", view.0))
                    .unwrap();
                self.create(view);
            }
        }
    }

    /// Compares a view with PostgreSQL, for its owner and for a user who may only read its topic.
    fn compare(&mut self, name: &str) {
        let (expected, sql) = (
            self.database.run(&original(name)).unwrap(),
            format!("SELECT * FROM {name}"),
        );
        let mut last = None;
        wait_until(&format!("`{name}` has {expected:?}"), || {
            let found = self.query(&sql);
            if found.as_ref() != Ok(&expected) && last.replace(found.clone()) != last {
                eprintln!("`{name}` has {found:?}");
            }
            found.as_ref() == Ok(&expected)
        });

        self.broker()
            .admin(&format!("acl allow alice read --topic {name}"));
        let shell = format!(
            "sql -b {} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=alice -X sasl.password=secret -o csv -e",
            self.broker().sasl_address
        );
        let rows = Process::spawn(self.rig.workspace.command(&shell).arg(sql)).succeeds();
        assert_eq!(normalized(rows.lines().skip(1)), expected.0, "{name}");
    }
}

#[test]
fn every_read_of_a_view_is_a_result_that_postgres_has_had() {
    let number = |name| std::env::var(name).map_or(0, |it| it.parse().unwrap());
    let (mut bank, started) = (Bank::start(number("FLOW_VIEWS_SEED")), Instant::now());
    DIRECT
        .into_iter()
        .chain(CHAINED)
        .for_each(|it| bank.create(it));
    for table in &TABLES[..2] {
        bank.broker()
            .admin(&format!("topic alter bank.public.{table} {COMPACTION}"));
    }

    let mut disturbances = [
        Disturbance::Migration,
        Disturbance::LargeTransaction,
        Disturbance::SourceKill,
        Disturbance::WorkerKill,
        Disturbance::BrokerKill,
        Disturbance::NewView,
    ];
    loop {
        bank.history.rng.shuffle(&mut disturbances);
        for disturbance in disturbances {
            bank.transact();
            bank.disturb(disturbance);
            bank.transact();
            if bank.history.rng.u8(..3) > 0 {
                bank.settle();
            }
        }
        if started.elapsed() >= Duration::from_secs(number("FLOW_VIEWS_SECONDS")) {
            break;
        }
    }

    bank.settle();
    DIRECT
        .into_iter()
        .chain(CHAINED)
        .for_each(|it| bank.compare(it.0));
    eprintln!(
        "reads without a notice: {:?}",
        bank.expected.each_ref().map(|it| it.checked_reads)
    );
}

#[test]
fn a_new_view_starts_from_the_current_rows() {
    let mut bank = Bank::start(0);
    bank.rig.values("bank.public.accounts", 12);
    for km in [0, 7, 0, 4] {
        bank.commit(&format!("UPDATE accounts SET km = {km}, balance = {km}"));
    }
    bank.commit("DELETE FROM accounts WHERE id = 12");
    bank.rig.values("bank.public.accounts", 5 * 12 + 2);

    for view in [DIRECT[3], DIRECT[4]] {
        bank.create(view);
        bank.compare(view.0);
    }
    let has_value = bank.broker().read("copied", |it| it.value.is_some());
    assert_eq!(has_value.iter().filter(|it| **it).count(), 11);
}

#[test]
fn a_view_says_that_it_has_yet_to_follow_another_type_or_key() {
    let mut bank = Bank::start(0);
    let query = "SELECT count(*) AS n, sum(km / 2) AS half, count(DISTINCT score) AS scores FROM {accounts}";
    bank.create(("halves", query));
    for (change, id) in [
        ("ALTER km TYPE float8", 13),
        // The earlier values do not fit this type.
        ("ALTER score TYPE timestamptz USING to_timestamp(score)", 14),
        (
            "DROP CONSTRAINT accounts_pkey, ADD PRIMARY KEY (id, region)",
            1,
        ),
    ] {
        let query = query.replace(['{', '}'], "");
        let old = bank.database.run(&query).unwrap();
        let migration = format!(
            "ALTER TABLE accounts {change}; INSERT INTO accounts VALUES ({id}, 'new', 0, NULL, 3); {query}"
        );
        let new = bank.database.run(&migration).unwrap();
        watch_until(&format!("the view has followed {change}"), || {
            // The view has no topic for a moment while that is replaced.
            bank.query("SELECT * FROM halves").is_ok_and(|read| {
                assert!(
                    read == old || read == new || !read.1.is_empty(),
                    "{change}: {read:?}"
                );
                read == new
            })
        });
    }
}
