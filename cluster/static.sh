#!/usr/bin/env bash
# Writes the files of a release that tests download: a static binary, and an archive and an index for setup-envtest.
# Usage: cluster/static.sh DIR URL
# URL is where DIR will be served. KEELSON_STATIC_BINARY names a binary that is built already.
set -euo pipefail
# shellcheck source=cluster/lib.sh
. "$(dirname "$0")/lib.sh"
out=$(realpath -m "${1:?name the directory}")
url=${2:?name the URL of the directory}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

build_static_binary() {
  need_cargo
  need_published_binary "libc.a libm.a libdl.a libpthread.a librt.a libutil.a libstdc++.a" -C target-feature=+crt-static
  KEELSON_STATIC_BINARY=$KEELSON_BINARY
  [[ $(readelf --dynamic "$KEELSON_STATIC_BINARY") != *NEEDED* ]] || die "the binary still needs shared libraries"
}

[ -n "${KEELSON_STATIC_BINARY:-}" ] || build_static_binary >&2
version=$("$KEELSON_STATIC_BINARY" --version | awk '{print $2}')
arch=$(dpkg --print-architecture)
archive=keelson-envtest_${version}_$arch.tar.gz
install -D "$KEELSON_STATIC_BINARY" "$out/keelson-static_${version}_$arch"

# One archive serves all versions, because the binary reads its version from the name of its directory.
install -D "$KEELSON_STATIC_BINARY" "$work/envtest/keelson"
"$work/envtest/keelson" test envtest --dir "$work/envtest" >/dev/null
tar -C "$work" --sort=name --mtime="@${SOURCE_DATE_EPOCH:-0}" --owner=0 --group=0 -c envtest |
  gzip -n "-${KEELSON_GZIP_LEVEL:-9}" >"$out/$archive"
checksum=$(sha512sum <"$out/$archive")
{
  echo "releases:"
  sed -n 's/^[0-9.]*$/v&/p' "$KEELSON_ROOT/upstream/facts/releases.txt" | while read -r release; do
    echo "  $release:"
    echo "    envtest-$release-linux-$arch.tar.gz:"
    echo "      hash: ${checksum%% *}"
    echo "      selfLink: ${url%/}/$archive"
  done
} >"$out/envtest-releases-$arch.yaml"
