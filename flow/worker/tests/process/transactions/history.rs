//! The tables of a bank, views over them, and seeded transactions and migrations.

use fastrand::Rng;

pub(super) const TABLES: [&str; 3] = ["accounts", "payments", "notes"];
pub(super) const SCHEMA: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, region text, balance numeric(20, 2), score float8, km int);
    CREATE TABLE payments (id int PRIMARY KEY, account int, amount numeric(20, 2));
    CREATE TABLE notes (account int, stars int); ALTER TABLE notes REPLICA IDENTITY FULL;
    INSERT INTO accounts SELECT n, 'r' || n % 3, 100, n / 4.0, n FROM generate_series(1, 12) n";

/// The views directly over captured tables, whose names are in braces.
pub(super) const DIRECT: [(&str, &str); 6] = [
    ("regions", "SELECT region, count(*) AS n, sum(balance) AS total, round(avg(balance), 3) AS mean, sum(score) AS score FROM {accounts} GROUP BY region"),
    ("worth", "SELECT a.id, a.region, a.balance + coalesce(p.paid, 0) AS worth, p.n FROM {accounts} a
        LEFT JOIN (SELECT account, sum(amount) AS paid, count(*) AS n FROM {payments} GROUP BY account) p ON p.account = a.id"),
    ("ranks", "SELECT id, rank() OVER (ORDER BY balance DESC) AS place FROM {accounts}"),
    ("paces", "SELECT id, balance, 100 / km AS pace FROM {accounts} WHERE score >= 1"),
    ("copied", "SELECT id, balance FROM {accounts}"),
    ("ratings", "SELECT region, sum(stars) AS stars, max(balance) AS richest FROM {notes} n JOIN {accounts} a ON n.account = a.id GROUP BY region"),
];
pub(super) const CHAINED: [(&str, &str); 2] = [
    (
        "summary",
        "SELECT r.region, r.total, sum(w.worth) AS worth FROM regions r JOIN worth w ON r.region = w.region GROUP BY r.region, r.total",
    ),
    (
        "overall",
        "SELECT count(*) AS n, sum(worth - total) AS paid FROM summary",
    ),
];

pub(super) const CORRECTION: &str =
    "UPDATE accounts SET km = 4 WHERE km = 0; UPDATE accounts SET score = 1 WHERE score > 1e9;
    UPDATE accounts SET balance = 4.19 WHERE balance > 1e12";

/// The source of the statements. Each text that it returns runs as one transaction.
pub(super) struct History {
    pub(super) rng: Rng,
    payments: i64,
    migrations: usize,
}

impl History {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            payments: 0,
            migrations: 0,
        }
    }

    pub(super) fn transaction(&mut self) -> String {
        Vec::from_iter((0..self.rng.u8(1..4)).map(|_| self.change())).join("; ")
    }

    fn change(&mut self) -> String {
        let [a, b] = [(); 2].map(|()| self.rng.u8(1..16));
        let amount = format!("{}.{:02}", self.rng.u8(..50), self.rng.u8(..100));
        let set = |assignment: &str| format!("UPDATE accounts SET {assignment} WHERE id = {a}");
        let withdrawal = set(&format!("balance = balance - {amount}"));
        self.payments += 1;
        match self.rng.u8(..24) {
            0..5 => format!(
                "{withdrawal}; UPDATE accounts SET balance = balance + {amount} WHERE id = {b}"
            ),
            5..10 => format!(
                "INSERT INTO payments VALUES ({}, {a}, {amount}); {withdrawal}",
                self.payments
            ),
            10 => format!(
                "DELETE FROM payments WHERE account = {a}; DELETE FROM accounts WHERE id = {a}"
            ),
            11..14 => format!(
                "INSERT INTO accounts VALUES ({a}, 'r{}', {amount}, {b}.25, {b}) ON CONFLICT (id) DO UPDATE SET region = excluded.region",
                b % 4
            ),
            14 => {
                set(&format!("id = {b}"))
                    + &format!(" AND NOT EXISTS (SELECT FROM accounts WHERE id = {b})")
            }
            15 | 16 => format!("INSERT INTO notes VALUES ({a}, {b}), ({a}, {b}); {withdrawal}"),
            17 => format!(
                "DELETE FROM notes WHERE account = {a}; UPDATE notes SET stars = NULL WHERE account = {b}"
            ),
            18 => format!("{}; {}", set("km = 0"), set("km = 5")),
            19 | 20 => set([
                "km = 0",
                "score = 1e20",
                "balance = 1234567890123456",
                "score = NULL",
            ][self.rng.usize(..4)]),
            _ => CORRECTION.to_owned(),
        }
    }

    /// Replaces all payments by more than one fetch or one epoch of a small job holds.
    pub(super) fn large_transaction(&mut self) -> String {
        let first = self.payments + 1;
        self.payments += self.rng.i64(1_500..3_000);
        format!(
            "TRUNCATE payments; INSERT INTO payments SELECT n, n % 15, 0.01 FROM generate_series({first}, {}) n;
            UPDATE accounts SET balance = balance - 1",
            self.payments
        )
    }

    /// Returns a migration that leaves the results of the views as they are.
    pub(super) fn migration(&mut self) -> String {
        self.migrations += 1;
        let table = TABLES[self.rng.usize(..2)];
        match (self.migrations, self.rng.u8(..3)) {
            (1, _) => {
                self.payments += 3_000_000_000;
                "ALTER TABLE payments ALTER id TYPE bigint".to_owned()
            }
            (count @ ..12, 0) => format!(
                "ALTER TABLE accounts ALTER balance TYPE numeric({}, 2)",
                20 + count
            ),
            (count, 1) => format!(
                "ALTER TABLE {table} DROP COLUMN IF EXISTS added, ADD COLUMN added int DEFAULT {count}"
            ),
            _ => format!(
                "ALTER TABLE {table} DROP COLUMN IF EXISTS drawn, ADD COLUMN drawn float8 DEFAULT random()"
            ),
        }
    }
}
