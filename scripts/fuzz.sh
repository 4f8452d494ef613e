#!/usr/bin/env bash
# Fuzzes the parsers with libFuzzer. Inputs that crash a target are stored in its folder; after the fix, add them to tests/fuzz/seeds.
#
#   scripts/fuzz.sh [SECONDS [TARGET...]]    SECONDS for each target, by default 60; without TARGET, runs all
#
# In tests/fuzz, `cargo fuzz run --fuzz-dir . TARGET` does the same, but compiles all dependencies again.
set -euo pipefail
cd "$(dirname "$0")/.."

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/target}
seconds=${1:-60}; shift || true
if [ $# = 0 ]; then set -- tests/fuzz/targets/*.rs; set -- "${@##*/}"; set -- "${@%.rs}"; fi

RUSTC_WORKSPACE_WRAPPER=$PWD/tests/fuzz/rustc.sh cargo build --quiet --package coffer-fuzz "${@/#/--bin=}"
CARGO_TARGET_DIR=$(realpath "$CARGO_TARGET_DIR")
# Like tests, the targets find their samples relative to the folder of a crate.
cd tests/fuzz
for target in "$@"; do
  output="$CARGO_TARGET_DIR/fuzz/$target"
  mkdir -p "$output/inputs"
  echo "== $target"
  "$CARGO_TARGET_DIR/debug/$target" "$output/inputs" "seeds/$target" -artifact_prefix="$output/" \
    -max_total_time="$seconds" -timeout=5 -rss_limit_mb=2048 -verbosity=0 -print_final_stats=1
done
