#!/usr/bin/env bash
# Builds Coffer and prints the remaining time of long builds.
#
#   deploy/build.sh [ARGUMENTS OF CARGO BUILD]
#   deploy/build.sh --cold    builds in an empty folder, prints the slowest steps and stores all durations in deploy/build-steps
set -euo pipefail
cd "$(dirname "$0")/.."

# Each line has the seconds between the end of the previous step and the end of this one. Steps below one second are omitted.
durations=deploy/build-steps
cold=no
if [ "${1:-}" = --cold ]; then
  cold=yes; shift
  CARGO_TARGET_DIR=$(mktemp -d "${TMPDIR:-/tmp}/coffer-cold.XXXXXX")
  export CARGO_TARGET_DIR CCACHE_DISABLE=1
  trap 'rm -rf "$CARGO_TARGET_DIR"' EXIT
  cargo fetch --quiet --locked
fi

declare -A expected
remaining=0
own=0
while read -r seconds step; do
  expected[$step]=$((${expected[$step]:-0} + seconds)); remaining=$((remaining + seconds))
  case $step in */build) ;; coffer*) own=$((own + seconds)) ;; esac
done <"$durations"
# The tests of Coffer's crates take about twice as long as the crates.
case " $* " in *" --tests "*) remaining=$((remaining + 2 * own)) ;; esac

done=0 compiled=0 last=0 printed=0 success=no took=()
SECONDS=0

# Records a finished step. A fresh step was built earlier and took no time.
finish_step() { # step, whether it is fresh
  local estimate=${expected[$1]:-0}
  remaining=$((remaining - estimate)); unset "expected[$1]"
  [ "$2" = no ] || return 0
  compiled=$((compiled + 1))
  # A long step that takes no time came from a cache and doesn't show how fast this machine is.
  if [ "$estimate" -lt 20 ] || [ $(((SECONDS - last) * 10)) -ge "$estimate" ]; then done=$((done + estimate)); fi
  if [ "$SECONDS" -gt "$last" ]; then took+=("$((SECONDS - last)) $1"); last=$SECONDS; fi
}
# Estimates the remaining time from the speed of this machine so far.
print_progress() {
  [ $((SECONDS - printed)) -ge 20 ] || return 0
  printed=$SECONDS
  local left=$remaining about="less than a minute left"
  [ "$done" -lt 10 ] || left=$((remaining * last / done))
  left=$((left - (SECONDS - last)))
  [ "$left" -lt 60 ] || about="about $(((left + 59) / 60)) min left"
  # An estimate that has passed is replaced by the crates that are being compiled.
  [ "$left" -ge 0 ] || about="still compiling $( { pgrep -a -g 0 rustc || true; } | sed -n 's/.*--crate-name \([^ ]*\).*/\1/p' | sort -u | xargs)"
  printf '  %d:%02d elapsed, %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$about"
}

while :; do
  code=0
  IFS= read -r -t 5 line || code=$?
  if [ "$code" -gt 128 ]; then print_progress; continue; fi
  [ "$code" = 0 ] || break
  if [[ $line == *'"reason":"build-finished","success":true'* ]]; then success=yes; fi
  [[ $line =~ \"package_id\":\"[^\"]*[/#]([A-Za-z0-9_-]+)[@#] ]] || continue
  case $line in
    *'"reason":"build-script-executed"'*) finish_step "${BASH_REMATCH[1]}/build" no ;;
    *'"fresh":true'*) finish_step "${BASH_REMATCH[1]}" yes ;;
    *'"reason":"compiler-artifact"'*) finish_step "${BASH_REMATCH[1]}" no ;;
  esac
  print_progress
done < <(exec cargo build --quiet --message-format=json-render-diagnostics "${@:---bin=coffer}")
[ $success = yes ] || exit 1

if [ $cold = yes ]; then
  printf '%s\n' "${took[@]}" >"$durations"
  printf 'built in %d:%02d on %s cores, %d steps; slowest:\n' $((SECONDS / 60)) $((SECONDS % 60)) "$(nproc)" "$compiled"
  sort -rn "$durations" | head -n 10
fi
