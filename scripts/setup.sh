#!/usr/bin/env bash
# Installs build dependencies, or prints the missing ones. With --demo, also the database of the demo.
set -euo pipefail

command -v cargo >/dev/null || { echo "setup: no Rust toolchain found; install one from https://rustup.rs and run this again" >&2; exit 1; }

missing=()
command -v cc >/dev/null && command -v c++ >/dev/null || missing+=(build-essential)
# RocksDB's bindings are generated with libclang.
has_libclang() {
  local folder
  for folder in ${LIBCLANG_PATH:-} /usr/lib/llvm-*/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib; do
    # libclang-cpp is another library and doesn't count.
    compgen -G "$folder/libclang.so*" >/dev/null && return
    compgen -G "$folder/libclang-[0-9]*.so*" >/dev/null && return
  done
  # Apple's compiler comes with it.
  [ "$(uname -s)" = Darwin ]
}
has_libclang || missing+=(libclang-dev)
# Tests check certificates with OpenSSL, unpack the data of earlier releases, and apply patches.
command -v openssl >/dev/null || missing+=(openssl)
command -v xz >/dev/null || missing+=(xz-utils)
command -v git >/dev/null || missing+=(git)
can_install() { command -v apt-get >/dev/null && [ "$(id -u)" = 0 ]; }
# These are optional: they are installed if possible, but never reported as missing.
[ -e /usr/lib/ccache/cc ] || ! can_install || missing+=(ccache)
[ "${1:-}" != --demo ] || command -v redis-server >/dev/null || ! can_install || missing+=(redis-server)
[ ${#missing[@]} -eq 0 ] && exit 0

if can_install; then
  echo "setup: installing ${missing[*]}"
  apt-get update -qq
  # In runlevel 1, packages don't start their services.
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}" >/dev/null
else
  echo "setup: missing ${missing[*]}; on Debian: sudo apt-get install ${missing[*]}" >&2
  exit 1
fi
