#!/usr/bin/env bash
# Records Flink's results for the cases whose name matches the argument, or for all.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
cp -R "$here/data" .

if [ -z "${FLINK_CLASSPATH:-}" ]; then
    mvn -B -q -f "$here/pom.xml" dependency:build-classpath -Dmdep.outputFile="$scratch/classpath"
    FLINK_CLASSPATH=$(cat classpath)
fi
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$scratch"
    -Duser.timezone=UTC -Duser.language=en -Duser.country=US -Dfile.encoding=UTF-8)
"${java[@]}" "$here/RandomExpressions.java" "$here/cases" "${FLOW_SEEDS:-6}"
"${java[@]}" -cp "$FLINK_CLASSPATH" "$here/Recorder.java" "$here" "${1:-}"
