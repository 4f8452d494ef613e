#!/bin/sh
# Runs the arguments of `podman run IMAGE …`: a command of Coffer, with or without the program's name, or another program.
# `server` and `witness` read /vault/config, including the content of VAULT_LOCAL_CONFIG. In dev mode, a server listens on all addresses.
set -e

config=${VAULT_CONFIG_DIR:-/vault/config}
if [ -n "$VAULT_LOCAL_CONFIG" ]; then printf '%s\n' "$VAULT_LOCAL_CONFIG" >"$config/local.json"; fi

case $1 in
  server)
    shift
    export VAULT_DEV_LISTEN_ADDRESS="${VAULT_DEV_LISTEN_ADDRESS:-0.0.0.0:8200}"
    set -- coffer server "-config=$config" "$@"
    ;;
  witness)
    shift
    set -- coffer witness "-config=$config" "$@"
    ;;
  -*) set -- coffer "$@" ;;
  *) if coffer -help "$1" | grep -q "^Usage: coffer $1 "; then set -- coffer "$@"; fi ;;
esac

# As root, give the mounted folders to the user coffer, then continue as that user.
if [ "$(id -u)" = 0 ]; then
  chown coffer:coffer /vault/config /vault/data /vault/file /vault/logs 2>/dev/null || true
  set -- setpriv --reuid=coffer --regid=coffer --init-groups "$@"
fi
exec "$@"
