#!/usr/bin/env bash
# Creates the file system of the container image from its Containerfile, without a container engine. Needs root and debootstrap.
#
#   scripts/image-root.sh FOLDER ROOT    the output folder of `make package`, and the folder to create
set -euo pipefail

package=${1:?the folder that make package names} root=${2:?the folder to create}
command -v debootstrap >/dev/null || { echo "image-root: debootstrap is missing: apt-get install debootstrap" >&2; exit 1; }
quietly() {
  local output
  output=$("$@" 2>&1) || { tail -n 30 <<<"$output" >&2; echo "image-root: failed: $*" >&2; exit 1; }
}

# Mounts end with their namespace.
quietly unshare --mount debootstrap --variant=minbase "${SUITE:-stable}" "$root"
rm -f "$root"/var/cache/apt/archives/*.deb
cp "$package"/coffer_*.deb "$root/tmp/"
cp "$package/docker-entrypoint.sh" "$root/usr/local/bin/"
run=$(sed -n '/^RUN /,/[^\\]$/p' "$package/Containerfile" | sed 's/^RUN //')
DEBIAN_FRONTEND=noninteractive quietly unshare --pid --fork --mount-proc --root="$root" sh -c "$run"
