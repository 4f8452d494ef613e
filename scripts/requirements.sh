# shellcheck shell=bash
# Reads tests/requirements.txt. Scripts source this file in the root of the checkout.

cache=${XDG_CACHE_HOME:-$HOME/.cache}/coffer
# As root, tests start servers as another user, who may not read root's home.
servers=$cache/servers
[ "$(id -u)" != 0 ] || servers=/opt/coffer-servers

requirements() { sed -n 's/^\[\(.*\)\]$/\1/p' tests/requirements.txt; }

# field REQUIREMENT KEY
field() { sed -n "/^\[$1\]$/,/^$/s/^$2 //p" tests/requirements.txt; }

# Fails unless tests/requirements.txt has all of these names.
check_names() {
  local name
  for name; do
    grep -qxF "[$name]" tests/requirements.txt && continue
    echo "$name is no requirement of tests; use one of: $(requirements | xargs)" >&2
    return 2
  done
}

# Reads COFFER_TEST_SKIP into the array `skipped`. Fails for an unknown name.
read_skipped() {
  local name
  IFS=, read -r -a skipped <<<"${COFFER_TEST_SKIP:-}"
  for name in "${skipped[@]}"; do [ "$name" = missing ] || check_names "$name"; done
}

# Prints the requirements and those that they need.
with_needs() {
  local name
  for name; do echo "$name $(field "$name" needs)"; done | xargs -r -n 1 | sort -u
}

# The tests search the same folders.
have() {
  local program
  for program; do PATH=$PATH:/usr/sbin command -v "$program" || return 1; done
}

is_met() { (eval "$(field "$1" check)") &>/dev/null </dev/null; }

# Adds the installed programs to PATH, after those of the system.
use_installed() {
  local folder
  for folder in "$servers"/*/bin; do
    [[ ! -d $folder || :$PATH: == *:$folder:* ]] || PATH+=:$folder
  done
}
use_installed
