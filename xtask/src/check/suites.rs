//! The worker's process tests that need an outside system, and the changes that select them.
//!
//! Every list has prefixes of names or of paths, separated by white space.

use super::inventory::{Group, Test};
use super::source::{Change, Source};

/// The program that has these tests. A path that starts with `./` is in its folder.
pub(super) const PROGRAM: &str = "flow-worker::process";
const FOLDER: &str = "flow/worker/tests/process/";

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Suite {
    pub(super) name: &'static str,
    /// Whether `setup.sh test` installs all that it needs.
    pub(super) is_basic: bool,
    tests: &'static str,
    /// CI always runs these: one test for each peer.
    sample: &'static str,
    paths: &'static str,
}

/// A test belongs to the first suite that lists it.
const SUITES: &[Suite] = &[
    Suite {
        name: "mysql",
        is_basic: false,
        tests:
            "connectors::hosted::mysql_ connectors::jdbc_mysql:: connectors::jdbc_scans::mysql_
            connectors::histories::mysql_ connectors::histories::mariadb_
            connectors::cdc_tables::mysql:: connectors::cdc_tables::charsets::
            connectors::cdc_tables::hidden_writes:: connectors::cdc_tables::pipelines::
            connectors::cdc_tables::rereads::mysql_ connectors::held_tables::mariadb_
            connectors::cdc_tables::shards::shards_of_mariadb_ connectors::cdc_tables::exclusions::",
        sample: "connectors::cdc_tables::mysql::each_type_of_",
        paths: "flow/connectors/database/ flow/cdc/ scripts/mysql.sh",
    },
    Suite {
        name: "duckdb",
        is_basic: false,
        tests: "connectors::databases::duckdb_ connectors::cdc_values::duckdb_
            connectors::held_tables::a_compacted_",
        sample: "connectors::cdc_values::duckdb_rounds_",
        paths: "flow/connectors/database/ flow/cdc/",
    },
    Suite {
        name: "hosted-postgres",
        is_basic: false,
        tests: "connectors::pooler:: connectors::cdc_tables::failover:: connectors::harmless::",
        sample: "connectors::pooler::",
        paths: "flow/connectors/database/ flow/cdc/",
    },
    Suite {
        name: "iceberg",
        is_basic: false,
        tests: "iceberg:: random_edits::iceberg::",
        sample: "iceberg::sql_sink::a_table_keeps_its_comments_",
        paths: "flow/connectors/iceberg/ flow/connectors/database/ flow/connectors/files/ flow/cdc/
            examples/cdc-iceberg/ ./iceberg/ ./random_edits/",
    },
    Suite {
        name: "flink-functions",
        is_basic: false,
        tests: "flink_functions:: changes::flink_functions::",
        sample: "flink_functions::an_aggregate_needs_neither_",
        paths: "flow/udf/ flow/flink/functions/ flow/sql/ flow/expr/ ./flink ./changes/",
    },
    Suite {
        name: "jdbc-driver",
        is_basic: false,
        tests: "sql_tools::jdbc_",
        sample: "sql_tools::jdbc_",
        paths: "flow/query/ ./sql_tools/",
    },
    Suite {
        name: "kafka",
        is_basic: false,
        tests: "connectors::kafka::",
        sample: "connectors::kafka::records_go_",
        paths: "./connectors/kafka.rs",
    },
    Suite {
        name: "s3",
        is_basic: false,
        tests: "connectors::s3:: connectors::s3_tables:: connectors::parquet::",
        sample: "connectors::s3_tables::objects_are_read_and_written_",
        paths: "flow/connectors/files/ crates/credentials/",
    },
    Suite {
        name: "opensearch",
        is_basic: false,
        tests: "connectors::search::opensearch_",
        sample: "connectors::search::opensearch_documents_follow_",
        paths: "flow/connectors/search/ scripts/opensearch.sh ./connectors/search.rs",
    },
    Suite {
        name: "graphite",
        is_basic: false,
        tests: "connectors::series::carbon_",
        sample: "connectors::series::carbon_",
        paths: "flow/connectors/services/ ./connectors/series.rs",
    },
    Suite {
        name: "postgres",
        is_basic: true,
        tests: "connectors::cdc connectors::jdbc connectors::histories:: connectors::hosted::
            connectors::databases:: changes::databases:: connectors::held_tables::postgres_
            connectors::held_tables::a_replacement_ connectors::held_tables::a_new_sink_
            connectors::held_tables::views_",
        sample: "connectors::cdc_tables::postgres::each_type_",
        paths: "flow/connectors/database/ flow/cdc/ flow/sql/ ./changes/",
    },
    Suite {
        name: "operators",
        is_basic: true,
        tests: "operators:: dataflows:: example::the_sensor_",
        sample: "operators::each_language_",
        paths: "flow/dataflow/ flow/guest/ flow/udf/ flow/engine/ flow/sql/ flow/expr/ flow/query/
            flow/connectors/database/ flow/connectors/services/ examples/sensor-anomalies/
            ./operators.rs ./dataflows",
    },
];

