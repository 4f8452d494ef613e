#!/usr/bin/env bash
# Writes a flame graph of all running coffer servers. Run it under load, for example during `make bench`.
#
#   benches/flame.sh kv-write.svg 5     samples each running thread 199 times per second, for five seconds
#
# Needs perf (Debian: linux-perf), inferno (cargo install inferno) and a release build.
set -euo pipefail
out=${1:?the output file, an .svg}
seconds=${2:-5}
for tool in perf inferno-collapse-perf inferno-flamegraph; do
  command -v "$tool" >/dev/null || { echo "$tool is not installed" >&2; exit 1; }
done
pids=$(pgrep -d, -f 'coffer[^ ]* server') || { echo "no coffer server is running" >&2; exit 1; }
samples=$(mktemp)
trap 'rm -f "$samples"' EXIT
perf record --quiet -F 199 --call-graph dwarf,16384 -p "$pids" -o "$samples" -- sleep "$seconds"
perf script -i "$samples" --max-stack 96 2>/dev/null | inferno-collapse-perf |
  inferno-flamegraph --title "coffer, $(git rev-parse --short HEAD)" --minwidth 0.2 >"$out"
echo "$out: $(grep -o '<title>' "$out" | wc -l) frames"
