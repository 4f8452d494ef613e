#!/usr/bin/env bash
# Runs the test suite of the Ruby client, which starts a server in dev mode: vault-ruby.sh CHECKOUT [RSPEC ARGUMENTS]
# Needs Ruby: apt-get install ruby ruby-rspec ruby-webmock ruby-webrick ruby-aws-sigv4 ruby-net-http-persistent
set -euo pipefail
cd "$1"
# The suite moves the user's token file.
HOME=$(mktemp -d)
export HOME
trap 'rm -rf "$HOME"' EXIT
excluded=(
  # Vault without Enterprise serves a request for another namespace from the root namespace. Coffer rejects it.
  'a namespace is provided ignores the namespace'
  # A development server is a Raft cluster of one node, so it has a leader.
  'Vault::Sys#leader returns leader information'
)
printf 'RSpec.configure { |config| config.filter_run_excluding full_description: /%s/ }\n' \
  "$(IFS='|'; echo "${excluded[*]}")" >"$HOME/excluded.rb"
rspec --format progress --require "$HOME/excluded.rb" "${@:2}"
