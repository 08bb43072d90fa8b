//! Random `MATCH_RECOGNIZE` queries, run with restarts and compared with Flink.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::{env, fs};

use fastrand::Rng;
use flow_model::{Row, Value, Zone};

use super::flink;
use super::history::Cells;
use crate::job::{ByKey, Job};

const TABLE: &str = "CREATE TABLE s1 (a BIGINT, b BIGINT, c BIGINT, ts TIMESTAMP(3),
    WATERMARK FOR ts AS ts - INTERVAL '2' SECOND);";
const VARIABLES: [&str; 5] = ["P", "Q", "R", "S", "T"];
const REQUIRED: [&str; 10] = [
    "", "", "", "{2}", "+?", "{1,3}?", "{2,}?", "+", "{1,2}", "{2,}",
];
const OPTIONAL: [&str; 5] = ["?", "*?", "{0,2}?", "*", "{0,3}"];

/// `#` is the variable that is defined or measured, and `@` any variable.
const CONDITIONS: [&str; 16] = [
    "#.b < 3",
    "#.b > 1",
    "#.b <> 2",
    "b IN (0, 3, 4)",
    "#.b IS NOT NULL",
    "#.b >= COALESCE(@.b, 2)",
    "NOT #.b = FIRST(b, 1) OR b = 1",
    "LAST(#.b, 1) IS NULL OR #.b <= LAST(#.b, 1)",
    "LAST(b, 2) > 1 OR b < 2",
    "b > PREV(b) OR b = 0",
    "#.b >= FIRST(#.b)",
    "SUM(#.b) < 7",
    "AVG(b) >= 2",
    "COUNT(@.b) < 3 AND b > 0",
    "COUNT(*) < 5",
    "MAX(@.b) > 2 OR #.b < 2",
];
const MEASURES: [&str; 7] = [
    "#.c",
    "FIRST(#.c)",
    "FIRST(#.c, 1)",
    "LAST(#.c - #.b, 1)",
    "SUM(#.b * 2)",
    "MIN(#.b)",
    "AVG(#.c)",
];

fn pick<'a>(random: &mut Rng, choices: &[&'a str]) -> &'a str {
    choices[random.usize(..choices.len())]
}

fn query(random: &mut Rng) -> String {
    let names = &VARIABLES[..random.usize(2..=5)];
    // Flink wants a variable that is not optional, and no greedy quantifier at the end.
    let required = random.usize(..names.len());
    let (mut pattern, mut definitions) = (String::new(), Vec::new());
    let mut measures = "FIRST(c) AS first_row, c AS last_row".to_owned();
    let mut skips = vec!["PAST LAST ROW".to_owned(), "TO NEXT ROW".to_owned()];
    for (index, name) in names.iter().enumerate() {
        let is_optional = index != required && random.u8(..3) == 0;
        let quantifiers = match (is_optional, index + 1 == names.len()) {
            (false, false) => &REQUIRED[..],
            (false, true) => &REQUIRED[..7],
            (true, false) => &OPTIONAL[..],
            (true, true) => &OPTIONAL[..3],
        };
        write!(pattern, "{name}{} ", pick(random, quantifiers)).unwrap();
        if index > required && !is_optional {
            skips.push(format!("TO {} {name}", pick(random, &["FIRST", "LAST"])));
        }
        if index == required || random.u8(..8) > 0 {
            let condition = pick(random, &CONDITIONS).replace('@', pick(random, names));
            definitions.push(format!("{name} AS {}", condition.replace('#', name)));
        }
        let measure = pick(random, &MEASURES).replace('#', name);
        write!(
            measures,
            ", COUNT({name}.c) AS n{index}, {measure} AS m{index}"
        )
        .unwrap();
    }

    let order = pick(random, &["", "", ", b DESC", ", b, c DESC"]);
    let skip = random.choice(skips).unwrap();
    let within = pick(
        random,
        &[
            "",
            "",
            "WITHIN INTERVAL '4' SECOND",
            "WITHIN INTERVAL '9' SECOND",
        ],
    );
    format!(
        "SELECT * FROM s1 MATCH_RECOGNIZE (PARTITION BY a ORDER BY ts{order} MEASURES {measures} \
         AFTER MATCH SKIP {skip} PATTERN ({pattern}) {within} DEFINE {})",
        definitions.join(", ")
    )
}

