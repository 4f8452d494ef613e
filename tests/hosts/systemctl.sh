#!/usr/bin/env bash
# Stands in for systemd on a test's host: runs the server with the user and the folders of coffer.service, but without its sandbox.
set -euo pipefail

pid=$(cat /run/coffer.pid 2>/dev/null || true)
runs() { [ -n "$pid" ] && kill -0 "$pid" 2>/dev/null; }

stop() {
  ! runs || kill "$pid"
  while runs; do sleep 0.05; done
}

start() {
  install -d -o coffer -g coffer -m 700 /var/lib/coffer /var/lib/coffer-backups /var/log/coffer
  setsid setpriv --reuid coffer --regid coffer --clear-groups coffer server -config=/etc/coffer/coffer.hcl </dev/null >>/var/log/journal.log 2>&1 &
  pid=$!
  echo "$pid" >/run/coffer.pid
  until [ -n "$(ss -Hltn 'sport != :22')" ]; do
    runs
    sleep 0.05
  done
}

case $1 in
  enable) ;;
  reload) kill -HUP "$pid" ;;
  stop) stop ;;
  start) runs || start ;;
  restart) stop; start ;;
  *) echo "systemctl: unexpected arguments: $*" >&2; exit 1 ;;
esac
