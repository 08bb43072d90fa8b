#!/usr/bin/env bash
# Flink and thalweg-flow each write the same rows in the format `protobuf`, and each reads both topics. All results must be equal.
# Needs THALWEG_BIN and THALWEG_FLOW_BIN as absolute paths, Maven and JDK 17. Everything listens on loopback.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
scratch=$(mktemp -d)
trap 'jobs -pr | xargs -r kill; wait; rm -rf "$scratch"' EXIT
cd "$scratch"

protobuf=4.32.1
flink=$(sed -n 's|.*<flink.version>\(.*\)<.*|\1|p' "$here/pom.xml")
platform=$(uname -s | sed 's/Linux/linux/; s/Darwin/osx/')-$(uname -m | sed 's/aarch64\|arm64/aarch_64/')
mvn -B -q -f "$here/pom.xml" dependency:build-classpath -Dmdep.outputFile="$scratch/classpath"
for artifact in "org.apache.flink:flink-protobuf:$flink" com.google.protobuf:{protobuf-java:$protobuf,protoc:$protobuf:exe:$platform}; do
    mvn -B -q dependency:copy -Dartifact="$artifact" -DoutputDirectory=lib
done
mkdir -p classes google/protobuf
jar --extract --file "lib/protobuf-java-$protobuf.jar" google/protobuf/timestamp.proto
chmod +x lib/protoc-*
lib/protoc-* -I "$here" -I . --java_out classes "$here/event.proto"
javac -cp 'lib/*' -d classes classes/com/example/*.java

servers=127.0.0.1:${THALWEG_PORT:-24110}
"$THALWEG_BIN" start --data data --override "listeners=PLAINTEXT://$servers" --override thalweg.metrics.listener= >broker.log 2>&1 &

columns="id INT, big BIGINT, note STRING, name STRING, data BYTES, state STRING, code INT, place ROW<city STRING, \`floor\` INT>,
    words ARRAY<STRING>, places ARRAY<ROW<city STRING, \`floor\` INT>>, tags MAP<STRING, DOUBLE>, created ROW<\`seconds\` BIGINT, nanos INT>,
    yes BOOLEAN, share FLOAT"
cat >rows.json <<'END'
{"id":1}
{"id":0,"big":0,"note":"","name":"","state":"NEW","place":{},"words":[],"tags":{},"yes":false}
{"id":-3,"big":-1,"note":"é","name":"n","data":"AP8=","state":"PAID","code":1,"place":{"city":"c","floor":0},"words":["a",null],"places":[{"city":"d"},null],"tags":{"k":1.5},"created":{"seconds":-1,"nanos":5},"share":0.25}
END

# table ENGINE NAME TOPIC READS_DEFAULTS
table() {
    local schema=
    [ "$1" = flink ] || schema=", 'protobuf.schema' = '$(tr -d '\n' <"$here/event.proto")'"
    echo "CREATE TABLE $2 ($columns) WITH ('connector' = 'kafka', 'topic' = '$3', 'properties.bootstrap.servers' = '$servers',
        'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset', 'format' = 'protobuf',
        'protobuf.message-class-name' = 'com.example.Event', 'protobuf.write-null-string-literal' = 'null',
        'protobuf.read-default-values' = '$4'$schema);"
}
file() { echo "CREATE TABLE $1 ($columns) WITH ('connector' = 'filesystem', 'path' = '$scratch/$2', 'format' = 'json');"; }

for engine in flink flow; do
    { echo "SET 'parallelism.default' = '1';"; file input rows.json; table $engine own $engine false; echo "INSERT INTO own SELECT * FROM input;"; } >write-$engine.sql
    echo "SET 'parallelism.default' = '1';" >read-$engine.sql
    for topic in flink flow; do
        for defaults in false true; do
            name=${topic}_$defaults
            { table $engine "from_$name" $topic $defaults; file "to_$name" "$defaults/$engine-reads-$topic"; } >>read-$engine.sql
            echo "INSERT INTO to_$name SELECT * FROM from_$name;" >>read-$engine.sql
        done
    done
done
"$THALWEG_BIN" -b "$servers" cluster health --wait >/dev/null
"$THALWEG_FLOW_BIN" run write-flow.sql --postgres off --arrow off
printf '%s\n' write-flink.sql read-flink.sql |
    java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$scratch" -Dfile.encoding=UTF-8 -cp "$(cat classpath):lib/*:classes" "$here/ScriptRunner.java"
"$THALWEG_FLOW_BIN" run read-flow.sql --postgres off --arrow off

for defaults in false true; do
    [ "$(cat $defaults/flink-reads-flink/part-* | wc -l)" -eq 3 ]
    for result in "$defaults"/*; do
        diff --label "$defaults/flink-reads-flink" --label "$result" -u <(cat $defaults/flink-reads-flink/part-*) <(cat "$result"/part-*) || differs=1
    done
done
[ -z "${differs:-}" ] && echo "Flink $flink and thalweg-flow agree."
