#!/usr/bin/env bash
# Installs the servers and tools that tests start, as far as this user can, and prints the folders to add to PATH.
# A test whose program is still missing names it.
set -euo pipefail
cd "$(dirname "$0")/.."
exec 3>&1 >&2
cache=${XDG_CACHE_HOME:-$HOME/.cache}/coffer
failed() { echo "servers: failed to install $*"; }

missing=()
while read -r program package; do
  [ -e "$program" ] || missing+=("$package")
done <<'EOF'
/usr/sbin/sshd openssh-server
/usr/bin/sshpass sshpass
/usr/lib/postgresql postgresql
/usr/sbin/mariadbd mariadb-server
/usr/bin/redis-server redis-server
/usr/sbin/slapd slapd
/usr/bin/ldapadd ldap-utils
/usr/bin/certbot certbot
/usr/sbin/freeradius freeradius
/usr/bin/softhsm2-util softhsm2
/usr/sbin/krb5kdc krb5-kdc
/usr/sbin/kadmin.local krb5-admin-server
/usr/bin/kinit krb5-user
/usr/bin/curl curl
/usr/sbin/haproxy haproxy
/usr/bin/prometheus prometheus
/usr/bin/pkcs11-tool opensc
/usr/bin/gpg gnupg
/usr/bin/tsql freetds-bin
/usr/bin/chromium chromium
/usr/bin/chromedriver chromium-driver
/usr/sbin/ip iproute2
/usr/sbin/debootstrap debootstrap
EOF
if [ ${#missing[@]} -gt 0 ] && command -v apt-get >/dev/null && [ "$(id -u)" = 0 ]; then
  echo "servers: installing ${missing[*]}"
  # In runlevel 1, packages don't start their services.
  { apt-get update -qq && RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"; } >/dev/null ||
    failed "${missing[@]}"
fi

# Debian has no packages of these servers. As root, tests start them as another user, who may not read root's home.
servers=$cache/servers
[ "$(id -u)" != 0 ] || servers=/opt/coffer-servers
conda() { # folder, one of its programs, packages
  [ ! -e "$1/bin/$2" ] && command -v micromamba >/dev/null || return 0
  echo "servers: installing ${*:3}"
  micromamba create -y -q -p "$1" -c conda-forge "${@:3}" >/dev/null || failed "${@:3}"
}
conda "$servers" mongod mongodb consul nomad
conda "$servers-2" kube-apiserver rabbitmq-server minio-server kubernetes-server etcd
conda "$cache/vault" terraform vault=2.0.1 terraform terraform-provider-vault=5.9.0
cargo nextest --version &>/dev/null || conda "$cache/nextest" cargo-nextest cargo-nextest

provider=$cache/oidc-provider
if [ ! -e "$provider/node_modules/.package-lock.json" ] && command -v npm >/dev/null; then
  echo "servers: installing oidc-provider"
  mkdir -p "$provider"
  npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$provider" oidc-provider@9.16.1 || failed oidc-provider
fi

python=$cache/moto
if [ ! -e "$python/bin/moto_server" ] || [ ! -e "$python/bin/openapi-spec-validator" ]; then
  echo "servers: installing moto and openapi-spec-validator"
  { python3 -m venv "$python" && "$python/bin/pip" install --quiet --disable-pip-version-check 'moto[server]' openapi-spec-validator; } ||
    failed moto
fi
scripts/peers.sh
echo "$servers/bin:$servers-2/bin:$python/bin:$cache/vault/bin:$cache/nextest/bin" >&3
