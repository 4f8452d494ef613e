#!/usr/bin/env bash
# Runs the test suite of the Node.js client node-vault against a new server: node-vault.sh CHECKOUT PROGRAM [MOCHA ARGUMENTS]
# Needs Node.js 26 with npm.
set -euo pipefail
program=$(realpath "$2")
cd "$1"
[ -d node_modules ] || npm install --ignore-scripts --no-audit --no-fund --silent
folder=$(mktemp -d)
trap 'kill "${server:-}" 2>/dev/null; wait; rm -rf "$folder"' EXIT
port=$(node -e 'const s = require("net").createServer().listen(0, "127.0.0.1", () => { console.log(s.address().port); s.close(); })')
printf 'storage "inmem" {}\nlistener "tcp" {\n  address = "127.0.0.1:%s"\n  tls_disable = 1\n}\n' "$port" >"$folder/config.hcl"
"$program" server -config="$folder/config.hcl" >"$folder/log" 2>&1 </dev/null &
server=$!
export VAULT_ADDR="http://127.0.0.1:$port"
for _ in $(seq 300); do
  node -e 'fetch(process.env.VAULT_ADDR + "/v1/sys/init").catch(() => process.exit(1))' && break
  sleep 0.1
done
node_modules/.bin/mocha --exit test "${@:3}"
