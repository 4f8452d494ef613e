#!/usr/bin/env bash
# The first process of a test's host, in namespaces of its own: installs Coffer as the package does, and runs sshd.
#
#   boot.sh FOLDER PROGRAM    FOLDER has the keys `host` and `user.pub`, and gets the host's disk
set -euo pipefail
folder=$1 program=$2 checkout=$(realpath "$(dirname "$0")/../..")
disk=$(mktemp -d -p "$folder" disk-XXXXXX)

mkdir "$disk"/{etc,work,lib,log,run,bin}
mount -t overlay etc -o "lowerdir=/etc,upperdir=$disk/etc,workdir=$disk/work" /etc
mount --bind "$disk/lib" /var/lib
mount --bind "$disk/log" /var/log
mount --bind "$disk/run" /run
mount --bind "$disk/bin" /usr/local/bin

touch /usr/local/bin/coffer
mount --bind "$program" /usr/local/bin/coffer
install "$checkout/tests/hosts/systemctl.sh" /usr/local/bin/systemctl
install -D -m 640 "$checkout/deploy/package/coffer.hcl" /etc/coffer/coffer.hcl
sh "$checkout/deploy/package/debian/postinst" configure

useradd --no-user-group --home-dir / --password '*' alice
printf 'Defaults !fqdn\nalice ALL=(ALL) NOPASSWD: ALL\n' >/etc/sudoers.d/alice
install -m 644 "$folder/user.pub" /run/authorized_keys
mkdir /run/sshd
/usr/sbin/sshd -D -e -f /dev/null -h "$folder/host" -o AuthorizedKeysFile=/run/authorized_keys -o PasswordAuthentication=no &
# The shell stays, to reap servers that have ended.
wait
