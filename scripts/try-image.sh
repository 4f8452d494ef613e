#!/usr/bin/env bash
# Tests the container image without a container engine: starts a server in its file system like HashiCorp's Helm chart, and stops it with
# the chart's preStop hook. Needs root and debootstrap.
#
#   scripts/try-image.sh FOLDER    the output folder of `make package`
set -euo pipefail

package=$(realpath "${1:?the folder that make package names}") here=$(realpath "$(dirname "$0")")
if [ "${TRY_IMAGE_INSIDE:-}" != 1 ]; then
  # Mounts and processes end with the namespace.
  TRY_IMAGE_INSIDE=1 exec unshare --mount --pid --fork --kill-child "$0" "$@"
fi

work=$(mktemp -d) root=$work/root log=$work/log
trap 'umount "$root/proc" 2>/dev/null; rm -rf --one-file-system "$work"' EXIT
fail() { tail -n 30 "$log" >&2; echo "try-image: $1" >&2; exit 1; }
chmod 755 "$work"
"$here/image-root.sh" "$package" "$root"
mount -t proc proc "$root/proc"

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
echo "try-image: the witness starts and stops"
