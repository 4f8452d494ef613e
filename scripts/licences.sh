#!/usr/bin/env bash
# Checks licences, bans, sources and advisories of all dependencies against deny.toml.
#
#   scripts/licences.sh [WORKSPACE]    by default this checkout
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/servers.sh deny
. scripts/requirements.sh
cd "${1:-.}"

cargo deny --log-level error check licenses bans sources

# The advisory database is a Git repository. Fetching is a step of its own, so that no failure of the check can pass for one of the network.
if cargo deny --log-level error fetch db; then
  cargo deny --log-level error check --disable-fetch advisories
else
  echo "check: advisories NOT checked: the advisory database is unreachable" >&2
fi
