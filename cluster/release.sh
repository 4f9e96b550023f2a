#!/usr/bin/env bash
# Builds a release for this machine's architecture, and prints its directory: the Debian package, a tarball, the
# dependencies with their licences, install.sh, the files of static.sh, the build's profiles and SHA256SUMS.
# Usage: cluster/release.sh [DIR]
# KEELSON_BINARY and KEELSON_TARGET are as for package.sh. KEELSON_GZIP_LEVEL is 9 unless it is set.
# KEELSON_PROFILE and KEELSON_LAYOUT_PROFILE name the profiles of an earlier build, which saves their training.
# KEELSON_RELEASE_URL is where the directory will be served, which the index for setup-envtest must name.
set -euo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"
exec 3>&1 >&2
need_root
packages jq
need_cargo
# This is the C library of RHEL 9. Its C++ library is too old, so the binary brings its own.
GLIBC_VERSION_MAX=2.34

# Debian's C++ library calls arc4random, which came with glibc 2.36, so the binary gets that function too.
build_portable_binary() {
  local object
  object=$(target_folder)/arc4random.o
  as_build_user mkdir -p "${object%/*}"
  as_build_user cc -c -fPIC -x c -o "$object" - <<'END'
#include <stdlib.h>
#include <unistd.h>
unsigned arc4random(void) {
  unsigned number;
  if (getentropy(&number, sizeof number) != 0) abort();
  return number;
}
END
  need_arranged_binary libstdc++.a -C "link-arg=$object"
}

check_portability() {
  local newest
  [[ $(readelf --dynamic "$KEELSON_BINARY") != *libstdc++* ]] || die "the binary still needs the shared C++ library"
  newest=$(objdump --dynamic-syms "$KEELSON_BINARY" | sed -nE '/^[0-9a-f]+ +w /d; s/.*\(GLIBC_([0-9.]+)\).*/\1/p' | sort -V | tail -n 1)
  dpkg --compare-versions "$newest" le "$GLIBC_VERSION_MAX" ||
    die "the binary needs glibc $newest, and a release must run with $GLIBC_VERSION_MAX: build it on Debian 12"
}

if [ -z "${KEELSON_BINARY:-}" ]; then
  build_packages
  build_portable_binary
  check_portability
fi
export KEELSON_BINARY KEELSON_TARGET=${KEELSON_TARGET:-$(target_folder)}
# Exported, it would make static.sh compile again all that depends on C code.
source_time=${SOURCE_DATE_EPOCH:-$(git -C "$KEELSON_ROOT" log -1 --format=%ct 2>/dev/null || date +%s)}
version=$("$KEELSON_BINARY" --version | awk '{print $2}')
arch=$(dpkg --print-architecture)
out=$(realpath -m "${1:-$KEELSON_TARGET/keelson-$version}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"

# Prints name, version, licence and directory of each crate of others that the program links, with tabs between.
crates() (
  cd "$KEELSON_ROOT"
  cargo tree --locked -p keelson --edges normal,no-proc-macro --prefix none --format '{p}' | cut -d ' ' -f 1,2 >"$work/linked"
  # Our librocksdb-sys compiles the source in the published one, and k8s-pb is read for the API's schema.
  for manifest in {.,kvstore/mvcc/librocksdb-sys/source}/Cargo.toml; do
    cargo metadata --locked --format-version 1 --manifest-path "$manifest"
  done | jq -r --rawfile linked "$work/linked" '
    .packages[] | select(.source and (IN(.name; "librocksdb-sys", "k8s-pb") or IN("\(.name) v\(.version)"; $linked | split("\n")[])))
    | [.name, .version, .license // error("\(.name) names no licence"), (.manifest_path | rtrimstr("/Cargo.toml"))] | @tsv' | sort -u
)

licences() {
  crates >"$work/crates"
  echo "Keelson $version for $arch contains these crates. Their licence texts follow, and last those of the console's libraries."
  echo "Where a choice is offered, as by RocksDB and Zstandard, the permissive licence is taken. SQLite is in the public domain."
  echo "The binary also contains the system's C++ library, and the static one its C library too: $(dpkg-query -Wf '${Package} ${Version} ' libc6 libstdc++6)"
  echo "They are under the LGPL 2.1 and the GCC Runtime Library Exception. cluster/static.sh links the binary with other versions."
  echo
  cut -f 1-3 "$work/crates"
  local name number dir file
  while IFS=$'\t' read -r name number _ dir; do
    while read -r file; do
      printf '\n===== %s %s: %s\n\n%s\n' "$name" "$number" "$file" "$(<"$dir/$file")"
    done < <(find "$dir" -maxdepth 4 -type f \( -iname 'licen[cs]e*' -o -iname 'notice*' \) -printf '%P\n' | LC_ALL=C sort)
  done <"$work/crates"
  printf '\n===== The C library\n\n'
  cat /usr/share/common-licenses/LGPL-2.1
  printf '\n===== The console\n\n'
  cat "$KEELSON_ROOT/console/dist/licenses.txt"
}

licences >"$out/licenses-$arch.txt"
package=$(KEELSON_LICENSES=$out/licenses-$arch.txt "$KEELSON_ROOT/cluster/package.sh")
mv "$package" "$out/keelson_${version}_$arch.deb"
# The package's /usr, for /usr/local. `keelson up` writes the unit.
dpkg-deb --extract "$out/keelson_${version}_$arch.deb" "$work/tree"
tar -C "$work/tree/usr" --sort=name --mtime="@$source_time" -c bin share |
  gzip -n "-${KEELSON_GZIP_LEVEL:-9}" >"$out/keelson_${version}_$arch.tar.gz"
install -m 0755 "$KEELSON_ROOT/cluster/install.sh" "$out"
"$KEELSON_ROOT/cluster/static.sh" "$out" "${KEELSON_RELEASE_URL:-http://localhost:8000}"
[ -z "${KEELSON_PROFILE:-}" ] || gzip -n <"$KEELSON_PROFILE" >"$out/keelson_${version}_$arch.profdata.gz"
[ -z "${KEELSON_LAYOUT_PROFILE:-}" ] || gzip -n <"$KEELSON_LAYOUT_PROFILE" >"$out/keelson_${version}_$arch.fdata.gz"
(cd "$out" && sha256sum keelson*"_${version}_"* envtest-releases-* licenses-* install.sh >SHA256SUMS)
echo "$out" >&3
