#!/usr/bin/env bash
# Runs the test suite of the Rust client vaultrs against a server: vaultrs.sh CHECKOUT PROGRAM [FILTER]
# The suite starts containers. This script changes a copy of it to start processes on loopback, and excludes tests of AWS, which need LocalStack.
# Needs Node.js 26, and PostgreSQL: apt-get install postgresql
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
program=$(realpath "$2")
copy="${XDG_CACHE_HOME:-$HOME/.cache}/coffer/vaultrs"
rm -rf "$copy"
mkdir -p "$copy"
cp -rp "$1"/{Cargo.toml,Cargo.lock,README.md,vaultrs,vaultrs-login,vaultrs-tests} "$copy"
cd "$copy/vaultrs-tests"

tests=tests/api_tests
rm "$tests/common/images.rs"
cp "$here/vaultrs_setup.rs" "$tests/common/setup.rs"
cp "$here/vaultrs_mocks.mjs" "$tests/common/mocks.mjs"
cat >"$tests/common.rs" <<'RUST'
mod setup;
pub use setup::{TestBuilder, KUB_ACCOUNT_NAME, KUB_NAMESPACE, POSTGRES_PASSWORD, POSTGRES_USER};
RUST
sed -i '/^mod aws;/d' "$tests/main.rs"
sed -i -E '/^(aws-credential|aws-sdk|aws-types|testcontainers)/d; s/"oidc", "aws"/"oidc"/
  s/^tokio = .*/tokio = { workspace = true, features = ["macros", "rt-multi-thread", "time"] }/' Cargo.toml
# The login tests are ignored only because they need containers.
perl -0pi -e 's/#\[tokio::test\]\n#\[ignore\]\nasync fn test_aws_login.*?\n}\n//s; s/#\[instrument\(skip\(localstack_url.*//s; s/#\[ignore\]\n//g' "$tests/login.rs"
# Replace a provider on the Internet by a mock on loopback.
perl -0pi -e 's/TestBuilder::new\(\)/TestBuilder::new().with_oidc()/; s/config::test_set\(client, &endpoint\)/config::test_set(client, &endpoint, test.oidc_url().unwrap())/;
  s/(test_set\(client: &impl Client, endpoint: &OIDCEndpoint)(\) \{\s+\/\/ TODO)/$1, url: &str$2/; s/"https:\/\/samples.auth0.com\/"/format!("{url}\/default")/' "$tests/oidc.rs"
# Coffer rejects a static role for the connection's own user: docs/secrets/database.md.
sed -i 's/username: "postgres".to_string()/username: "app".to_string()/' "$tests/database.rs"
# A certificate without a user name would be valid for all users.
sed -i 's/.allowed_users("\*")/&.default_user("ubuntu")/' "$tests/ssh.rs"

export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$copy-target}" VAULT_BIN="$program"
cargo test --test api_tests "${@:3}" -- --test-threads=3
