#!/usr/bin/env bash
# Simulated clusters, and two planted bugs that must be found. Seeds are limited by processor time, so this may run at low priority.
# Ends in "N passed, N failed".
#
# SMOKE_SEEDS=3..4        seeds of the simulator, besides 1 and 2, which run twice
# SMOKE_BUGS="14:1 26:1"  planted bugs with the seeds to try first; by default 63 and 65
set -uo pipefail
cd "$(dirname "$0")/.."
runs=$(mktemp -d)
passed=0 failed=0
planted=${CARGO_TARGET_DIR:-target}/planted

# step NAME COMMAND...: runs it, shows what it said only if it failed.
step() {
  local name=$1 began=$SECONDS
  shift
  if "$@" >"$runs/said" 2>&1; then
    passed=$((passed + 1))
    echo "  ok      $name ($((SECONDS - began)) s)"
  else
    failed=$((failed + 1))
    echo "  FAILED  $name ($((SECONDS - began)) s): $*"
    tail -n 60 "$runs/said" | sed 's/^/          /'
  fi
}

echo "smoke: build"
# One build for all steps: a copy with planted bugs, each off until it is asked for. It stays, for the next time.
step "bugs are planted in a copy" jepsen/plant.sh "$planted"

echo "smoke: simulated clusters"
simulate() { make --no-print-directory -C "$planted" sim "$@"; }
step "two seeds run twice give equal traces" simulate SEEDS=1..2 ARGS=--twice
step "seeds ${SMOKE_SEEDS:=3..4}" simulate SEEDS="$SMOKE_SEEDS"
step "round trips between sites" simulate SEEDS=1..2 ARGS=--round-trips
step "control groups" simulate SEEDS=400002..400003
step "secrets sync" simulate SEEDS=500002..500002
step "random operators" simulate SEEDS=2..7 ARGS=--operators
step "random operators at sync-strict" simulate SEEDS=100000..100003 ARGS=--operators
step "a demotion during rotate-root" simulate SEEDS=100019..100019 ARGS=--operators
step "a failover after a DR failover of a secondary" simulate SEEDS=100064..100064 ARGS=--operators
step "automatic failover" simulate SEEDS=200000..200003 ARGS=--operators
step "a voter with a DR secondary, behind a thin line" simulate SEEDS=200024..200024 ARGS=--operators
step "random operators with automatic failover" simulate SEEDS=300000..300003 ARGS=--operators
step "portable tokens and leases" simulate SEEDS=600000..600003 ARGS=--operators
step "a DR failover and back" simulate SEEDS=600021..600021 ARGS=--operators
step "accidents and their undo" simulate SEEDS=800000..800003 ARGS=--operators
step "partial faults" simulate SEEDS=2000000..2000001 ARGS=--operators
step "a broken link between two of four survivors" simulate SEEDS=2000031..2000031 ARGS=--operators
step "a replaced primary whose large packets are lost" simulate SEEDS=2000599..2000599 ARGS=--operators
step "a DR promotion with megabytes of diverged writes" simulate SEEDS=2000099..2000099 ARGS=--operators
step "a successor whose disk is slower than a vote may be" simulate SEEDS=2000188..2000188 ARGS=--operators
step "clock jumps and late duplicates" simulate SEEDS=3000001..3000001 ARGS=--operators
step "a wrong clock at a site that doesn't vote" simulate SEEDS=3000016..3000016 ARGS=--operators
step "a removal at a replaced primary whose disk is full" simulate SEEDS=3000013..3000013 ARGS=--operators

echo "smoke: planted bugs"
# Prints the number of a bug, with the seed that found it last.
with_seed() { echo "$1:$(sed -n 's/^Found-by: make sim SEED=\([0-9]*\).*/\1/p' "jepsen/bugs/$(printf %03d "$1")"-*.patch)"; }
bugs=${SMOKE_BUGS:-$(with_seed 63) $(with_seed 65)}
turns_red() { # NUMBER SEED
  local seed green ARGS
  green=$(seq 1 2; seq "${SMOKE_SEEDS%..*}" "${SMOKE_SEEDS#*..}")
  ARGS=$(sed -n 's/^Found-by: .* ARGS=//p' "jepsen/bugs/$(printf %03d "$1")"-*.patch)
  export ARGS
  [ -z "$ARGS" ] || green=$(seq "${2:0:1}00000" "${2:0:1}00003")
  # Any change of timing in the product can move a bug to another seed.
  for seed in $({ echo "$2" "$green"; seq $(($2 + 1)) $(($2 + 12)); } | xargs -n 1 | awk '!tried[$0]++'); do
    COFFER_BUG=$1 simulate SEEDS="$seed..$seed" | tee "$runs/bug-$1"
    grep -q '^0 passed, 1 failed' "$runs/bug-$1" || continue
    # A seed that was killed has no verdict.
    if grep -q 'SIGKILL\|SIGXCPU' "$runs/bug-$1"; then continue; fi
    # The seed must pass without the bug.
    grep -qx "$seed" <<<"$green" || simulate SEEDS="$seed..$seed"
    return
  done
  return 1
}
all_turn_red() {
  local bug tries=() missed=0
  for bug in "$@"; do turns_red "${bug%:*}" "${bug#*:}" & tries+=($!); done
  for try in "${tries[@]}"; do wait "$try" || missed=1; done
  return $missed
}
# shellcheck disable=SC2086 # Each word is one.
step "bugs are found: $bugs" all_turn_red $bugs

echo "$passed passed, $failed failed"
if [ "$failed" = 0 ]; then
  rm -rf "$runs"
else
  echo "what was recorded: $runs"
  exit 1
fi
