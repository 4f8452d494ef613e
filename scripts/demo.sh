#!/usr/bin/env bash
# Shows Vault's guide to replication, creates three protected sites on loopback, and destroys the primary's site under writes.
#
#   scripts/demo.sh          keep the sites running
#   scripts/demo.sh --once   stop the sites afterwards
#   scripts/demo.sh --stop   stop the sites of an earlier run
#
# Outside a checkout, such as in a package, the script uses the installed binary. Set COFFER to use another one.
set -euo pipefail
self=$(realpath "$0")
cd "$(dirname "$0")/.."
[ -e scripts/build.sh ] || COFFER=${COFFER:-$(command -v coffer)}

# The same folder as in the Makefile, to reuse its builds.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/target}
export COFFER_DEMO_HOME=${COFFER_DEMO_HOME:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/demo}
program=${COFFER:-$CARGO_TARGET_DIR/debug/coffer}
home=$COFFER_DEMO_HOME
eu=(127.0.1.1 127.0.1.2 127.0.1.3) us=(127.0.2.1 127.0.2.2 127.0.2.3) ap=(127.0.3.1)
guide_eu=127.0.4.1 guide_us=127.0.5.1
web=127.0.0.1:8300 proxy=127.0.0.1:8500 redis_port=8679

bold=$(tput bold 2>/dev/null || true) plain=$(tput sgr0 2>/dev/null || true)
title() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }
die() { printf 'demo: %s\n' "$*" >&2; exit 1; }
# The demo has its own token file and folder of the set. `show` prints a command and runs it, `say` only prints it.
coffer() { HOME=$home COFFER_SET=$home/set "$program" "$@"; }
say() { printf '\n%s%s$%s %s\n' "$bold" "${prompt:-}" "$plain" "$*"; }
show() { say "coffer $*"; coffer "$@"; }
json_field() { grep -oE "\"$1\": *\"[^\"]+\"" | cut -d'"' -f4; }
listens() { (: <>"/dev/tcp/${1%:*}/${1##*:}") 2>/dev/null; }
fails() { if "$@"; then die "this should have failed: $*"; fi; }

