#!/usr/bin/env bash
# Runs the project's rules, the unit tests of the crates that differ from BASE, and the changed modules of tests/process.
#
#   scripts/quick.sh [BASE]    by default main
set -euo pipefail
cd "$(dirname "$0")/.."

base=$(git merge-base "${1:-main}" HEAD)
# The package `coffer` enables all features of the dependencies, so nothing is compiled a second time.
selection=(--package=coffer --lib --test=tidy)
filters=('binary(tidy)')
while IFS=/ read -r top folder rest; do
  case $top/$folder/$rest in
    *.md) ;;
    src/server/* | src/*.rs/) filters+=('package(=coffer) & kind(lib)') ;;
    src/*)
      crate=$folder
      [ "$folder" = core ] || { crate=${rest%%/*} && [ -e "src/$folder/$crate/Cargo.toml" ]; } || continue
      selection+=("--package=coffer-${crate//_/-}")
      filters+=("package(=coffer-${crate//_/-})")
      ;;
    tests/kit/*)
      selection+=(--package=coffer-testkit)
      filters+=('package(=coffer-testkit)')
      ;;
    jepsen/src/*)
      selection+=(--package=jepsen)
      filters+=('package(=jepsen)')
      ;;
    tests/process/*)
      selection+=(--test=process)
      module=${rest%.*}
      module=${module%/mod}
      filters+=("binary(process) & test(/^${module//\//::}::/)")
      ;;
  esac
done < <(git diff --name-only "$base" && git ls-files --others --exclude-standard)

mapfile -t selection < <(printf '%s\n' "${selection[@]}" | sort -u)
mapfile -t filters < <(printf '%s\n' "${filters[@]}" | sort -u)
printf 'quick: %s\n' "${filters[@]}"
[[ ${selection[*]} != *--test=process* ]] || scripts/build.sh --examples
COFFER_NO_BUILD=1 exec scripts/test.sh "${selection[@]}" "${filters[@]/#/--filterset=}"
