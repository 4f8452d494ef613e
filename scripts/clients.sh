#!/usr/bin/env bash
# Runs the test suites of third-party client libraries against this build. Needs Linux, for a network namespace.
#
#   scripts/clients.sh [CLIENT [TEST RUNNER ARGUMENTS]]    without CLIENT, runs all suites
set -euo pipefail
cd "$(dirname "$0")/.."

clients=(hvac hvac-secondary hvac-namespace vaultrs node-vault vault-ruby terraform)
cache="${XDG_CACHE_HOME:-$HOME/.cache}/coffer/clients"
program="${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/target}/debug/coffer"
[ -x "$program" ] || { echo "clients: $program is missing: make clients builds it" >&2; exit 1; }

# A seal without credentials calls its cloud's metadata service. Tests must not: nothing can listen on port 0.
export AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:0 AZURE_POD_IDENTITY_AUTHORITY_HOST=http://127.0.0.1:0 GCE_METADATA_HOST=127.0.0.1:0

# The suites start a program called `vault`.
mkdir -p "$cache/bin"
ln -sf "$program" "$cache/bin/vault"

# Runs a command in its own network namespace: some tests use addresses on the Internet.
isolated() {
  PATH="$cache/bin:$PATH" unshare --net --map-root-user sh -c 'ip link set lo up && exec "$@"' sh "$@"
}

# Python: https://github.com/hvac/hvac. Its LDAP tests need Java and are skipped without it. The other skipped
# tests are for older versions of Vault.
hvac() {
  local version=2.4.0 home tests=tests/integration_tests
  home="$cache/hvac-$version"
  if [ ! -d "$home/tests" ]; then
    python3 -m venv "$home.venv"
    "$home.venv/bin/pip" install --quiet --disable-pip-version-check 'pytest<8' pytest-xdist parameterized pyhcl jwcrypto \
      'packaging<24' 'Flask<4' Flask-SQLAlchemy 'Authlib<1.7' python-ldap-test requests==2.31.0 'urllib3<2.2'
    "$home.venv/bin/pip" download --quiet --disable-pip-version-check --no-deps --no-binary hvac --dest "$cache" "hvac==$version"
    tar -x -f "$home.tar.gz" -C "$cache"
  fi
  # The client certificate in hvac's repository has expired.
  local client="$home/tests/config_files/client"
  openssl x509 -in "$client-cert.pem" -signkey "$client-key.pem" -days 30 -out "$client-new.pem" && mv "$client-new.pem" "$client-cert.pem"

  local excluded=(
    # Needs TLS 1.1.
    api/auth_methods/test_ldap.py::TestLdap::test_configure_6_update_config_with_non_defaults
    # Expects an error without kubernetes_ca_cert. Vault 2.0.1 accepts that too.
    api/auth_methods/test_kubernetes.py::TestKubernetes::test_configure_5_missing_kubernetes_ca_cert
    # Coffer returns 400 for an unknown issuer, not 500, which clients retry.
    api/secrets_engines/test_pki.py::TestPki::test_delete_issuer
    # Requests a certificate that is valid for every user. Vault rejects it as well since 1.17.6.
    api/secrets_engines/test_ssh.py::TestPki::test_sign_ssh_key_0_success
    # Enterprise features that Coffer lacks: the transform engine and Sentinel policies.
    api/secrets_engines/test_transform.py
    api/system_backend/test_policies.py::TestPolicies::test_{create,read,update,list,delete}_{r,e}gp_policy
    # Expect a schedule's request as the response, with numbers as strings. Coffer returns the fields of Vault's documentation.
    api/system_backend/test_raft.py::TestRaft::test_{create,read,update}_raft_auto_config
  )
  export PYTHONPATH="$PWD/tests/clients" PYTHONDONTWRITEBYTECODE=1
  (cd "$home" && isolated "$home.venv/bin/python" -m pytest -p hvac_coffer -o addopts= -n "$(nproc)" --dist loadscope --quiet --tb short \
    "${excluded[@]/#/--deselect=$tests/}" "$tests" "$@")
}

