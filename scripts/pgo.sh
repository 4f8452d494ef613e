#!/usr/bin/env bash
# Builds a release binary with profile-guided optimization, and prints its path. The benchmarks are the training load.
#
# Needs the llvm-profdata of rustc's LLVM version: `rustup component add llvm-tools`, or its path in LLVM_PROFDATA.
set -euo pipefail
cd "$(dirname "$0")/.."

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/target}
profdata=${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}
command -v "$profdata" >/dev/null || { echo "pgo: run \`rustup component add llvm-tools\`, or set LLVM_PROFDATA" >&2; exit 1; }
host=$(rustc --print host-tuple)
out=$(realpath -ms "$CARGO_TARGET_DIR/pgo")
built=$out/$host/release/coffer
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT

# With --target, the flags don't apply to build scripts.
build() { # flags of all crates, flags of the binary...
  RUSTFLAGS=$1 CARGO_PROFILE_RELEASE_DEBUG=false cargo rustc --release --bin coffer --target "$host" --target-dir "$out" -- "${@:2}"
}

echo "pgo: 1/3, building an instrumented binary" >&2
# Link-time optimization changes no counter. Coffer's RocksDB lacks unused parts, so the linker must drop their callers.
build -Cprofile-generate -Copt-level=0 -Clink-arg=-Wl,--gc-sections

echo "pgo: 2/3, training" >&2
# Unoptimized stack frames are large.
LLVM_PROFILE_FILE=$work/%p.profraw RUST_MIN_STACK=$((64 << 20)) COFFER_BENCH_COFFER=$built \
  cargo bench --profile dev --bench scoreboard -- --only headline,lag --quick --seconds 4 --without vault,openbao,etcd --out "$work" >&2
! grep -q '"missing":"failed' "$work"/*.json || { echo "pgo: the training failed" >&2; exit 1; }
# Without --sparse, functions that the training never calls would be optimized for size.
"$profdata" merge --sparse --output "$out/coffer.profdata" "$work"/*.profraw

echo "pgo: 3/3, building with the profile" >&2
build "-Cprofile-use=$out/coffer.profdata"
cp "$built" "$out/coffer"
echo "$out/coffer"
