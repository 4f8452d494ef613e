#!/usr/bin/env bash
# Builds the binary of the previous release from git, unless it is cached, and prints its path.
#
#   scripts/released.sh [COMMIT]
set -euo pipefail
cd "$(dirname "$0")/.."
die() { printf 'released: %s\n' "$*" >&2; exit 1; }

revision=${1:-1ca6827}
commit=$(git rev-parse --verify --quiet "$revision^{commit}") || die "git has no commit $revision; in a shallow clone, run: git fetch --unshallow"
home=${XDG_CACHE_HOME:-$HOME/.cache}/coffer/released
program=$home/coffer-${commit:0:7}
if [ -x "$program" ]; then echo "$program"; exit; fi

echo "building $revision: this takes some minutes, once" >&2
mkdir -p "$home"
source=$(mktemp -d "$home/source.XXXXXX")
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -m -C "$source"

# Use today's build settings, so that the compiled dependencies are reused. Few tests run the release, so its own crates aren't optimized.
cp .cargo/config.toml "$source/.cargo"
profile='/^\[profile\.dev/,/^\[profile\.release/'
{
  sed "$profile{/^\[profile\.release/!d;}" "$source/Cargo.toml"
  sed -n "$profile{/^\[profile\.release/!p;}" Cargo.toml | grep -v '^coffer-'
} >"$source/Cargo.new"
mv "$source/Cargo.new" "$source/Cargo.toml"

# Today's build script finds the compiled RocksDB, if its version is the same.
cp src/store/storage/build.rs "$(find "$source/src" -path '*/storage/build.rs')"

# With a wrapper, Cargo keeps the release's own crates apart from today's, which have the same names and versions.
# The output is shown only after a failure: a release can't be changed to satisfy the warnings of a newer compiler.
build=${CARGO_TARGET_DIR:-${home%/released}/target}
(cd "$source" && CARGO_INCREMENTAL=0 CARGO_BUILD_BUILD_DIR=$build CARGO_TARGET_DIR=$source/target RUSTC_WORKSPACE_WRAPPER=$(command -v env) cargo build --quiet --locked --bin coffer) &>"$source/build.log" ||
  { cat "$source/build.log" >&2; die "$revision does not build"; }
cp "$source/target/debug/coffer" "$program.new"
mv "$program.new" "$program"
echo "$program"