struct Case {
    query: String,
    /// Key, value and number, with a time. They are out of order and share times, but none is late.
    rows: Vec<(Cells, i64)>,
    /// The job's rows, sorted. None if the query is refused.
    result: Option<Vec<String>>,
}

impl Case {
    fn run(seed: u64) -> Self {
        let random = &mut Rng::with_seed(seed);
        let query = query(random);
        let rows = Vec::from_iter((0..150).map(|number| {
            let key = Some(random.i64(0..6)).filter(|key| *key > 0);
            let value = Some(random.i64(0..5)).filter(|_| random.u8(..15) > 0);
            (
                [key, value, Some(number)],
                (number / 6 + random.i64(1..3)) * 1_000,
            )
        }));

        let Ok(plan) = flow_sql::plan(&format!("{TABLE}{query}"), Zone::UTC, &ByKey, None, None)
        else {
            return Self {
                query,
                rows,
                result: None,
            };
        };
        let mut job = Job::of_plan(plan);
        job.slice_bytes = if random.bool() { 1 } else { usize::MAX };
        for chunk in rows.chunks(random.usize(1..20)) {
            let row = |([a, b, c], time): &(Cells, i64)| {
                Row::insert(vec![
                    (*a).into(),
                    (*b).into(),
                    (*c).into(),
                    Value::millis(*time),
                ])
            };
            job.push("s1", &Vec::from_iter(chunk.iter().map(row)));
            if random.u8(..4) == 0 {
                job.restart(random.usize(1..4));
            }
        }
        let cells = |row: String| row.replace(['+', 'I', '[', ' ', ']'], "");
        let mut result = Vec::from_iter(job.finish().into_iter().map(cells));
        result.sort();
        if query.contains("WITHIN") {
            assert_eq!(job.flush(), 0, "state is left by {query}");
        }
        Self {
            query,
            rows,
            result: Some(result),
        }
    }

    /// As [`flink::describe`].
    fn describe(&self) -> String {
        let mut text = format!("delay\t2\nsql\t{}\n", self.query);
        for (cells, time_ms) in &self.rows {
            writeln!(text, "s1\t{}", flink::json(Some(*cells), *time_ms)).unwrap();
        }
        text
    }
}

/// `FLOW_SEEDS` is the number of cases. With `FLOW_EXPORT`, they are also written to that folder.
#[test]
fn most_patterns_match_and_those_with_a_time_limit_leave_no_state() {
    let count = env::var("FLOW_SEEDS").map_or(30, |count| count.parse().unwrap());
    let mut with_rows = 0;
    for seed in 0..count {
        let case = Case::run(seed);
        with_rows += u64::from(case.result.as_ref().is_some_and(|rows| !rows.is_empty()));
        if let Some(folder) = env::var_os("FLOW_EXPORT") {
            fs::write(Path::new(&folder).join(seed.to_string()), case.describe()).unwrap();
        }
    }
    println!("{with_rows} of {count} patterns have matches");
    assert!(with_rows * 2 > count);
}

/// `FLOW_RECORDING` names the results of a campaign.
#[test]
fn matches_are_those_that_flink_has_recorded() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../flink/random_patterns.out");
    let recordings = flink::read(&env::var_os("FLOW_RECORDING").map_or(sample, PathBuf::from));
    assert!(!recordings.is_empty());

    let mut different = Vec::new();
    for (seed, recording) in recordings {
        let case = Case::run(seed);
        let is_current = flink::digest(&case.describe()) == recording.case;
        assert!(
            is_current,
            "the generator has changed; record its cases again"
        );
        let result = case.result.as_ref().map(flink::digest_of_table);
        if result.as_deref().unwrap_or("FAILED") != recording.stream {
            different.push(format!("{seed}: {}", case.query));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}
