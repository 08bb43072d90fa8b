#!/usr/bin/env bash
# Runs a throwaway OpenSearch on loopback, for tests and benchmarks. `setup.sh opensearch` installs it.
#   opensearch.sh DIRECTORY PORT [JAVA_OPTION…]   keeps its indexes in DIRECTORY
set -euo pipefail
installed="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/opensearch"
mkdir -p "$1"
cd "$1"

if [ ! -e config ]; then
    # It needs its own copy, as the user that it runs as may not be able to enter the cache.
    copy() { cp -al "$@" 2>/dev/null || cp -a --remove-destination "$@"; }
    mkdir -p home/modules home/plugins data logs config
    copy "$installed/lib" .
    copy "$installed"/libexec/opensearch/{agent,bin,lib} home
    copy "$installed/libexec/opensearch/modules/transport-netty4" home/modules
    cp "$installed"/libexec/opensearch/config/{log4j2.properties,opensearch.yml} config
fi

as_user=()
if [ "$(id -u)" -eq 0 ]; then
    # OpenSearch refuses to run as root.
    chmod o+x ..
    chown -R nobody data logs config
    as_user=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)
fi
exec "${as_user[@]}" lib/jvm/bin/java -Xms1g -Xmx1g -XX:+UseSerialGC "${@:3}" -javaagent:home/agent/opensearch-agent.jar \
    -Djava.io.tmpdir="$PWD/logs" -Dlog4j2.disable.jmx=true -Dopensearch.path.home="$PWD/home" -Dopensearch.path.conf="$PWD/config" \
    -Dopensearch.distribution.type=tar -cp "$PWD/home/lib/*" org.opensearch.bootstrap.OpenSearch \
    -Epath.data="$PWD/data" -Epath.logs="$PWD/logs" -Enetwork.host=127.0.0.1 -Ehttp.port="$2" -Etransport.port=0 \
    -Ediscovery.type=single-node -Ecluster.routing.allocation.disk.threshold_enabled=false
