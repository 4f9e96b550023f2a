#!/usr/bin/env bash
# Builds a Debian package of keelson and prints its path: binary, systemd unit, shell completions, manual pages.
# The machine that installs it needs no Rust: sudo apt-get install ./keelson_….deb && sudo keelson up
# KEELSON_BINARY and KEELSON_TARGET name a binary that is there already, and the folder below which the package goes.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
exec 3>&1 >&2
need_root
packages dpkg-dev
if [ -z "${KEELSON_BINARY:-}" ]; then
  build_packages
  need_cargo
  need_binary
fi
version=$("$KEELSON_BINARY" --version | awk '{print $2}')
# The commit's time makes a later build an upgrade for apt.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$KEELSON_ROOT" log -1 --format=%ct 2>/dev/null || date +%s)}
version=$version+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)
arch=$(dpkg --print-architecture)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/tree
install -D -m 0755 "$KEELSON_BINARY" "$tree/usr/bin/keelson"
# A release's binary has no symbols left, and GNU strip would damage the code that BOLT has arranged.
[[ $(readelf --section-headers "$KEELSON_BINARY") != *.symtab* ]] || strip "$tree/usr/bin/keelson"
"$tree/usr/bin/keelson" --version >/dev/null || die "the binary in the package does not run"

install -d "$tree/lib/systemd/system" "$tree/usr/share/man/man1" "$tree/usr/share/doc/keelson"
"$KEELSON_BINARY" systemd-unit --program /usr/bin/keelson >"$tree/lib/systemd/system/keelson.service"
completion() { # shell, path
  install -d "$tree/$(dirname "$2")"
  "$KEELSON_BINARY" completions "$1" >"$tree/$2"
}
completion bash usr/share/bash-completion/completions/keelson
completion zsh usr/share/zsh/vendor-completions/_keelson
completion fish usr/share/fish/vendor_completions.d/keelson.fish
"$KEELSON_BINARY" manual "$tree/usr/share/man/man1"
install -m 0644 "$KEELSON_ROOT/LICENSE" "$tree/usr/share/doc/keelson/copyright"
install -m 0644 "$KEELSON_ROOT/CHANGELOG.md" "$tree/usr/share/doc/keelson/changelog"
[ -z "${KEELSON_LICENSES:-}" ] || install -m 0644 "$KEELSON_LICENSES" "$tree/usr/share/doc/keelson/licenses.txt"
gzip -9n "$tree"/usr/share/man/man1/*.1 "$tree/usr/share/doc/keelson/changelog"

# The C library and its friends, as this machine's versions of them ask for.
mkdir -p "$work/debian"
printf 'Source: keelson\n\nPackage: keelson\nArchitecture: any\n' >"$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O "$tree/usr/bin/keelson" 2>/dev/null | sed -n 's/^shlibs:Depends=//p')

install -d "$tree/DEBIAN"
cat >"$tree/DEBIAN/control" <<CONTROL
Package: keelson
Version: $version
Architecture: $arch
Maintainer: Keelson <keelson@localhost>
Section: admin
Priority: optional
Installed-Size: $(du -sk --exclude=DEBIAN "$tree" | cut -f 1)
Depends: $libraries, containerd | containerd.io, runc | containerd.io, containernetworking-plugins, nftables, iproute2, busybox-static, catatonit, ca-certificates
Suggests: kubectl, slirp4netns | passt, uidmap
Description: Kubernetes cluster in one command, on a datastore of its own
 keelson up starts a whole Kubernetes on this machine: datastore, API server,
 controllers, scheduler, node agent, Service proxy and DNS in one process, with
 containerd beside it. The datastore speaks etcd's API and works alone, too.
CONTROL
install -m 0755 -t "$tree/DEBIAN" "$KEELSON_ROOT"/cluster/debian/*
(cd "$tree" && find usr lib -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum) >"$tree/DEBIAN/md5sums"

out=$KEELSON_TARGET/debian
mkdir -p "$out"
package=$out/keelson_${version}_$arch.deb
dpkg-deb --root-owner-group --build "$tree" "$package"
echo "$package" >&3
