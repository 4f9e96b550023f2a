# The functions that up.sh, test.sh, .ci/run and the other scripts share. It is sourced, not run.
# shellcheck shell=bash

say() { printf '==> %s\n' "$*"; }
die() { printf 'keelson: %s\n' "$*" >&2; exit 1; }

KEELSON_ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# shellcheck source=cluster/scripts/privileges.sh
. "$KEELSON_ROOT/cluster/scripts/privileges.sh"
# shellcheck source=cluster/scripts/machine.sh
. "$KEELSON_ROOT/cluster/scripts/machine.sh"
# shellcheck source=cluster/scripts/tools.sh
. "$KEELSON_ROOT/cluster/scripts/tools.sh"
# shellcheck source=cluster/scripts/phases.sh
. "$KEELSON_ROOT/cluster/scripts/phases.sh"
# shellcheck source=cluster/scripts/published.sh
. "$KEELSON_ROOT/cluster/scripts/published.sh"
# shellcheck source=cluster/scripts/code_layout.sh
. "$KEELSON_ROOT/cluster/scripts/code_layout.sh"

# The directory of what is downloaded or built once, for every clone and profile.
export KEELSON_CACHE=${KEELSON_CACHE:-${XDG_CACHE_HOME:-$build_user_home/.cache}/keelson}

# The packages and features of the tests. A build with the same options compiles nothing twice.
TEST_BUILD_OPTIONS=(--workspace --locked --features system-tests)

# The number of code generation units for each crate in a first build. Each further unit repeats some work, and other
# crates keep half of the cores busy.
export KEELSON_CODEGEN_UNITS=$((($(nproc) + 1) / 2))

# A first build takes a quarter less time without incremental compilation and in few code units. Set CARGO_INCREMENTAL=1
# for cargo's defaults, with which a build after an edit is faster.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
[ "$CARGO_INCREMENTAL" != 0 ] || export CARGO_PROFILE_DEV_CODEGEN_UNITS=${CARGO_PROFILE_DEV_CODEGEN_UNITS:-$KEELSON_CODEGEN_UNITS}

# Runs cargo in the clone, as the build user. Huge pages make the compiler a few percent faster.
run_cargo() {
  (cd "$KEELSON_ROOT" && MALLOC_CONF=${MALLOC_CONF:-thp:always,metadata_thp:always} as_build_user cargo "$@")
}

# Prints the directory of cargo's output.
target_folder() {
  run_cargo metadata --format-version 1 --no-deps --locked | sed 's/.*"target_directory":"\([^"]*\)".*/\1/'
}

# Builds the binary, and sets KEELSON_BINARY to its path and KEELSON_TARGET to the directory of cargo's output.
# Usage: need_binary [release|debug]
need_binary() {
  local profile=${1:-release}
  local options=(--release --locked)
  [ "$profile" = release ] || options=("${TEST_BUILD_OPTIONS[@]}")
  run_cargo build "${options[@]}" --bin keelson || die "keelson did not compile"
  KEELSON_TARGET=$(target_folder)
  KEELSON_BINARY=$KEELSON_TARGET/$profile/keelson
  [ -x "$KEELSON_BINARY" ] || die "cargo left no binary at $KEELSON_BINARY"
}

# Sets KEELSON_BINARY to the binary that a benchmark measures: the one that KEELSON_BIN names, or else a release build.
need_measured_binary() {
  if [ -n "${KEELSON_BIN:-}" ]; then
    KEELSON_BINARY=$(realpath -e "$(command -v "$KEELSON_BIN")") || die "KEELSON_BIN names $KEELSON_BIN, which is no program"
  else
    need_binary release
  fi
}

# The peers that the default part of the tests needs.
DEFAULT_PART_PEERS=(etcd etcdctl etcdutl kubectl kube-apiserver)

# Builds the named peers, or those of all tests. It exports each under the name by which the tests look for it: etcdctl
# is ETCDCTL, and so on.
need_peers() {
  local peer built name
  need_go
  [ $# != 0 ] || set -- "${DEFAULT_PART_PEERS[@]}" kube-apiserver-newest kube-controller-manager kube-scheduler
  for peer; do
    built=$(as_build_user "$KEELSON_ROOT/bench/peers/build" --quick "$peer") || die "$peer did not build"
    name=${peer^^}
    export "${name//-/_}=$built"
  done
}

# Installs the console's packages, unless those of the present lock file are there.
need_console_modules() {
  local console=$KEELSON_ROOT/console
  need_node
  ! cmp -s "$console/package-lock.json" "$console/node_modules/.installed-lock.json" || return 0
  (cd "$console" && as_build_user npm ci --loglevel error) || die "npm could not install the console's packages"
  as_build_user cp "$console/package-lock.json" "$console/node_modules/.installed-lock.json"
}
