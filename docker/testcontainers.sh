#!/usr/bin/env bash
# Has the unmodified Testcontainers modules for Java, Go, Python and Node start the image in the place of Kafka's; each writes a record
# and reads it.
#   docker/testcontainers.sh [LANGUAGE…]
# Installs the toolchains that are missing. What is built goes to $XDG_CACHE_HOME/thalweg/testcontainers.
set -euo pipefail
cd "$(dirname "$0")/testcontainers"
image="${THALWEG_IMAGE:-thalweg:latest}"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/testcontainers"
# The modules clean up with an image of their own, which may not be here; each program ends what it started.
export TESTCONTAINERS_RYUK_DISABLED=true
# The engine is on this machine, even where that is a container itself.
export TESTCONTAINERS_HOST_OVERRIDE="${TESTCONTAINERS_HOST_OVERRIDE:-localhost}"

need() {
    type -P "$1" >/dev/null && return
    shift
    local as_root=()
    [ "$(id -u)" -eq 0 ] || as_root=(sudo)
    "${as_root[@]}" apt-get update -qq
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}
quietly() { "$@" >"$cache/log" 2>&1 || { cat "$cache/log" >&2; return 1; }; }

java() {
    need javac default-jdk-headless
    need mvn maven
    quietly mvn -q -B -f java/pom.xml dependency:build-classpath "-Dmdep.outputFile=$cache/jars"
    quietly javac -encoding UTF-8 -cp "$(cat "$cache/jars")" -d "$cache/java" java/Substitute.java
    command java -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$cache/java:$(cat "$cache/jars")" Substitute "$image"
}
go() {
    type -P go >/dev/null || { echo "Go is missing: https://go.dev/dl has it" >&2; return 1; }
    (cd go && quietly command go build -o "$cache/substitute" .)
    "$cache/substitute" "$image"
}
python() {
    need python3 python3 python3-venv
    [ -x "$cache/python/bin/pip" ] || python3 -m venv "$cache/python"
    quietly "$cache/python/bin/pip" install -r python/requirements.txt
    "$cache/python/bin/python" -B python/substitute.py "$image" "$versioned"
}
node() {
    need npm nodejs npm
    mkdir -p "$cache/node"
    cp node/* "$cache/node"
    (cd "$cache/node" && quietly npm ci --ignore-scripts --no-audit --no-fund)
    command node "$cache/node/substitute.js" "$versioned"
}

mkdir -p "$cache"
# Two modules take the tag for a version of Confluent's image, and want a ZooKeeper before 8.0.
versioned="${image%:*}:8.1.0"
docker tag "$image" "$versioned"
languages=("$@")
[ $# -gt 0 ] || languages=(java go python node)
for language in "${languages[@]}"; do
    "$language"
done
echo "${#languages[@]} passed, 0 failed"
