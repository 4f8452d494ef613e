#!/usr/bin/env bash
# Checks licences, bans, sources and advisories of all dependencies against deny.toml.
set -euo pipefail

# conda-forge's build saves minutes of compiling.
home=${XDG_CACHE_HOME:-$HOME/.cache}/coffer/deny
PATH=$PATH:$home/bin
if ! command -v cargo-deny >/dev/null && command -v micromamba >/dev/null; then
  micromamba create -y -q -p "$home" -c conda-forge cargo-deny >/dev/null || true
fi
if ! command -v cargo-deny >/dev/null; then
  echo "check: installing cargo-deny"
  # In its own target directory, because its features differ. Not optimized, because it runs for seconds.
  CARGO_TARGET_DIR="${CARGO_TARGET_DIR}-tools" cargo install --quiet --locked --debug cargo-deny
fi
cargo deny --log-level error check licenses bans sources

# The advisory database is a Git repository. Offline, the check continues with a warning.
if ! cargo deny --log-level error check advisories 2>/tmp/coffer-advisories.$$; then
  if grep -qiE 'fetch|connect|resolve|clone|network' /tmp/coffer-advisories.$$; then
    echo "check: advisories NOT checked: the advisory database is unreachable" >&2
  else
    cat /tmp/coffer-advisories.$$ >&2
    rm -f /tmp/coffer-advisories.$$
    exit 1
  fi
fi
rm -f /tmp/coffer-advisories.$$