/// The tests that CI always runs cover these paths. A path that neither this list nor a suite has,
/// such as `Cargo.lock` or `flow/runtime/`, selects every suite.
const COVERED: &str =
    "README.md CHANGELOG.md CONTRIBUTING.md docs/ .github/ console/ deploy/ docker/
    .ci/ .config/build-limits.txt .config/costly-tests.txt xtask/src/ xtask/bench-load/ compat-tests/
    scripts/demo scripts/install.sh scripts/measure- scripts/previous-release.sh scripts/test
    broker/ consensus/ log/ smartmodule-host/ crates/api/ crates/cli/ crates/cluster/ crates/compat/
    crates/coordinator/ crates/fuzz/ crates/kerberos/ crates/link/ crates/metadata/ crates/planner/
    crates/replica/ crates/shared-features/ crates/sim/ crates/tiering/ crates/wire-json/
    flow/bench/ flow/worker/src/query/
    ./dev/ ./dialect/ ./guide.rs ./statements/ ./teams/ ./upgrade.rs ./upgraded_pool.rs";

/// Only the long tier runs these, because each starts many or slow programs.
const EXHAUSTIVE: &str = "
    connectors::cdc_tables::pipelines::random_ connectors::cdc_tables::pipelines::rarer_
    iceberg::catalogs::a_jdbc_catalog_in_mysql iceberg::catalogs::a_jdbc_catalog_in_sqlite
    iceberg::catalogs::a_rest_catalog iceberg::sql_sink::every_type iceberg::sql_source::options_";

/// Whether the text starts with one of the prefixes in the list.
pub(super) fn has(list: &str, text: &str) -> bool {
    list.split_whitespace()
        .any(|prefix| match prefix.strip_prefix("./") {
            Some(inner) => text
                .strip_prefix(FOLDER)
                .is_some_and(|it| it.starts_with(inner)),
            None => text.starts_with(prefix),
        })
}

/// The group of a test of [`PROGRAM`].
pub(super) fn group_of(name: &str) -> Group {
    if has(EXHAUSTIVE, name) {
        return Group::Exhaustive;
    }
    let suite = SUITES.iter().find(|suite| has(suite.tests, name));
    suite.map_or(Group::Worker, Group::Suite)
}

impl Suite {
    /// A changed path that selects the suite.
    pub(super) fn selected_by<'a>(&self, change: &'a Change) -> Option<&'a String> {
        let is_listed = |path| has(COVERED, path) || SUITES.iter().any(|it| has(it.paths, path));
        change
            .iter()
            .flatten()
            .find(|&path| has(self.paths, path) || !is_listed(path))
    }

    pub(super) fn always_runs(&self, test: &str) -> bool {
        has(self.sample, test)
    }
}

/// The prefixes that match no test or file, as after a rename.
pub(super) fn stale_entries(tests: &[Test], source: &Source) -> Vec<String> {
    let names = SUITES
        .iter()
        .flat_map(|it| [it.tests, it.sample])
        .chain([EXHAUSTIVE]);
    let names = names.flat_map(str::split_whitespace).filter(|prefix| {
        !tests
            .iter()
            .any(|test| test.program == PROGRAM && has(prefix, &test.name))
    });
    let paths = SUITES.iter().map(|suite| suite.paths).chain([COVERED]);
    let paths = paths
        .flat_map(str::split_whitespace)
        .filter(|prefix| !source.paths().any(|path| has(prefix, path)));
    names
        .chain(paths)
        .map(|prefix| format!("{}: nothing matches {prefix}", file!()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_selects_its_suites_and_an_unlisted_one_all() {
        let all: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
        for (path, expected) in [
            ("broker/src/main.rs", &[][..]),
            ("docs/sql.md", &[]),
            ("flow/connectors/search/src/lib.rs", &["opensearch"]),
            ("flow/worker/tests/process/iceberg/lake.rs", &["iceberg"]),
            ("flow/worker/tests/process/harness.rs", &all),
            ("Cargo.lock", &all),
            ("a/new/folder.rs", &all),
        ] {
            let change = Some([path.to_owned()].into());
            let selected = SUITES.iter().filter(|it| it.selected_by(&change).is_some());
            assert_eq!(
                Vec::from_iter(selected.map(|it| it.name)),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn each_sample_is_in_its_own_suite() {
        for suite in SUITES {
            for name in suite.sample.split_whitespace() {
                assert_eq!(group_of(name), Group::Suite(suite));
            }
        }
    }
}
