#!/usr/bin/env bash
# Builds thalweg and installs it in cargo's bin directory.
#   scripts/install.sh [--edge] [OPTIONS OF CARGO INSTALL]    --edge leaves out tiered storage
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/setup.sh build
options=(--locked --path broker)
for option in "$@"; do
    if [ "$option" = --edge ]; then
        # The profile of the shipped binary, for which the size limit holds.
        options+=(--no-default-features --profile dist)
    else
        options+=("$option")
    fi
done
cargo install "${options[@]}"
