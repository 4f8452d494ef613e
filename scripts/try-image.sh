#!/usr/bin/env bash
# Tests the container image without a container engine: creates its file system from the Containerfile, starts a server there like
# HashiCorp's Helm chart, and stops it with the chart's preStop hook. Needs root and debootstrap.
#
#   scripts/try-image.sh FOLDER [CHART [SCENARIO...]]    the output folder of `make package`, and the chart as for `helm install`
#
# With CHART, it also installs the chart on a Kubernetes API and runs its pods: tests/try_chart lists the scenarios.
set -euo pipefail

package=$(realpath "${1:?the folder that make package names}") chart=${2:-} here=$(realpath "$(dirname "$0")")
command -v debootstrap >/dev/null || { echo "try-image: debootstrap is missing: apt-get install debootstrap" >&2; exit 1; }
if [ "${TRY_IMAGE_INSIDE:-}" != 1 ]; then
  # Mounts and processes end with the namespace.
  TRY_IMAGE_INSIDE=1 exec unshare --mount --pid --fork --kill-child "$0" "$@"
fi

work=$(mktemp -d) root=$work/root log=$work/log
trap 'umount "$root/proc" 2>/dev/null; rm -rf --one-file-system "$work"' EXIT
fail() { tail -n 30 "$log" >&2; echo "try-image: $1" >&2; exit 1; }
chmod 755 "$work"
debootstrap --variant=minbase "${SUITE:-stable}" "$root" >"$log" 2>&1 || fail "debootstrap failed"
mount -t proc proc "$root/proc"

cp "$package"/coffer_*.deb "$root/tmp/"
cp "$package/docker-entrypoint.sh" "$root/usr/local/bin/"
run=$(sed -n '/^RUN /,/[^\\]$/p' "$package/Containerfile" | sed 's/^RUN //')
DEBIAN_FRONTEND=noninteractive chroot "$root" sh -c "$run" >"$log" 2>&1 || fail "the Containerfile's RUN failed"

# The chart's user, group and command line, in dev mode on a loopback port.
address=127.0.0.1:${PORT:-18200}
as_pod() { chroot --userspec=100:1000 "$root" env HOME=/tmp VAULT_ADDR="http://$address" VAULT_DEV_LISTEN_ADDRESS="$address" "$@"; }
as_pod /bin/sh -ec "exec docker-entrypoint.sh vault server -dev" >"$log" 2>&1 &
server=$!
for _ in $(seq 100); do as_pod vault status >/dev/null 2>&1 && break; sleep 0.2; done
as_pod vault status >/dev/null || fail "the server does not respond"

# shellcheck disable=SC2016 # the container's shell expands it
as_pod /bin/sh -c 'sleep 1 && kill -SIGTERM $(pidof vault)' || fail "the preStop hook failed"
wait "$server" || fail "the server did not stop cleanly after the preStop hook"
echo "try-image: the server starts like in the Helm chart, and its preStop hook stops it"

printf 'path = "/vault/data"\naddress = "%s"\n' "$address" >"$root/vault/config/witness.hcl"
chroot "$root" docker-entrypoint.sh witness >"$log" 2>&1 &
witness=$!
for _ in $(seq 100); do sleep 0.2; [ ! -s "$root/vault/data/join-token" ] || break; done
[ -s "$root/vault/data/join-token" ] || fail "the witness has written no join token"
kill "$witness"
wait "$witness" || fail "the witness did not stop cleanly"
rm "$root/vault/config/witness.hcl" "$root"/vault/data/*
echo "try-image: the witness starts and stops"

if [ -n "$chart" ]; then
  unshare --net --mount-proc --pid --fork --kill-child python3 -B "$here/../tests/try_chart" "$root" "${@:2}"
fi
