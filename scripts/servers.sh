#!/usr/bin/env bash
# Installs requirements of tests, as far as this user can, and lists them first. Fails if one is still missing.
#
#   scripts/servers.sh [NAME...]    names of tests/requirements.txt; without NAME, all
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/requirements.sh
exec >&2

# Prints how the requirement is installed.
describe() {
  local key value ways=()
  for key in debian conda pip run remedy; do
    value=$(field "$1" $key)
    [ -n "$value" ] || continue
    case $key in
      debian) ways+=("apt-get install $value") ;;
      conda) ways+=("micromamba install -c conda-forge $value") ;;
      pip) ways+=("pip install $value") ;;
      *) ways+=("$value") ;;
    esac
  done
  value=$(printf '%s; ' "${ways[@]}")
  printf '  %-18s %s\n' "$1" "${value%; }"
}

install_debian_packages() {
  local name packages
  read -r -a packages <<<"$(for name; do field "$name" debian; done | xargs)"
  [ ${#packages[@]} -gt 0 ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return 0
  echo "servers: installing the packages of Debian"
  # In runlevel 1, packages don't start their services.
  apt-get update -qq && RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
}

# Each requirement has a folder of its own, because the versions of their libraries conflict.
install_into_folder() {
  local folder=$servers/$1 conda pip command
  read -r -a conda <<<"$(field "$1" conda)"
  read -r -a pip <<<"$(field "$1" pip)"
  command=$(field "$1" run)
  [ -n "${conda[*]}${pip[*]}$command" ] || return 0
  echo "servers: installing $1"
  if [ ${#conda[@]} -gt 0 ] && command -v micromamba >/dev/null; then micromamba create -y -q -p "$folder" -c conda-forge "${conda[@]}"; fi
  if [ ${#pip[@]} -gt 0 ]; then python3 -m venv "$folder" && "$folder/bin/pip" install --quiet --disable-pip-version-check "${pip[@]}"; fi
  use_installed
  is_met "$1" || eval "$command" >/dev/null
  use_installed
}

unmet() {
  local name
  for name; do is_met "$name" || echo "$name"; done
}

check_names "$@"
mapfile -t names < <(if [ $# -gt 0 ]; then with_needs "$@"; else requirements; fi)
mapfile -t missing < <(unmet "${names[@]}")
[ ${#missing[@]} -gt 0 ] || exit 0

echo "servers: this machine lacks the following. Debian's packages are installed only for root, the others into $servers and $cache."
for name in "${missing[@]}"; do describe "$name"; done
# One failure must not keep the others from being installed. The last check reports it.
install_debian_packages "${missing[@]}" || true
for name in $(unmet "${missing[@]}"); do install_into_folder "$name" || true; done

mapfile -t missing < <(unmet "${missing[@]}")
[ ${#missing[@]} -gt 0 ] || exit 0
echo "servers: still missing:"
for name in "${missing[@]}"; do describe "$name"; done
exit 1