# hvac's tests against a performance secondary. The script also starts its primary.
hvac-secondary() {
  local tests=tests/integration_tests excluded=(
    # Starts a cluster of its own.
    api/system_backend/test_health.py
    # Only the primary can rotate or rekey, as in Vault.
    api/system_backend/test_key.py::TestKey::test_rekey_multi
    api/system_backend/test_key.py::TestKey::test_rekey_verify_multi
    api/system_backend/test_key.py::TestKey::test_rotate
    v1/test_system_backend.py::TestSystemBackend::test_rekey_multi
    v1/test_system_backend.py::TestSystemBackend::test_rotate
  )
  hvac -p hvac_secondary "${excluded[@]/#/--deselect=$tests/}" "$@"
}

# hvac's tests inside a namespace.
hvac-namespace() {
  local tests=tests/integration_tests excluded=(
    # These paths exist only in the root namespace.
    api/system_backend/test_{audit,health,init,key,leader,quota,raft,seal}.py
    v1/test_system_backend.py::TestSystemBackend::test_{audit_,get_backed_up_keys,rekey_multi,rotate,seal_unseal,start_generate_root_,unseal_multi}
    # Expect the root policy, which no other namespace has, in a list or in a child token.
    {api/system_backend/test_policy.py::TestPolicy,v1/test_system_backend.py::TestSystemBackend}::test_{json_,}policy_manipulation
    v1/test_system_backend.py::TestSystemBackend::test_wrapped_client_token_success
    v1/test_integration.py::IntegrationTest::test_self_auth_token_manipulation
    # Their JWKS URL and their redirect URI are URLs of the root namespace.
    api/auth_methods/test_jwt.py::TestJWT::test_jwt_login_0_success
    api/auth_methods/test_oidc.py::TestOIDC::test_oidc_callback_0_success
  )
  hvac -p hvac_namespace "${excluded[@]/#/--deselect=$tests/}" "$@"
}

# Downloads one commit of a repository.
checkout() { # name, repository, commit
  [ ! -d "$cache/$1" ] || return 0
  git init --quiet "$cache/$1.new"
  git -C "$cache/$1.new" fetch --quiet --depth 1 "$2" "$3"
  git -C "$cache/$1.new" checkout --quiet FETCH_HEAD
  mv "$cache/$1.new" "$cache/$1"
}

# Rust: https://github.com/jmgilman/vaultrs
vaultrs() {
  checkout vaultrs https://github.com/jmgilman/vaultrs 342816da2a1fffa945db134b1b7ee5585f005e8b
  tests/clients/vaultrs.sh "$cache/vaultrs" "$program" "$@"
}

# Node.js: https://github.com/nodevault/node-vault
node-vault() {
  checkout node-vault https://github.com/nodevault/node-vault bd429e885926d2599d4ac8edef41ea5335587ca2
  tests/clients/node-vault.sh "$cache/node-vault" "$program" "$@"
}

# Ruby: https://github.com/hashicorp/vault-ruby
vault-ruby() {
  checkout vault-ruby https://github.com/hashicorp/vault-ruby 98497c232c280889bbb5e368384e3be19244fa90
  isolated tests/clients/vault-ruby.sh "$cache/vault-ruby" "$@"
}

# Terraform's Vault provider, with the configurations in tests/terraform.
terraform() {
  local home path
  scripts/servers.sh terraform
  [[ " $* " != *" --vault "* ]] || scripts/servers.sh vault
  home=$(. scripts/requirements.sh && echo "$servers/terraform")
  path=$(. scripts/requirements.sh && echo "$PATH")
  # With --vault, `vault` must be the real one.
  isolated env PATH="$home/bin:$path:/usr/sbin" python3 -B tests/terraform/run.py --coffer "$program" --plugins "$home/plugins" "$@"
}

[ $# -gt 0 ] || { for client in "${clients[@]}"; do "$client"; done; exit; }
[[ " ${clients[*]} " == *" $1 "* ]] || { echo "clients: unknown client $1; use one of: ${clients[*]}" >&2; exit 1; }
"$@"
