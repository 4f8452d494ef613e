#!/usr/bin/env bash
# Runs the tests in one queue, and ends with the requirements whose tests were skipped.
#
#   scripts/test.sh [ARGUMENTS OF CARGO NEXTEST RUN]
#
# COFFER_TEST_SKIP lists the requirements (tests/requirements.txt) whose tests are skipped, such as postgres,browser. The default,
# `missing`, stands for all that this machine doesn't meet. If it is empty, such tests fail.
set -euo pipefail
cd "$(dirname "$0")/.."

# The servers are installed while the tests are compiled.
exec {folders}< <(scripts/servers.sh)
[ -n "${COFFER_NO_BUILD:-}" ] || scripts/build.sh --tests --examples
read -r -u "$folders" path
PATH=$PATH:$path

# The checks of the requirements use this function, and the tests search the same folders.
# shellcheck disable=SC2329
have() { for program; do PATH=$PATH:/usr/sbin command -v "$program" || return 1; done; }

skip=,${COFFER_TEST_SKIP-missing}, skipped=() filters=()
while read -r key value; do
  case $key in
    \[*\]) name=${key//[][]/} is_skipped=no ;;
    check)
      if [[ $skip == *,$name,* ]] || { [[ $skip == *,missing,* ]] && ! (eval "$value") &>/dev/null </dev/null; }; then is_skipped=yes; fi
      ;;
    remedy) [ "$is_skipped" = no ] || skipped+=("$name: $value") ;;
    test) [ "$is_skipped" = no ] || filters+=(--skip "$value") ;;
  esac
done <tests/requirements.txt

for name in ${skip//,/ }; do
  [ "$name" = missing ] || grep -qxF "[$name]" tests/requirements.txt ||
    { echo "test: COFFER_TEST_SKIP names $name, which tests/requirements.txt doesn't list" >&2; exit 2; }
done
[[ " $* " == *" -- "* ]] || set -- "$@" --

status=0
if cargo nextest --version &>/dev/null; then
  cargo nextest run "$@" "${filters[@]}" || status=$?
else
  echo "test: without cargo-nextest, test programs run one after the other, and skipped tests count as filtered out"
  cargo test --no-fail-fast "$@" "${filters[@]}" || status=$?
fi

if [ ${#skipped[@]} -gt 0 ]; then
  echo "Tests with these requirements were skipped (tests/requirements.txt lists them):"
  printf '  %s\n' "${skipped[@]}"
fi
exit "$status"
