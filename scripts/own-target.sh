#!/usr/bin/env bash
# Hands the shared target folder over to this checkout: the workspace's crates are compiled again, and the dependencies stay.
#
# Cargo compares modification times only: it would take another checkout's crates for those of an older one.
set -euo pipefail
cd -P "$(dirname "$0")/.."

# A copy with planted bugs has its own version, and so its own files there.
[ ! -e src/foundation/chaos/bugs.rs ] || exit 0
owner=${CARGO_TARGET_DIR:?the Makefile sets it}/checkout
[ "$(cat "$owner" 2>/dev/null)" != "$PWD" ] || exit 0
rm -rf "$CARGO_TARGET_DIR"/*/build/{coffer,coffer-*,jepsen}/*/fingerprint
mkdir -p "$CARGO_TARGET_DIR"
echo "$PWD" >"$owner"
