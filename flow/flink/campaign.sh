#!/usr/bin/env bash
# Runs random queries on thalweg-flow, on SQLite and on Flink, and shrinks the first that is wrong.
#   campaign.sh [CASES [RECORDING]]   2,000 cases by default; RECORDING keeps what Flink gave
#   campaign.sh --patterns [CASES [RECORDING]]   the same for MATCH_RECOGNIZE, which SQLite lacks
set -euo pipefail
exports=random::a_job_ends_with_the_batch_result
compares=random::a_job_ends_with_the_result_that_flink
if [ "${1:-}" = --patterns ]; then
    exports=random::patterns::most_patterns_match
    compares=random::patterns::matches_are_those_that_flink
    shift
fi
here=$(cd "$(dirname "$0")" && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
recording=$(realpath -m "${2:-$scratch/recording}")
engine_test() {
    "$here/../../scripts/flow.sh" cargo test --locked --test engine -- --nocapture "$1"
}

mkdir "$scratch/cases"
FLOW_SEEDS=${1:-2000} FLOW_EXPORT=$scratch/cases engine_test "$exports"

if [ -z "${FLINK_CLASSPATH:-}" ]; then
    mvn -B -q -f "$here/pom.xml" dependency:build-classpath -Dmdep.outputFile="$scratch/classpath"
    FLINK_CLASSPATH=$(cat "$scratch/classpath")
fi
(cd "$scratch" && java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:ReservedCodeCacheSize=200m -Xms2g -Xmx2g -Xmn1g \
    -Djava.io.tmpdir="$scratch" -Duser.timezone=UTC -cp "$FLINK_CLASSPATH" "$here/RandomQueries.java" cases) >"$recording"
FLOW_RECORDING=$recording engine_test "$compares"
