#!/usr/bin/env bash
# Starts three sites on loopback, runs the guide's commands, and destroys the primary's site under writes.
#
#   scripts/demo.sh          keep the clusters running
#   scripts/demo.sh --once   stop the clusters afterwards
#   scripts/demo.sh --stop   stop the clusters of an earlier run
#
# Outside a checkout, such as in a package, the script uses the installed binary. Set COFFER to use another one.
set -euo pipefail
self=$(realpath "$0")
cd "$(dirname "$0")/.."
[ -e scripts/build.sh ] || COFFER=${COFFER:-$(command -v coffer)}

# The same folder as in the Makefile, to reuse its builds.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/target}
target=$CARGO_TARGET_DIR
coffer=${COFFER:-$target/debug/coffer}
home=${COFFER_DEMO_HOME:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/demo}
primary_ports=(8200 8210 8220)
secondary_ports=(8300 8310 8320)
third_port=8400
proxy_port=8500
redis_port=8679
once=no

bold=$(tput bold 2>/dev/null || true); plain=$(tput sgr0 2>/dev/null || true)
title() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }
die() { printf 'demo: %s\n' "$*" >&2; exit 1; }
# `on` prints a command and runs it, `quiet` only runs it, `say` only prints it.
say() { local cluster=$1; shift; printf '\n%s[%s]%s $ %s\n' "$bold" "$cluster" "$plain" "$*"; }
on() { local port=$1 cluster=$2; shift 2; say "$cluster" "coffer $*"; VAULT_ADDR=http://127.0.0.1:$port "$coffer" "$@"; }
quiet() { local port=$1; shift; VAULT_ADDR=http://127.0.0.1:$port "$coffer" "$@"; }
json_field() { grep -oE "\"$1\": *\"[^\"]+\"" | cut -d'"' -f4; }

running_pids() { # skips PIDs that other programs have reused
  local file pid
  for file in "$home"/*/*.pid; do
    [ -e "$file" ] || continue
    pid=$(cat "$file")
    if cat "/proc/$pid/cmdline" 2>/dev/null | tr '\0' ' ' | grep -qE "((server|proxy) -config=|redis-server --dir )$home/"; then echo "$pid"; fi
  done
}
stop_all() {
  local pids pid n
  pids=$(running_pids)
  [ -n "$pids" ] || return 0
  # shellcheck disable=SC2086
  kill $pids 2>/dev/null || true
  for pid in $pids; do
    for n in $(seq 100); do kill -0 "$pid" 2>/dev/null || break; sleep 0.1; done
    kill -9 "$pid" 2>/dev/null || true
  done
}

case ${1:-} in
  --stop) stop_all; echo "demo: stopped"; exit 0 ;;
  --once) once=yes ;;
  '') ;;
  *) die "unknown argument $1; use --once, --stop, or none" ;;
esac

if [ -z "${COFFER:-}${COFFER_NO_BUILD:-}" ]; then title "Building"; scripts/build.sh; fi
[ -x "$coffer" ] || die "no binary at $coffer"

if [ -n "$(running_pids)" ]; then echo "demo: an earlier demo is still running; stopping it"; stop_all; fi
for port in "${primary_ports[@]}" "${secondary_ports[@]}" "$third_port" "$proxy_port" "$redis_port"; do
  for p in "$port" $((port + 1)); do
    if (exec 3<>"/dev/tcp/127.0.0.1/$p") 2>/dev/null; then die "port $p is in use by another program; stop it and run this again"; fi
  done
done
rm -rf "$home"; mkdir -p "$home"
[ "$once" = no ] || trap stop_all EXIT
unset VAULT_TOKEN VAULT_ADDR VAULT_NAMESPACE VAULT_FORMAT COFFER_ADDR COFFER_TOKEN 2>/dev/null || true

write_config() { # cluster, number, port, ports of its cluster
  local cluster=$1 n=$2 port=$3; shift 3
  mkdir -p "$home/$cluster/data$n"
  {
    printf 'cluster_name = "%s"\napi_addr = "http://127.0.0.1:%s"\ncluster_addr = "https://127.0.0.1:%s"\ndisable_mlock = true\nlog_level = "info"\n' \
      "$cluster" "$port" $((port + 1))
    printf 'listener "tcp" {\n  address = "127.0.0.1:%s"\n  cluster_address = "127.0.0.1:%s"\n  tls_disable = true\n}\n' "$port" $((port + 1))
    printf 'storage "raft" {\n  path = "%s"\n  node_id = "%s-%s"\n' "$home/$cluster/data$n" "$cluster" "$n"
    local other
    for other in "$@"; do
      [ "$other" = "$port" ] || printf '  retry_join {\n    leader_api_addr = "http://127.0.0.1:%s"\n  }\n' "$other"
    done
    printf '}\n'
  } >"$home/$cluster/node$n.hcl"
}
start_node() { # cluster, number
  "$coffer" server -config="$home/$1/node$2.hcl" >>"$home/$1/node$2.log" 2>&1 &
  echo $! >"$home/$1/node$2.pid"
  disown
}
wait_for() { # seconds, what, command...
  local seconds=$1 what=$2 n; shift 2
  for n in $(seq $((seconds * 10))); do
    if "$@" >/dev/null 2>&1; then return 0; fi
    [ $((n % 10)) -ne 0 ] || printf '.'
    sleep 0.1
  done
  printf '\n'
  for log in "$home"/*/*.log; do echo "--- $log"; tail -n 12 "$log"; done >&2
  die "waited $seconds s for $what; the logs are in $home"
}
# Prints the status code of sys/health, or nothing without a response. Uses Coffer's client, so that curl isn't needed.
health() {
  local output
  if output=$(VAULT_CLIENT_TIMEOUT=2 quiet "$1" read sys/health 2>&1); then echo 200; else sed -n 's/^Code: \([0-9]*\).*/\1/p' <<<"$output"; fi
}
responds() { [ -n "$(health "$1")" ]; }
is_active() { [ "$(health "$1")" = 200 ]; }
is_standby() { [ "$(health "$1")" = 429 ]; }
serves() { is_active "$1" || is_standby "$1"; }
active_of() { local port; for port in "$@"; do if is_active "$port"; then echo "$port"; return; fi; done; return 1; }
other_of() { local down=$1 port; shift; for port in "$@"; do [ "$port" = "$down" ] || { echo "$port"; return; }; done; }
number_of() { local target=$1 n=0 port; shift; for port in "$@"; do n=$((n + 1)); [ "$port" != "$target" ] || { echo $n; return; }; done; }

# Sends a file's unseal keys to a node. Ignores errors, because the node may not have joined yet.
unseal() { # port, keys file
  local key
  while read -r key; do quiet "$1" operator unseal "$key" >/dev/null 2>&1 || true; done <"$2"
}
unseal_until_it_serves() {
  local n
  for n in $(seq 60); do
    if serves "$1"; then return 0; fi
    unseal "$1" "$2"; sleep 0.5
  done
  wait_for 1 "node at port $1 to serve" serves "$1"
}
boot_cluster() { # cluster, ports...
  local cluster=$1 n=0 port; shift
  for port in "$@"; do n=$((n + 1)); write_config "$cluster" "$n" "$port" "$@"; start_node "$cluster" "$n"; done
  for port in "$@"; do wait_for 20 "node at port $port to respond" responds "$port"; done
  on "$1" "$cluster" operator init -key-shares=3 -key-threshold=2 -format=json >"$home/$cluster/init.json"
  sed -n '/"unseal_keys_b64"/,/]/p' "$home/$cluster/init.json" | grep -oE '"[A-Za-z0-9+/=]{40,}"' | tr -d '"' | head -2 >"$home/$cluster/keys"
  json_field root_token <"$home/$cluster/init.json" >"$home/$cluster/root"
  [ -s "$home/$cluster/keys" ] && [ -s "$home/$cluster/root" ] || die "init returned no keys: $(cat "$home/$cluster/init.json")"
  echo "created three unseal keys, two of which unseal a node, and a root token: stored in $home/$cluster"
  for port in "$@"; do unseal_until_it_serves "$port" "$home/$cluster/keys"; done
}

title "Start the primary cluster: three nodes"
boot_cluster primary "${primary_ports[@]}"
P=${primary_ports[0]}
export VAULT_TOKEN; VAULT_TOKEN=$(cat "$home/primary/root")
on "$P" primary operator raft list-peers

title "Start the second cluster: three nodes, not connected to the primary yet"
VAULT_TOKEN=$(cat "$home/secondary/root" 2>/dev/null || true)
boot_cluster secondary "${secondary_ports[@]}"
S=${secondary_ports[0]}

title "On the primary, create a policy, an auth method, a user and secrets"
VAULT_TOKEN=$(cat "$home/primary/root")
say primary "coffer policy write superuser - <<< 'path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"delete\", \"list\", \"sudo\"] }'"
quiet "$P" policy write superuser - <<< 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
on "$P" primary auth enable userpass
on "$P" primary write auth/userpass/users/tester password=changeme policies=superuser
on "$P" primary secrets enable -path=secret kv-v2
on "$P" primary kv put secret/app db=postgres://db1 pool=8
on "$P" primary secrets enable -local -path=local-only kv
on "$P" primary kv put local-only/note where=primary

title "Enable replication: create an activation token on the primary, and activate the secondary with it"
on "$P" primary write -f sys/replication/performance/primary/enable
wait_for 30 "the primary to serve again" active_of "${primary_ports[@]}"
say primary "coffer write -field=wrapping_token sys/replication/performance/primary/secondary-token id=eu-west"
token=$(quiet "$P" write -field=wrapping_token sys/replication/performance/primary/secondary-token id=eu-west)
echo "${token:0:48}…"
VAULT_TOKEN=$(cat "$home/secondary/root")
say secondary "coffer write sys/replication/performance/secondary/enable token=…"
quiet "$S" write sys/replication/performance/secondary/enable token="$token"
unset VAULT_TOKEN
streams() { quiet "$S" read -field=state sys/replication/performance/status 2>/dev/null | grep -q stream-wals; }
printf 'waiting for the initial copy '; wait_for 60 "the secondary to stream" streams; echo
for port in "${secondary_ports[@]}"; do wait_for 60 "the secondary's node at port $port to unseal automatically" serves "$port"; done
echo "all three nodes of the secondary serve requests: they unsealed automatically"

title "Log in to the secondary as a user of the primary, and read a replicated secret"
say secondary "coffer login -method=userpass username=tester password=…"
tester=$(quiet "$S" login -token-only -no-store -method=userpass username=tester password=changeme)
echo "a token of the secondary: ${tester:0:9}…"
export VAULT_TOKEN=$tester
on "$S" secondary kv get secret/app

title "Write to the secondary: the primary stores the secret, and the secondary can read it when the command returns"
on "$S" secondary kv put secret/from-secondary written=there
on "$S" secondary kv get -field=written secret/from-secondary; echo
root=$(cat "$home/primary/root")
VAULT_TOKEN=$root on "$P" primary kv get -field=written secret/from-secondary; echo

title "Local mounts and tokens are not replicated"
if on "$S" secondary kv get local-only/note; then die "the local mount was replicated"; fi
echo "(expected: the secondary doesn't have the local mount)"
if VAULT_TOKEN=$root on "$S" secondary token lookup; then die "the primary's token is valid on the secondary"; fi
echo "(expected: the primary's root token is invalid on the secondary)"
if VAULT_TOKEN=$tester on "$P" primary token lookup; then die "the secondary's token is valid on the primary"; fi
echo "(expected: the secondary's token is invalid on the primary)"

title "Show the replication status and lag"
on "$S" secondary read sys/replication/performance/status
on "$S" secondary replication status

is_replicated() { [ "$(quiet "$1" kv get -field=n secret/"$2" 2>/dev/null)" = "$3" ]; }

title "Kill the primary's active node, then write: the write still reaches the secondary"
active=$(active_of "${primary_ports[@]}"); n=$(number_of "$active" "${primary_ports[@]}")
say primary "kill -9 $(cat "$home/primary/node$n.pid")   # the node at port $active"
kill -9 "$(cat "$home/primary/node$n.pid")"
P=$(other_of "$active" "${primary_ports[@]}")
wait_for 30 "another node to become active" active_of "${primary_ports[@]}"
VAULT_TOKEN=$root on "$P" primary kv put secret/after-kill n=1
wait_for 30 "the write to reach the secondary" is_replicated "$S" after-kill 1
on "$S" secondary kv get -field=n secret/after-kill; echo
echo "restarting and unsealing the killed node"
start_node primary "$n"; wait_for 20 "node $n to respond" responds "$active"; unseal_until_it_serves "$active" "$home/primary/keys"

title "Kill the secondary's active node, then write: the write still reaches the secondary"
active=$(active_of "${secondary_ports[@]}"); n=$(number_of "$active" "${secondary_ports[@]}")
say secondary "kill -9 $(cat "$home/secondary/node$n.pid")   # the node at port $active"
kill -9 "$(cat "$home/secondary/node$n.pid")"
S=$(other_of "$active" "${secondary_ports[@]}")
wait_for 30 "another node to become active" active_of "${secondary_ports[@]}"
VAULT_TOKEN=$root on "$P" primary kv put secret/after-second-kill n=2
wait_for 30 "the write to reach the secondary" is_replicated "$S" after-second-kill 2
on "$S" secondary kv get -field=n secret/after-second-kill; echo
echo "restarting the killed node, and unsealing it with the primary's keys"
start_node secondary "$n"; wait_for 20 "node $n to respond" responds "$active"; unseal_until_it_serves "$active" "$home/primary/keys"
VAULT_TOKEN=$tester on "$S" secondary operator raft list-peers

title "Add a third site, and let the sites fail over by themselves without losing a write"
boot_cluster third "$third_port"
token=$(VAULT_TOKEN=$root quiet "$P" write -field=wrapping_token sys/replication/performance/primary/secondary-token id=ap-south)
VAULT_TOKEN=$(cat "$home/third/root") quiet "$third_port" write sys/replication/performance/secondary/enable token="$token" >/dev/null 2>&1
all_stream() { [ "$(quiet "$S" replication topology | grep -c ' streaming ')" = 2 ]; }
is_ready() { all_stream && [[ $(quiet "$S" replication topology) = *'Automatic failover: ready'* ]]; }
wait_for 60 "the third site to stream" all_stream
home_site=$(quiet "$S" replication topology | sed -n 's/^Primary: //p')
on "$S" secondary write sys/replication/config durability=sync-strict auto_failover=true portable=true
wait_for 30 "the sites to agree" is_ready
on "$S" secondary write sys/config/history retention=72h
on "$S" secondary replication topology

title "Start an application behind the proxy: it logs in at the primary, with a secret ID that is valid once"
mkdir -p "$home/proxy"
printf 'vault { address = "http://127.0.0.1:%s,http://127.0.0.1:%s,http://127.0.0.1:%s" }\n' "$P" "$S" "$third_port" | tee "$home/proxy/proxy.hcl"
printf 'api_proxy {}\nlistener "tcp" {\n  address = "127.0.0.1:%s"\n  tls_disable = true\n}\n' "$proxy_port" >>"$home/proxy/proxy.hcl"
"$coffer" proxy -config="$home/proxy/proxy.hcl" >"$home/proxy/proxy.log" 2>&1 &
echo $! >"$home/proxy/proxy.pid"
disown
wait_for 20 "the proxy to respond" responds "$proxy_port"
on "$S" secondary auth enable approle
on "$S" secondary write auth/approle/role/app role_id=app secret_id_num_uses=1 token_policies=superuser token_ttl=1m
secret_id=$(quiet "$S" write -f -field=secret_id auth/approle/role/app/secret-id)
app_token=$(quiet "$proxy_port" write -field=token auth/approle/login role_id=app secret_id="$secret_id")
redis_accepts() { [ "$(REDISCLI_AUTH=$2 redis-cli -p "$redis_port" --user "$1" ping 2>/dev/null)" = PONG ]; } # user, password
lease=
if command -v redis-server >/dev/null; then
  mkdir -p "$home/redis"
  redis_password=$(quiet "$S" write -field=random_bytes sys/tools/random format=hex)
  redis-server --dir "$home/redis" --bind 127.0.0.1 --port "$redis_port" --save '' --set-proc-title no - \
    <<<"requirepass $redis_password" >"$home/redis/redis.log" 2>&1 &
  echo $! >"$home/redis/redis.pid"
  disown
  wait_for 20 "Redis to respond" redis_accepts default "$redis_password"
  on "$S" secondary secrets enable database
  printf %s "$redis_password" | on "$S" secondary write database/config/cache plugin_name=redis-database-plugin \
    host=127.0.0.1 port="$redis_port" username=default password=- allowed_roles=app
  on "$S" secondary write database/roles/app db_name=cache default_ttl=10m creation_statements=+ping
  say application "coffer read database/creds/app"
  credential=$(VAULT_TOKEN=$app_token quiet "$proxy_port" read -format=json database/creds/app)
  lease=$(json_field lease_id <<<"$credential")
  redis_login=("$(json_field username <<<"$credential")" "$(json_field password <<<"$credential")")
  echo "the primary has created the Redis user ${redis_login[0]}, with a lease of ten minutes"
else
  echo "redis-server is not installed, so the application gets no database user"
fi
app_call() { if VAULT_TOKEN=$app_token quiet "$proxy_port" "$@" >/dev/null 2>>"$home/proxy/application.log"; then echo ok; else echo error; fi; }
run_application() {
  while [ ! -e "$home/stop-writing" ] && kill -0 $$; do
    app_call kv get secret/app
    app_call token renew
    [ -z "$lease" ] || app_call lease renew "$lease"
    sleep 0.2
  done
}
run_application >"$home/application" &
application=$!
echo "the application reads a secret and renews its token${lease:+ and its lease}, again and again"

title "Kill all nodes of the primary while the application runs and a client writes"
: >"$home/acknowledged"
write_until_stopped() {
  local n
  for n in $(seq 2000); do
    [ ! -e "$home/stop-writing" ] && kill -0 $$ || return 0
    if quiet "$S" kv put "secret/orders/$n" n="$n" >/dev/null 2>&1; then echo "$n" >>"$home/acknowledged"; fi
  done
}
has_written() { [ "$(wc -l <"$home/acknowledged")" -ge "$1" ]; }
write_until_stopped &
writer=$!
wait_for 60 "the first writes" has_written 20
say primary "kill -9 $(cat "$home"/primary/*.pid | xargs)"
cat "$home"/primary/*.pid | xargs kill -9
killed_at=$SECONDS before=$(wc -l <"$home/acknowledged")
printf 'no operator steps in '; wait_for 60 "another site to take over" has_written $((before + 2))
printf '\nwrites are acknowledged again after %s s\n' $((SECONDS - killed_at))
wait_for 60 "more writes" has_written $((before + 20))
touch "$home/stop-writing"; wait "$writer" "$application"
found=0
while read -r n; do
  is_replicated "$S" "orders/$n" "$n" || die "the acknowledged write $n is lost"
  found=$((found + 1))
done <"$home/acknowledged"
echo; echo "$bold$(wc -l <"$home/acknowledged") writes were acknowledged, $before of them before the loss. $found were found.$plain"
errors=$(grep -c error "$home/application" || true)
echo "${bold}The application has sent $(wc -l <"$home/application") requests with one token, and got $errors errors.$plain"
[ "$errors" = 0 ] || die "the application got errors: $(cat "$home/proxy/application.log")"

if [ -n "$lease" ]; then
  title "The lease has outlived its site: another one has renewed it, and now deletes its Redis user"
  on "$S" secondary lease lookup "$lease"
  redis_accepts "${redis_login[@]}" || die "the Redis user was deleted early"
  on "$S" secondary lease revoke -sync "$lease"
  if redis_accepts "${redis_login[@]}"; then die "the Redis user has outlived its lease"; fi
  echo "Redis has accepted the user before the revocation, and rejects it now"
fi

title "Restart the lost site: it returns as a secondary. Then move the primary back"
for n in 1 2 3; do start_node primary "$n"; done
for port in "${primary_ports[@]}"; do wait_for 20 "node at port $port to respond" responds "$port"; unseal "$port" "$home/primary/keys"; done
wait_for 60 "the former primary to follow its successor" is_ready
on "$S" secondary replication topology
# On a busy machine, the target may be too slow. Then nothing has changed.
on "$S" secondary replication switchover -to="$home_site" || wait_for 3 "the switchover" quiet "$S" replication switchover -to="$home_site"

title "Done"
if [ "$once" = yes ]; then
  echo "stopping all sites"
else
  cat <<END
All three sites are running. To look around:

  export PATH=$(cd "$(dirname "$coffer")" && pwd):\$PATH
  export VAULT_ADDR=http://127.0.0.1:$P VAULT_TOKEN=$root          # the primary
  export VAULT_ADDR=http://127.0.0.1:$S VAULT_TOKEN=$tester   # the secondary
  coffer status

Web interface: http://127.0.0.1:$S/ui/ (method Username, user tester, password changeme). The page Sites shows all three.

Configuration, data, logs and keys are in $home. Stop them with: $self --stop
END
fi
