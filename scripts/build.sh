#!/usr/bin/env bash
# Builds Coffer, and prints the progress of long builds. It estimates no time: a few crates take most of it, in an order that varies.
#
#   scripts/build.sh [ARGUMENTS OF CARGO BUILD]
#   scripts/build.sh --cold    builds in an empty folder, and prints the slowest steps
set -euo pipefail
cd "$(dirname "$0")/.."

cold=no
if [ "${1:-}" = --cold ]; then
  cold=yes
  set -- --bin=coffer --timings
  CARGO_TARGET_DIR=$(mktemp -d "${TMPDIR:-/tmp}/coffer-cold.XXXXXX")
  export CARGO_TARGET_DIR CCACHE_DISABLE=1
  trap 'rm -rf "$CARGO_TARGET_DIR"' EXIT
  cargo fetch --quiet --locked
fi

# Prints the crates whose compiler or build script runs.
running_steps() {
  { pgrep -a -g 0 'rustc|build_script' 2>/dev/null || true; } |
    sed -n -e 's/.*--crate-name \([^ ]*\).*/\1/p' -e 's|.*/\([^/]*\)/[0-9a-f]*/out/build_script_[a-z]*$|\1|p' |
    sed -e 's/^coffer-storage$/RocksDB/' -e '/^build_script/d' | sort -u | xargs
}

crates=0 printed=0 success=no
SECONDS=0
while :; do
  code=0
  IFS= read -r -t 5 line || code=$?
  [ "$code" = 0 ] || [ "$code" -gt 128 ] || break
  case $line in
    *'"success":true'*) success=yes ;;
    *'"kind":["custom-build"]'*) ;;
    *'"reason":"compiler-artifact"'*) crates=$((crates + 1)) ;;
  esac
  [ $((SECONDS - printed)) -ge 20 ] || continue
  printed=$SECONDS steps=$(running_steps)
  printf '  %d:%02d elapsed, %d crates done%s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$crates" "${steps:+, compiling $steps}"
done < <(exec cargo build --quiet --message-format=json-render-diagnostics "${@:---bin=coffer}")
[ $success = yes ] || exit 1

if [ $cold = yes ]; then
  printf 'built %d crates in %d:%02d on %s cores; slowest steps:\n' "$crates" $((SECONDS / 60)) $((SECONDS % 60)) "$(nproc)"
  # The table of Cargo's report is sorted by duration. Its first columns are the rank, the step and the seconds.
  awk -F '[<>]' '/<td>[0-9]+\.<\/td>/ && shown++ < 15 { getline; step = $3; getline; printf "%8s  %s\n", $3, step }' \
    "$CARGO_TARGET_DIR/cargo-timings/cargo-timing.html"
fi
