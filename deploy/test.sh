#!/usr/bin/env bash
# Runs the tests, and ends with the list of those that were skipped.
#
#   deploy/test.sh [ARGUMENTS OF CARGO TEST]
#
# COFFER_TEST_SKIP lists the requirements whose tests are skipped, such as postgres,browser. The default, `missing`, stands for
# all that this machine doesn't meet. If it is empty, such tests fail.
set -euo pipefail
cd "$(dirname "$0")/.."

PATH=$PATH:$(deploy/servers.sh)
deploy/build.sh --tests --examples
COFFER_TEST_SKIP_LOG=$(mktemp)
trap 'rm -f "$COFFER_TEST_SKIP_LOG"' EXIT
export COFFER_TEST_SKIP=${COFFER_TEST_SKIP-missing} COFFER_TEST_SKIP_LOG
status=0
cargo test "$@" || status=$?

if [ -s "$COFFER_TEST_SKIP_LOG" ]; then
  echo "These tests were SKIPPED, although the runner counts them as passed:"
  sort -u "$COFFER_TEST_SKIP_LOG" | awk -F '\t' '$1 != last { print "  requires " $1 ":"; last = $1 } { print "    " $2 }'
else
  echo "No test was skipped."
fi
exit "$status"
