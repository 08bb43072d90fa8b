#!/usr/bin/env bash
# Tests the Helm chart on a real kubelet, and the units under a real systemd: deploy/test-chart.sh [PART…]
# The parts are values, kubernetes, upgrade and systemd, and all but the first need what rigs/README.md lists.
# It builds the programs unless THALWEG_BIN and THALWEG_FLOW_BIN are set. THALWEG_PREVIOUS_BIN is the broker before the chart's upgrade.
set -euo pipefail
cd "$(dirname "$0")/.."
export RIG_HOME=${RIG_HOME:-${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/rigs} RIG_CPU_SHARES=${RIG_CPU_SHARES:-4096}
rigs=$PWD/deploy/rigs
[ $# -gt 0 ] || set -- values kubernetes upgrade systemd

if [ "$*" != values ] || ! command -v helm >/dev/null; then "$rigs/setup.sh"; fi
if [ "$*" != values ]; then
    target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
    [ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
    [ -n "${THALWEG_FLOW_BIN:-}" ] || scripts/flow.sh cargo build --locked --bin thalweg-flow --target-dir "$target"
    install -D --strip "${THALWEG_BIN:-$target/debug/thalweg}" "$RIG_HOME/share/bin/thalweg"
    install --strip "${THALWEG_FLOW_BIN:-$target/debug/thalweg-flow}" "$RIG_HOME/share/bin/thalweg-flow"
    trap 'for rig in docker kubernetes systemd; do "$rigs/$rig.sh" down; done' EXIT
fi

start_kubernetes() {
    "$rigs/docker.sh" up
    "$rigs/docker.sh" images "$PWD" "$RIG_HOME"/share/bin/thalweg{,-flow}
    "$rigs/docker.sh" run env THALWEG_IMAGE=previous docker/build.sh "${THALWEG_PREVIOUS_BIN:-$RIG_HOME/share/bin/thalweg}"
    "$rigs/docker.sh" run docker save --output "$RIG_HOME/previous.tar" previous:latest
    "$rigs/docker.sh" down
    rm -rf "$RIG_HOME/docker"
    "$rigs/kubernetes.sh" up
    for images in images previous; do "$rigs/kubernetes.sh" import "$RIG_HOME/$images.tar"; done
    has_kubernetes=yes
}

for part in "$@"; do
    case $part in
        values) PATH=$PATH:$RIG_HOME/tools/bin bash deploy/tests/values.sh ;;
        kubernetes | upgrade)
            [ -n "${has_kubernetes:-}" ] || start_kubernetes
            "$rigs/kubernetes.sh" run bash "deploy/tests/$part.sh"
            ;;
        systemd) bash deploy/tests/systemd.sh ;;
        *) echo "error: there is no part '$part'" >&2 && exit 2 ;;
    esac
done
