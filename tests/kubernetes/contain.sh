#!/usr/bin/env bash
# Process 1 of the node: hides the settings of the host from the kubelet, creates the network, and runs the arguments.
set -euo pipefail
[ $$ = 1 ] || { echo "contain.sh runs only in the namespaces of run.sh" >&2; exit 1; }

hostname node
# Kubernetes has fixed paths below these folders.
for folder in /run /var/lib /var/log; do mount -t tmpfs none "$folder"; done

# Each hierarchy gets the node's cgroup as its root.
mount -t sysfs -o ro none /sys
mount -t tmpfs none /sys/fs/cgroup
while IFS=: read -r _ controllers _; do
  hierarchy=${controllers#name=}
  folder=/sys/fs/cgroup/${hierarchy:-unified}
  mkdir "$folder"
  if [ -z "$controllers" ]; then
    mount -t cgroup2 none "$folder"
  else
    mount -t cgroup -o "${controllers/#name=/none,name=}" none "$folder"
  fi
done </proc/self/cgroup

# Only the sysctls of the network belong to a namespace. The kubelet insists on six others, and gets files with its values.
for folder in /proc/sys /proc/sys/net; do mount --bind "$folder" "$folder"; done
mount -o remount,bind,ro /proc/sys
overlay() { # file, text
  local copy
  copy=$(mktemp -p /run)
  echo "$2" >"$copy"
  mount --bind -o ro "$copy" "$1"
}
overlay /proc/sys/vm/overcommit_memory 1
overlay /proc/sys/vm/panic_on_oom 0
overlay /proc/sys/kernel/panic 10
overlay /proc/sys/kernel/panic_on_oops 1
overlay /proc/sys/kernel/keys/root_maxkeys 1000000
overlay /proc/sys/kernel/keys/root_maxbytes 25000000

# The node and its pods share a bridge. Services and load balancers have the only other route.
ip link set lo up
ip link add pods address 02:00:00:00:00:01 up type bridge
ip address add 10.244.0.1/24 dev pods
ip route add 10.96.0.0/15 dev pods
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
overlay /etc/resolv.conf "nameserver 10.244.0.1"

# For the volumes of pods. `unshare` has already separated these mounts from those of the host.
mount --make-rshared /
# No `exec`: as process 1, the shell reaps the orphans of containers.
"$@"
