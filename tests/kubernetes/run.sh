#!/usr/bin/env bash
# Runs scenarios of the Helm chart on a real Kubernetes of one node, with the image that `make package` describes.
#
#   tests/kubernetes/run.sh [SCENARIO...]    without SCENARIO, all of __main__.py
#
# IMAGE_ROOT names an earlier result of scripts/image-root.sh. CHART names a folder with HashiCorp's chart.
# The node has its own namespaces and cgroups, and no route out. All of its processes end with this script.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/requirements.sh

for name in $(with_needs kubelet); do
  is_met "$name" || { echo "kubernetes: cannot run without the requirement $name: scripts/servers.sh $name. $(field "$name" remedy)" >&2; exit 1; }
done

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$cache/target}
# Not in /tmp, which may be in memory.
work=$(mktemp -d "$cache/kubernetes.XXXXXX") cgroups=()
clean_up() {
  local cgroup
  for cgroup in "${cgroups[@]}"; do
    # The kernel needs a moment to end the processes.
    for _ in $(seq 100); do find "$cgroup" -depth -type d -delete 2>/dev/null && break; sleep 0.2; done
  done
  rm -rf --one-file-system "$work"
}
trap clean_up EXIT

root=${IMAGE_ROOT:-$work/root}
if [ -z "${IMAGE_ROOT:-}" ]; then
  scripts/package.sh dev >/dev/null
  scripts/image-root.sh "$CARGO_TARGET_DIR/package" "$root"
fi

# Below the cgroups of the caller, whose limits then still apply.
while IFS=: read -r _ controllers path; do
  hierarchy=${controllers#name=}
  parent=/sys/fs/cgroup/${hierarchy:-unified}${path%/}
  cgroup=$parent/${work##*/}
  mkdir "$cgroup"
  cgroups+=("$cgroup")
  [ "$controllers" != cpuset ] || cp "$parent"/cpuset.{cpus,mems} "$cgroup"
done </proc/self/cgroup

(
  for cgroup in "${cgroups[@]}"; do echo "$BASHPID" >"$cgroup/cgroup.procs"; done
  tools=$servers/kubelet
  exec env -i PATH="$work/bin:$tools/bin:$tools/debian/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$work/home" WORK="$work" \
    IMAGE_ROOT="$root" CNI="$tools/debian/usr/lib/cni" RELEASED="${COFFER_RELEASED:-$cache/released/coffer-1ca6827}" CHART="${CHART:-}" \
    unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc tests/kubernetes/contain.sh \
    "$(python3 -c 'import sys; print(sys.executable)')" -B tests/kubernetes "$@"
)
