# shellcheck shell=bash
# Sourced by the tests, which call docker-compose. Docker's own packages have it only as a plugin.
if ! command -v docker-compose >/dev/null && docker compose version >/dev/null 2>&1; then
    docker-compose() { docker compose "$@"; }
fi
