#!/usr/bin/env bash
# A few minutes of everything that breaks Coffer on purpose: the checkers' own proofs, simulated clusters, real clusters, and two planted
# bugs that must be found. Ends in "N passed, N failed"; a verdict of "unknown" is a failure. `make smoke` builds what it needs.
#
# SMOKE_SEEDS=3..4      seeds of the simulator, besides 1 and 2, which run twice
# SMOKE_BUGS="14:1 26:1"  planted bugs with the seeds to try first; two others each day otherwise
# SMOKE_SEED=1           seed of the real runs
# SMOKE_REAL=auto        real clusters where this machine can break them, but neither the toy that stands for one nor a browser
# SMOKE_REAL=0           no real clusters either: only what comes out the same on any machine
set -uo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:?where cargo builds}
jepsen="$target/debug/jepsen"
runs=$(mktemp -d)
# Simulating builds the program anew, with what the simulator needs: real clusters run the one that users get.
cp "$target/debug/coffer" "$runs/coffer"
passed=0 failed=0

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

real() { # NAME TOPOLOGY WORKLOADS NEMESES SECONDS
  step "real $2: $3 under $4" "$jepsen" run --coffer "$runs/coffer" --topo "$2" --workload "$3" --nemesis "$4" --time "$5" \
    --seed "${SMOKE_SEED:-1}" --out "$runs/$1"
}

echo "smoke: checkers"
which=()
[ "${SMOKE_REAL:=1}" = 1 ] || which=(--lib --test fixtures --test cli)
step "fixtures and proofs" cargo test --quiet --package jepsen "${which[@]}"

echo "smoke: simulated clusters"
# One build for all that is simulated: a copy with planted bugs, each off until it is asked for. It stays, for the next time.
step "bugs are planted in a copy" jepsen/plant.sh target/planted
simulate() { make --no-print-directory -C target/planted sim "$@"; }
step "two seeds run twice give equal traces" simulate SEEDS=1..2 ARGS=--twice
step "seeds ${SMOKE_SEEDS:=3..4}" simulate SEEDS="$SMOKE_SEEDS"
step "control groups" simulate SEEDS=400002..400003
step "random operators" simulate SEEDS=2..7 ARGS=--operators
step "random operators at sync-strict" simulate SEEDS=100000..100003 ARGS=--operators
step "automatic failover" simulate SEEDS=200000..200003 ARGS=--operators

echo "smoke: real clusters"
if [ "$SMOKE_REAL" = 0 ]; then
  echo "  left out"
elif [ "$(id -u)" = 0 ] && [ -c /dev/net/tun ] && command -v ip >/dev/null && "$jepsen" probe >/dev/null 2>&1; then
  real three 3 register,set partition,kill,pause,freeze 40
  real pair P3+S3 set,prefix,canary,crossing,converge partition,kill 40
  real disaster P1+S1+D1 takeover dr 20
else
  echo "  skipped: needs root, /dev/net/tun, the program ip (Debian: iproute2), and all that \`jepsen probe\` calls needed"
fi

echo "smoke: planted bugs"
# Numbers, each with the seed that found it last.
found=()
for file in jepsen/bugs/*.patch; do
  number=${file#jepsen/bugs/}
  found+=("$((10#${number%%-*})):$(sed -n 's/^Found-by: make sim SEED=\([0-9]*\).*/\1/p' "$file")")
done
day=$(($(date +%s) / 86400))
bugs=${SMOKE_BUGS:-${found[$((2 * day % ${#found[@]}))]} ${found[$(((2 * day + 1) % ${#found[@]}))]}}
turns_red() { # NUMBER SEED
  local seed green ARGS
  green=$(seq 1 2; seq "${SMOKE_SEEDS%..*}" "${SMOKE_SEEDS#*..}")
  ARGS=$(sed -n 's/^Found-by: .* ARGS=//p' "jepsen/bugs/$(printf %03d "$1")"-*.patch)
  export ARGS
  [ -z "$ARGS" ] || green=$(seq "${2:0:1}00000" "${2:0:1}00003")
  # Any change of timing in the product can move a bug to another seed.
  for seed in "$2" $(grep -vx "$2" <<<"$green"); do
    COFFER_BUG=$1 simulate SEEDS="$seed..$seed" | tee "$runs/bug-$1"
    grep -q '^0 passed, 1 failed' "$runs/bug-$1" || continue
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
