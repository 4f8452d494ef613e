#!/usr/bin/env bash
# Runs all suites, the simulator, the tests of failpoints and the fuzzers, and ends with the result of each step.
#
# After an interruption or a failure, the next run repeats only the steps that have not passed with the same files and settings.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/requirements.sh

# A test whose requirement is missing fails in every step.
export COFFER_TEST_SKIP=${COFFER_TEST_SKIP:-}
steps=(basic sites services vault browser release smoke failpoints fuzz)
fuzz_seconds=10
record=${CARGO_TARGET_DIR:?the Makefile sets it}/test-all

run() {
  case $1 in
    smoke) make smoke SMOKE_REAL=0 ;;
    # The copy that `make smoke` has compiled.
    failpoints) jepsen/plant.sh "$CARGO_TARGET_DIR/planted" && make -C "$CARGO_TARGET_DIR/planted" failpoints ;;
    fuzz) scripts/fuzz.sh $fuzz_seconds ;;
    *) scripts/test.sh --suite="$1" ;;
  esac
}

# Prints a hash of all that decides the results: the files of the checkout, with uncommitted changes, and the settings.
inputs() {
  {
    git ls-files -z --cached --others --exclude-standard | sort -zu | xargs -0 sha256sum 2>&1 || true
    rustc --version
    env | grep -E '^(COFFER_|SMOKE_|WALK_|FAST=)' | sort || true
  } | sha256sum
}

has_passed() { grep -qs "^$1 passed" "$record"; }

read_skipped
mapfile -t wanted < <(requirements | grep -vxFf <(printf '%s\n' "${skipped[@]}"))
echo "test-all: the steps are ${steps[*]}. They take an hour or more on two cores; run this again to continue after an interruption."
scripts/servers.sh "${wanted[@]}" || true

# Without this, the shell would continue with the next step if the interrupted one exits by itself.
trap 'exit 130' INT
current=$(inputs)
[ "$(head -n 1 "$record" 2>/dev/null)" = "$current" ] || echo "$current" >"$record"
failed=()
for step in "${steps[@]}"; do
  if has_passed "$step"; then
    echo "test-all: $step has passed before"
    continue
  fi
  printf '\n== %s\n' "$step"
  began=$SECONDS
  if run "$step"; then
    printf '%s passed in %d:%02d\n' "$step" $(((SECONDS - began) / 60)) $(((SECONDS - began) % 60)) >>"$record"
  else
    failed+=("$step")
  fi
done

echo
tail -n +2 "$record"
if [ ${#failed[@]} -gt 0 ]; then
  printf '%s FAILED\n' "${failed[@]}"
  exit 1
fi
rm "$record"