wait_for() { # seconds, what, command...
  local deadline=$((SECONDS + $1)) what=$2 log
  shift 2
  until "$@" >/dev/null 2>&1; do
    if [ $SECONDS -ge $deadline ]; then
      for log in "$home"/*/*.log; do echo "--- $log"; tail -n 12 "$log"; done >&2
      die "waited in vain for $what; the logs are in $home"
    fi
    sleep 0.1
  done
}

running_pids() { # folders of machines. Skips PIDs that other programs have reused.
  local folder pid
  for folder in "$@"; do
    pid=$(cat "$folder/pid" 2>/dev/null) || continue
    if grep -qaF "$folder" "/proc/$pid/cmdline" 2>/dev/null; then echo "$pid"; fi
  done
}
has_stopped() { [ -z "$(running_pids "$@")" ]; }
stop() {
  running_pids "$@" | xargs -r kill -9 2>/dev/null || true
  wait_for 20 "the servers to stop" has_stopped "$@"
}
spawn() { # machine, command...
  mkdir -p "$home/$1"
  "${@:2}" </dev/null >>"$home/$1/output.log" 2>&1 &
  echo $! >"$home/$1/pid"
  disown
}
restart() { # host
  local files=("$home/$1"/*.hcl)
  stop "$home/$1"
  spawn "$1" "$program" server "${files[@]/#/-config=}"
  wait_for 20 "$1 to listen" listens "$1:8200"
}

once=no
case ${1:-} in
  --stop) stop "$home"/*; echo "demo: stopped"; exit 0 ;;
  --once) once=yes ;;
  '') ;;
  # `site create` calls these two in place of ssh and systemd. A machine is a folder and an address on loopback.
  --restart) restart "$2"; exit ;;
  --on)
    [ "$3" != setup ] || set -- "$@" -config="$home/$2/coffer.hcl" -data="$home/$2/data" -exec="\"\$DEMO\" --restart $2"
    exec "$program" "${@:3}" ;;
  *) die "unknown argument $1; use --once, --stop, or none" ;;
esac

if [ -z "${COFFER:-}${COFFER_NO_BUILD:-}" ]; then title "Building"; scripts/build.sh; fi
[ -x "$program" ] || die "no binary at $program"
if ! has_stopped "$home"/*; then echo "demo: an earlier demo is still running; stopping it"; stop "$home"/*; fi
for address in $(printf '%s:8200\n' "${eu[@]}" "${us[@]}" "${ap[@]}" $guide_eu $guide_us | sed 'p; s/0$/1/') $web $proxy 127.0.0.1:$redis_port; do
  ! listens "$address" || die "another program listens on $address; stop it and run this again"
done
rm -rf "$home"
mkdir -p "$home"
[ $once = no ] || trap 'stop "$home"/*' EXIT
unset {VAULT,COFFER}_{ADDR,AGENT_ADDR,CACERT,FORMAT,NAMESPACE,TOKEN}
export DEMO=$self

# Part 1: Vault's guide, with two clusters of one node.

start_cluster() { # name, host. Prints the root token.
  local keys
  mkdir -p "$home/$2/data"
  cat >"$home/$2/coffer.hcl" <<END
cluster_name = "$1"
api_addr     = "http://$2:8200"
cluster_addr = "https://$2:8201"
listener "tcp" {
  address     = "$2:8200"
  tls_disable = true
}
storage "raft" { path = "$home/$2/data" }
END
  restart "$2"
  keys=$(coffer operator init -address="http://$2:8200" -key-shares=1 -key-threshold=1)
  coffer operator unseal -address="http://$2:8200" "$(sed -n 's/^Unseal Key 1: //p' <<<"$keys")" >/dev/null
  sed -n 's/^Initial Root Token: //p' <<<"$keys"
}
at_eu() { prompt=eu VAULT_ADDR=http://$guide_eu:8200 VAULT_TOKEN=$eu_token "$@"; }
at_us() { prompt=us VAULT_ADDR=http://$guide_us:8200 VAULT_TOKEN=$us_token "$@"; }
streams() { [ "$(at_us coffer read -field=state sys/replication/performance/status)" = stream-wals ]; }

title "Vault's guide works unchanged. Start two clusters, and give the first one a user and secrets"
eu_token=$(start_cluster eu $guide_eu) us_token=$(start_cluster us $guide_us)
at_eu show policy write superuser - <<<'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
at_eu show auth enable userpass
at_eu show write auth/userpass/users/tester password=changeme policies=superuser
at_eu show secrets enable -path=secret kv-v2
at_eu show kv put secret/app db=postgres://db1 pool=8
at_eu show secrets enable -local -path=local-only kv
at_eu show kv put local-only/note where=eu

title "Enable replication: create an activation token on the primary, and activate the secondary with it"
at_eu show write -f sys/replication/performance/primary/enable
at_eu say coffer write -field=wrapping_token sys/replication/performance/primary/secondary-token id=us
activation=$(at_eu coffer write -field=wrapping_token sys/replication/performance/primary/secondary-token id=us)
at_us say coffer write sys/replication/performance/secondary/enable token=…
at_us coffer write sys/replication/performance/secondary/enable token="$activation"
wait_for 60 "the secondary to stream" streams
at_us show read sys/replication/performance/status

title "Log in at the secondary as a user of the primary. Read a secret there, and write one"
at_us say coffer login -method=userpass username=tester password=changeme
us_token=$(at_us coffer login -token-only -no-store -method=userpass username=tester password=changeme)
at_us show kv get secret/app
at_us show kv put secret/from-us written=there
at_eu show kv get -field=written secret/from-us
echo

title "Local mounts and tokens are not replicated, so both commands fail"
fails at_us show kv get local-only/note
eu_token=$us_token fails at_eu show token lookup
stop "$home/$guide_eu" "$home/$guide_us"

# Part 2: a protected set.

create() {
  say "coffer site create $*"
  # shellcheck disable=SC2016 # the shell of -exec expands it
  coffer site create -exec='"$DEMO" --on {host}' "${own_folders[@]}" "$@"
  own_folders=()
}
unseal() { say "coffer operator unseal -all"; cat "$home"/set-keys/key-* | coffer operator unseal -all; }
is_ready() { coffer health | grep -q 'any one site'; }
crash() { # hosts
  local pids
  pids=$(running_pids "${@/#/$home/}" | xargs)
  say "kill -9 $pids    # $*"
  stop "${@/#/$home/}"
}
active_of() { coffer operator raft list-peers -site="$1" | awk '$3 == "leader" { print $1 }'; }

title "With Coffer's own commands, three of them make a protected set with TLS, an audit log and backups"
own_folders=(-audit-file="$home/audit.log" -backup-folder="$home/backups")
mkdir "$home/${us[0]}"
printf 'listener "tcp" {\n  address = "%s"\n  tls_disable = true\n}\n' $web >"$home/${us[0]}/web.hcl"
create -new -admin=admin eu "${eu[@]}"
create us "${us[@]}"
create ap "${ap[@]}"
show secrets enable -path=secret kv-v2
show kv put -site=eu secret/app db=postgres://db1
show kv get -site=ap -field=db secret/app
echo
wait_for 60 "the set to be healthy" is_ready
show health

title "Kill the active nodes of two sites: standbys take over, and a write still reaches the secondary"
crashed=("$(active_of eu)" "$(active_of us)")
crash "${crashed[@]}"
wait_for 60 "a write" coffer kv put secret/after-kill n=1
show kv get -site=us -field=n secret/after-kill
echo
for host in "${crashed[@]}"; do restart "$host"; done
unseal
wait_for 60 "the set to be healthy" is_ready

title "Start an application behind the proxy: it logs in with a secret ID that is valid once"
mkdir "$home/proxy"
say "coffer site config proxy"
coffer site config proxy | sed "s/127.0.0.1:8100/$proxy/" | tee "$home/proxy/proxy.hcl"
spawn proxy env COFFER_SET="$home/proxy" "$program" proxy -config="$home/proxy/proxy.hcl"
wait_for 20 "the proxy to listen" listens $proxy
show auth enable approle
show write auth/approle/role/app role_id=app secret_id_num_uses=1 token_policies=admin token_ttl=1m
as_application() { VAULT_ADDR=http://$proxy VAULT_TOKEN=${app_token:-} coffer "$@"; }
app_token=$(as_application write -field=token auth/approle/login role_id=app secret_id="$(coffer write -f -field=secret_id auth/approle/role/app/secret-id)")
redis_accepts() { [ "$(REDISCLI_AUTH=$2 redis-cli -p $redis_port --user "$1" ping 2>/dev/null)" = PONG ]; } # user, password
lease=
if command -v redis-server >/dev/null; then
  redis_password=$(coffer write -field=random_bytes sys/tools/random format=hex)
  mkdir "$home/redis"
  echo "requirepass $redis_password" >"$home/redis/redis.conf"
  spawn redis redis-server "$home/redis/redis.conf" --dir "$home/redis" --bind 127.0.0.1 --port $redis_port --save '' --set-proc-title no
  wait_for 20 "Redis to respond" redis_accepts default "$redis_password"
  show secrets enable database
  printf %s "$redis_password" | show write database/config/cache plugin_name=redis-database-plugin \
    host=127.0.0.1 port=$redis_port username=default password=- allowed_roles=app
  show write database/roles/app db_name=cache default_ttl=10m creation_statements=+ping
  prompt=application say "coffer read database/creds/app"
  credential=$(as_application read -format=json database/creds/app)
  lease=$(json_field lease_id <<<"$credential")
  redis_login=("$(json_field username <<<"$credential")" "$(json_field password <<<"$credential")")
  echo "eu has created the Redis user ${redis_login[0]}, with a lease of ten minutes"
else
  echo "redis-server is not installed, so the application gets no database user"
fi
goes_on() { [ ! -e "$home/stop-writing" ] && kill -0 $$; }
app_call() { if as_application "$@" >/dev/null 2>>"$home/proxy/application.log"; then echo ok; else echo error; fi; }
while goes_on; do
  app_call kv get secret/app
  app_call token renew
  [ -z "$lease" ] || app_call lease renew "$lease"
  sleep 0.2
done >"$home/application" &
application=$!
echo "the application reads a secret and renews its token${lease:+ and its lease}, again and again"

title "Kill all nodes of the primary while the application runs and a client writes"
for n in $(seq 2000); do
  goes_on || break
  if coffer kv put -site=us "secret/orders/$n" n="$n" >/dev/null 2>&1; then echo "$n"; fi
done >"$home/acknowledged" &
writer=$!
has_written() { [ "$(wc -l <"$home/acknowledged")" -ge "$1" ]; }
wait_for 60 "the first writes" has_written 20
crash "${eu[@]}"
killed_at=$SECONDS before=$(wc -l <"$home/acknowledged")
wait_for 60 "another site to take over" has_written $((before + 2))
echo "No operator has stepped in. Writes are acknowledged again after $((SECONDS - killed_at)) s."
wait_for 60 "more writes" has_written $((before + 20))
touch "$home/stop-writing"
wait $writer $application
found=0
while read -r n; do
  [ "$(coffer kv get -site=us -field=n "secret/orders/$n")" = "$n" ] || die "the acknowledged write $n is lost"
  found=$((found + 1))
done <"$home/acknowledged"
errors=$(grep -c error "$home/application" || true)
echo "$bold$(wc -l <"$home/acknowledged") writes were acknowledged, $before of them before the loss. $found were found.$plain"
echo "${bold}The application has sent $(wc -l <"$home/application") requests with one token, and got $errors errors.$plain"
[ "$errors" = 0 ] || die "the application got errors: $(cat "$home/proxy/application.log")"
fails show health

if [ -n "$lease" ]; then
  title "The lease has outlived its site: another one has renewed it, and now deletes its Redis user"
  show lease lookup "$lease"
  redis_accepts "${redis_login[@]}" || die "the Redis user was deleted early"
  show lease revoke -sync "$lease"
  fails redis_accepts "${redis_login[@]}"
  echo "Redis has accepted the user before the revocation, and rejects it now"
fi

title "Restart the lost site: it returns as a secondary. Then move the primary back"
for host in "${eu[@]}"; do restart "$host"; done
unseal
wait_for 60 "the former primary to follow its successor" is_ready
show replication topology
# On a busy machine, the target may be too slow. Then nothing has changed.
show replication switchover -to=eu || wait_for 10 "the switchover" coffer replication switchover -to=eu

title "Done"
if [ $once = yes ]; then
  echo "stopping all sites"
  exit
fi
wait_for 60 "automatic failover to be ready again" is_ready
cat <<END
All three sites are running. To look around:

  export PATH=$(realpath "$(dirname "$program")"):\$PATH COFFER_SET=$home/set VAULT_TOKEN=$(cat "$home/.vault-token")
  coffer health
  coffer kv get -site=us secret/app

For Vault's clients, add VAULT_ADDR=http://$web, a node of us. It also has the web interface, whose page Sites shows all three:
http://$web/ui/ (method Username, user admin, password $(cat "$home/set-keys/admin-password")).

Configuration, data, logs and keys are in $home. Stop the sites with: $self --stop
END
