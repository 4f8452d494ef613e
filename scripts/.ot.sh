#!/usr/bin/env bash
# Hands the shared target folder over to this checkout, and keeps the compiled crates whose sources are equal in both.
#
# Cargo compares modification times only: it would take another checkout's crates for those of an older one, and rebuild all of a newer one.
set -euo pipefail
cd -P "$(dirname "$0")/.."

# A copy with planted bugs has its own version, and so its own files there.
[ ! -e src/foundation/chaos/bugs.rs ] || exit 0
owner=${CARGO_TARGET_DIR:?the Makefile sets it}/checkout
former=$(cat "$owner" 2>/dev/null || true)
[ "$former" != "$PWD" ] || exit 0
fingerprints=("$CARGO_TARGET_DIR"/*/.fingerprint/{coffer,jepsen}-*)

# Cargo lists a source outside its crate by its absolute path, after its length in 32 bits. It would keep watching the former checkout.
relocate() {
  FROM=$former/ TO=$PWD/ perl -0777 -pe '
    s/(....)\Q$ENV{FROM}\E/pack("V", unpack("V", $1) - length($ENV{FROM}) + length($ENV{TO})) . $ENV{TO}/gse' "$1" >"$1.new"
  touch -r "$1" "$1.new"
  mv "$1.new" "$1"
}

# After an interruption, the next run starts from scratch.
rm -f "$owner"
if [ -d "$former" ] && [ -e .git ] && command -v perl >/dev/null; then
  git ls-files -z --cached --others --exclude-standard | while IFS= read -r -d '' file; do
    if cmp -s "$former/$file" "$file"; then touch -r "$former/$file" "$file"; else touch -c "$file"; fi
  done
  # The commit may differ although the files don't.
  touch -c src/server/build.rs
  for fingerprint in "${fingerprints[@]}"; do
    for sources in "$fingerprint"/dep-*; do
      if grep -qsF "$former/" "$sources"; then relocate "$sources"; fi
    done
  done
else
  rm -rf "${fingerprints[@]}"
fi
mkdir -p "$CARGO_TARGET_DIR"
echo "$PWD" >"$owner"
