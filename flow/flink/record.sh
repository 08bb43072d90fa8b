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
"$here/functions/build.sh" "$FLINK_CLASSPATH"
if [[ udf_python.sql =~ ${1:-} ]]; then
    # Flink runs the `python` of the path, which needs PyFlink with all its dependencies.
    if [ -z "${PYFLINK_VENV:-}" ]; then
        PYFLINK_VENV=$scratch/venv
        python3 -m venv "$PYFLINK_VENV"
        "$PYFLINK_VENV/bin/pip" install --quiet --requirement "$here/functions/requirements.txt"
    fi
    PATH=$PYFLINK_VENV/bin:$PATH
    FLINK_CLASSPATH+=:$(echo "$PYFLINK_VENV"/lib/python*/site-packages/pyflink/opt/flink-python-*.jar)
fi
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$scratch"
    --add-opens=java.base/java.nio=ALL-UNNAMED
    -Duser.timezone=UTC -Duser.language=en -Duser.country=US -Dfile.encoding=UTF-8)
"${java[@]}" "$here/RandomExpressions.java" "$here/cases" "${FLOW_SEEDS:-6}"
"${java[@]}" -cp "$FLINK_CLASSPATH" "$here/Recorder.java" "$here" "${1:-}"
