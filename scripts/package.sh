#!/usr/bin/env bash
# Builds a .deb, a .tar.gz and the folder for a container image.
#
#   scripts/package.sh [PROFILE]    release (default); dev, which builds faster; or pgo, which runs faster (scripts/pgo.sh)
set -euo pipefail
cd "$(dirname "$0")/.."

profile=${1:-release}
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/coffer/target}
if [ "$profile" = pgo ]; then
  built=$(scripts/pgo.sh)
else
  [ -n "${COFFER_NO_BUILD:-}" ] || scripts/build.sh --profile "$profile"
  built=$CARGO_TARGET_DIR/${profile/#dev/debug}/coffer
fi
# A release has only its number. Other builds add their commit, and sort before it: 0.3.0~dev+17148a5.
read -r _ version _ < <("$built" version)
version=${version#v}
if [[ $version == *-dev* ]]; then version=${version/-dev/\~dev}; else version=${version%+*}; fi
# For reproducible builds.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH

# For dev builds, speed matters more than size.
level=9 compression=()
[ "$profile" != dev ] || { level=1; compression=(-Zgzip -z1); }

out=$CARGO_TARGET_DIR/package
rm -rf "$out"; mkdir -p "$out"
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT

# Writes configuration below $1 and all other files below $2, with zsh's completions in share/$3.
install_files() { # configuration folder, prefix, zsh's folder
  local etc=$1 usr=$2 doc=$2/share/doc/coffer file
  install -D -m 640 deploy/package/coffer.hcl "$etc/coffer/coffer.hcl"
  install -m 644 deploy/package/witness.hcl "$etc/coffer/witness.hcl"
  install -D "$built" "$usr/bin/coffer"
  # Keeps function names for backtraces in the log.
  strip --strip-debug "$usr/bin/coffer"
  install -D -m 644 deploy/package/coffer.service "$usr/lib/systemd/system/coffer.service"
  # The witness has the server's sandbox.
  sed -e 's/^Description=.*/Description=Coffer witness, a voter in automatic failovers/; s/coffer server/coffer witness/; s/coffer\.hcl/witness.hcl/' \
    -e 's/^StateDirectory=coffer/&-witness/; /^#/d; /^ExecReload/d; /^EnvironmentFile/d' \
    deploy/package/coffer.service >"$usr/lib/systemd/system/coffer-witness.service"
  install -d "$usr/share/man/man1" "$usr/share/bash-completion/completions" "$usr/share/$3" "$usr/share/fish/vendor_completions.d"
  "$built" man | gzip -9n >"$usr/share/man/man1/coffer.1.gz"
  "$built" completion bash >"$usr/share/bash-completion/completions/coffer"
  "$built" completion zsh >"$usr/share/$3/_coffer"
  "$built" completion fish >"$usr/share/fish/vendor_completions.d/coffer.fish"
  # Pages keep their folders, so that links between them work.
  find README.md CHANGELOG.md LICENSE benches docs -type f \( -name '*.md' -o -name '*.png' -o -name LICENSE \) -exec sh -c \
    'for file; do install -D -m 644 "$file" "$0/$file"; done' "$doc" {} +
  for file in deploy/haproxy.cfg deploy/{monitoring,kubernetes}/* deploy/chart/{*.*,templates/*}; do install -D -m 644 "$file" "$doc/$file"; done
  install scripts/demo.sh "$doc/demo.sh"
}

name=coffer-$version-$(uname -s | tr '[:upper:]' '[:lower:]')-$(uname -m)
install_files "$work/$name/etc" "$work/$name" zsh/site-functions
tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -C "$work" -c "$name" | gzip "-${level}n" >"$out/$name.tar.gz"

if ! command -v dpkg-shlibdeps >/dev/null; then
  echo "package: skipped the .deb and the image, which need dpkg-dev" >&2
else
  # `dpkg-shlibdeps` runs only inside a source package.
  tree=$work/debian/coffer architecture=$(dpkg --print-architecture)
  install -d "$tree/DEBIAN"
  install_files "$tree/etc" "$tree/usr" zsh/vendor-completions
  rm "$tree/usr/share/doc/coffer/LICENSE"
  install -m 644 deploy/package/debian/copyright "$tree/usr/share/doc/coffer/copyright"
  printf 'Source: coffer\n\nPackage: coffer\nArchitecture: any\n' >"$work/debian/control"
  libraries=$(cd "$work" && dpkg-shlibdeps -O -edebian/coffer/usr/bin/coffer | sed 's/^shlibs:Depends=//')
  install deploy/package/debian/{postinst,prerm,postrm} "$tree/DEBIAN"
  sed "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@LIBRARIES@/$libraries/" deploy/package/debian/control >"$tree/DEBIAN/control"
  # `setup` replaces this file, and dpkg would ask about a changed conffile on every node.
  install -D -m 644 "$tree/etc/coffer/coffer.hcl" "$tree/usr/share/coffer/coffer.hcl" && rm "$tree/etc/coffer/coffer.hcl"
  echo /etc/coffer/witness.hcl >"$tree/DEBIAN/conffiles"
  dpkg-deb "${compression[@]}" --root-owner-group --build "$tree" "$out/coffer_${version}_$architecture.deb" >/dev/null
  install -m 644 deploy/package/Containerfile "$out"
  install deploy/package/docker-entrypoint.sh "$out"
fi
ls -sh1 "$out"/*
