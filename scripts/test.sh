#!/usr/bin/env bash
# Runs a suite of tests, after it has installed what they require. Ends with the tests and suites that did not run.
#
#   scripts/test.sh [--suite=NAME] [ARGUMENTS OF CARGO NEXTEST RUN]
#
# The default suite is `basic`. Without --suite, arguments that select tests do so from all suites.
# COFFER_TEST_SKIP lists requirements (tests/requirements.txt) whose tests are skipped, such as postgres,browser. `missing` stands for all
# that can't be installed, and is the default without a suite.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/requirements.sh

declare -A summaries=(
  [basic]="unit tests, and short tests of real servers"
  [sites]="long tests of several sites, and the models"
  [services]="real databases, directories and other programs"
  [vault]="beside real Vault and OpenBao"
  [browser]="the web interface in Chromium"
  [release]="upgrades, packages, Terraform, hvac and jepsen"
)
suites=(basic sites services vault browser release)

suite=
[[ ${1:-} != --suite=* ]] || { suite=${1#--suite=}; shift; }
if [[ -n $suite && " ${suites[*]} sample " != *" $suite "* ]]; then
  echo "test: there is no suite $suite; use one of: ${suites[*]}" >&2
  exit 2
fi
read_skipped

# `cargo nextest list` takes the arguments that select tests, but not those that control a run.
selection=() options=() after_dashes=()
while [ $# -gt 0 ]; do
  case $1 in
    --) shift; after_dashes=("$@"); break ;;
    -p | --package | --exclude | --test | --bin | -E | --filterset | --partition | --features | --config) selection+=("$1" "${2:-}"); shift ;;
    -p?* | --package=* | --exclude=* | --test=* | --bin=* | -E?* | --filterset=* | --partition=* | --features=* | --config=*) selection+=("$1") ;;
    --lib | --bins | --tests | --workspace | --release) selection+=("$1") ;;
    -j | --test-threads | --retries | --max-fail | --no-tests | --stress-* | --*-output | --*-level)
      options+=("$1")
      [[ $1 == *=* ]] || { options+=("${2:-}"); shift; }
      ;;
    -*) options+=("$1") ;;
    *) selection+=("$1") ;;
  esac
  shift || true
done
is_default=no
[ -n "$suite${selection[*]}${after_dashes[*]}" ] || suite=basic is_default=yes
[[ -n $suite || -v COFFER_TEST_SKIP ]] || skipped=(missing)
if [[ " ${options[*]} " == *" --no-run "* ]]; then
  is_default=no
  # nextest would warn that it ignores the number.
  unset NEXTEST_TEST_THREADS
fi

# `jepsen` is no default member. Its tests belong to the suite `release`.
packages=()
if [[ ${suite:-all} =~ ^(all|release|sample)$ && ! " ${selection[*]}" =~ \ (-p|--package|--workspace) ]]; then
  packages=(--workspace --exclude coffer-fuzz)
fi

# Prints the selected tests of the suites that have requirements.
list_tests() {
  cargo nextest list --cargo-quiet --message-format=oneline "${selection[@]}" -- "${after_dashes[@]}" | cut -d ' ' -f 2 |
    sed -nE '/^(basic|sites|support)::/d; /(^|::)(services|vault|browser|release)::/p'
}

# tests_requiring NAME TESTS
tests_requiring() { grep -E "(^|::)${1//-/_}::" <<<"$2"; }

# Reports whether COFFER_TEST_SKIP names the requirement, or one that it needs.
is_listed() { with_needs "$1" | grep -xFf <(printf '%s\n' "${skipped[@]}") >/dev/null; }

is_skipped_as_missing() {
  local name
  is_listed missing || return 1
  for name in $(with_needs "$1"); do is_met "$name" || return 0; done
  return 1
}

# Installs what the selected tests require, and skips those whose requirement is in `lacking`.
prepare() {
  local tests name test declared=() wanted=()
  tests=$(list_tests)
  for name in $(requirements); do ! tests_requiring "$name" "$tests" >/dev/null || declared+=("$name"); done
  for name in "${declared[@]}"; do is_listed "$name" || wanted+=("$name"); done
  # A test whose requirement is still missing fails, and names it.
  [ ${#wanted[@]} = 0 ] || scripts/servers.sh "${wanted[@]}" || true
  use_installed
  for name in "${declared[@]}"; do
    is_listed "$name" || is_skipped_as_missing "$name" || continue
    lacking+=("$name")
    for test in $(tests_requiring "$name" "$tests"); do after_dashes+=(--skip "$test"); done
  done
  # A whole suite may be skipped.
  [[ ${#lacking[@]} == 0 || ${options[*]} == *--no-tests* ]] || options+=(--no-tests=warn)
}

# `cargo test` selects by parts of names only. These are the modules that the profile `basic` of nextest excludes.
run_basic_without_nextest() {
  local skips=(--skip ::slow:: --skip ::services:: --skip ::vault::) test
  echo "test: without cargo-nextest, the test programs run one after the other"
  while IFS=' ' read -r test _; do skips+=(--skip "${test%:}"); done < <(
    cargo test --quiet --test process -- --list | grep ': test$' | grep -vE '^(basic|support)::'
  )
  cargo test --no-fail-fast "${selection[@]}" "${options[@]}" -- "${after_dashes[@]}" "${skips[@]}"
}

[ "$suite" = basic ] || { scripts/servers.sh nextest && use_installed; } || exit 1
[ -n "${COFFER_NO_BUILD:-}" ] || scripts/build.sh "${packages[@]}" --tests --examples
status=0 lacking=()
if is_met nextest; then
  selection+=("--profile=${suite:-default}" "${packages[@]}")
  [[ $suite == basic || $suite == sites ]] || prepare
  cargo nextest run "${selection[@]}" "${options[@]}" -- "${after_dashes[@]}" || status=$?
else
  run_basic_without_nextest || status=$?
fi

[ ${#lacking[@]} = 0 ] || echo "Skipped: the tests that require ${lacking[*]}. scripts/servers.sh NAME installs a requirement."
if [ $is_default = yes ]; then
  printf '\nThese suites did not run. "make test-all" runs them all, with the simulator and the fuzzers.\n'
  for name in "${suites[@]:1}"; do printf '  %-26s %s\n' "make test SUITE=$name" "${summaries[$name]}"; done
fi
exit "$status"
