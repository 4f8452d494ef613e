#!/usr/bin/env bash
# Copies this tree and plants the bugs of jepsen/bugs in the copy, to see which tests find them.
#
#   jepsen/plant.sh FOLDER                      FOLDER is made, or brought up to date: what has not changed there need not be compiled again
#   COFFER_BUG=14 make -C FOLDER sim SEED=1     with the bug whose file begins with 014
set -euo pipefail
into=${1:?usage: jepsen/plant.sh FOLDER}
into=$(realpath -m "$into")
# Files that are not in the tree are removed from it.
[ ! -e "$into" ] || [ -e "$into/src/foundation/chaos/bugs.rs" ] || { echo "$into is there, and is no copy that this made: name another folder" >&2; exit 1; }
cd "$(dirname "$0")/.."
bugs=$PWD/jepsen/bugs
fresh=$(mktemp -d)
trap 'rm -rf "$fresh"' EXIT
tar --exclude=./.git --exclude=./target --exclude=./benches/results -c . | tar -x -C "$fresh"
cd "$fresh"
# A version of its own, or cargo takes this crate for the one that it was copied from.
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
sed -i "0,/^version = \"$version\"/s//version = \"$version+planted\"/" Cargo.toml
sed -i "/^name = \"\(coffer\|jepsen\)/{n;s/\"$version\"/\"$version+planted\"/}" Cargo.lock
cp "$bugs/switch.rs" src/foundation/chaos/bugs.rs
for crate in src/core/Cargo.toml src/*/*/Cargo.toml; do
  grep -q '^coffer-chaos\|^name = "coffer-chaos"' "$crate" || sed -i 's/^\[dependencies\]$/&\ncoffer-chaos.workspace = true/' "$crate"
done
printf '\n#[macro_use]\nmod bugs;\npub use bugs::is_planted;\n' >>src/foundation/chaos/lib.rs
for bug in "$bugs"/*.patch; do
  # Outside any repository, or git would look for the files there.
  GIT_CEILING_DIRECTORIES=$(dirname "$fresh") git apply -C1 "$bug" || { echo "$(basename "$bug") no longer fits: write it anew" >&2; exit 1; }
done
# With -C only what differs is written, and so is newer than what was compiled. First what a copy is known by.
install -C -D -m 755 src/foundation/chaos/bugs.rs "$into/src/foundation/chaos/bugs.rs"
find . -type d | while IFS= read -r folder; do
  mkdir -p "$into/$folder"
  find "$folder" -maxdepth 1 -type f -exec install -C -m 755 -t "$into/$folder" {} +
done
(cd "$into" && find . -path ./target -prune -o -type f -print) | while IFS= read -r file; do
  [ -e "$file" ] || rm "$into/$file"
done
