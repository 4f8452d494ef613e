#!/usr/bin/env bash
# Makes Cargo compile Coffer's own crates again if another checkout has built them last. Checkouts share a target folder, and Cargo compares
# modification times only: it would take the other checkout's crates for those of an older one.
set -euo pipefail
cd "$(dirname "$0")/.."

# A copy with planted bugs has its own version, and so its own files there.
[ ! -e src/chaos/bugs.rs ] || exit 0
owner=${CARGO_TARGET_DIR:?the Makefile sets it}/checkout
[ "$(cat "$owner" 2>/dev/null)" != "$PWD" ] || exit 0
rm -rf "$CARGO_TARGET_DIR"/*/.fingerprint/{coffer,jepsen}-*
mkdir -p "$CARGO_TARGET_DIR"
echo "$PWD" >"$owner"
