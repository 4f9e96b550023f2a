# Shared by up.sh, test.sh and .ci/run: what is missing is installed or built, once. Sourced, not run.
# KEELSON_CACHE (default ~/.cache/keelson) holds what is built once for every clone and profile.

say() { printf '==> %s\n' "$*"; }
die() { printf 'keelson: %s\n' "$*" >&2; exit 1; }

KEELSON_ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# Not exported: cargo would compile anew whenever scripts and people call it in turn.
KEELSON_CACHE=${KEELSON_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/keelson}

need_root() {
  [ "$(id -u)" = 0 ] && return
  die "run this as root (sudo $0): it installs packages and starts containers, which make mounts, cgroups, network namespaces and nftables rules"
}

# Installs those Debian packages that are missing.
packages() {
  local missing=()
  for p in "$@"; do
    dpkg-query -W -f '${Status}' "$p" 2>/dev/null | grep -q 'install ok installed' || missing+=("$p")
  done
  [ ${#missing[@]} = 0 ] && return
  command -v apt-get >/dev/null || die "missing: ${missing[*]}; install them with this system's package manager"
  say "installing ${missing[*]}"
  # The index may be absent or stale on a fresh machine: it is read anew before, and errors are shown.
  local log
  log=$(mktemp)
  if ! { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"; } >"$log" 2>&1; then
    tail -n 5 "$log" >&2
    rm -f "$log"
    die "apt-get could not install ${missing[*]}"
  fi
  rm -f "$log"
}

node_packages() {
  packages containerd runc containernetworking-plugins nftables iproute2 busybox-static catatonit ca-certificates
}

build_packages() {
  packages g++ make pkg-config
}

need_cargo() {
  [ -f "$HOME/.cargo/env" ] && . "$HOME/.cargo/env"
  command -v cargo >/dev/null || {
    apt-cache show rustup >/dev/null 2>&1 && packages rustup && rustup default stable
  }
  command -v cargo >/dev/null || die "cargo is missing and this Debian has no package for Rust 1.95: install it with rustup (https://rustup.rs), then run this again"
  local have
  have=$(rustc --version | awk '{print $2}')
  [ "$(printf '%s\n1.95\n' "$have" | sort -V | head -n 1)" = 1.95 ] || die "rustc $have is too old: 1.95 or newer is needed (rustup update stable)"
}

# Cargo compiles RocksDB by itself, once a machine, into KEELSON_CACHE (kvstore/mvcc/librocksdb-sys). Scripts may still
# ask for it.
need_rocksdb() { :; }

# Builds the real peers of the tests, and exports each under the name by which the tests look for it: etcdctl is
# ETCDCTL, and so on.
need_peers() {
  command -v go >/dev/null || die "go is missing (1.26 or newer): the tests build the real etcd, etcdctl, kubectl and others from the pinned modules in bench/peers"
  local peer built name
  for peer in etcd etcdctl etcdutl kubectl kube-apiserver kube-controller-manager kube-scheduler; do
    built=$("$KEELSON_ROOT/bench/peers/build" --quick "$peer") || die "$peer did not build"
    name=${peer^^}
    export "${name//-/_}=$built"
  done
}

need_console_modules() {
  (cd "$KEELSON_ROOT/console" && npm ci --loglevel error) || die "the console's tests and lints need Node 20.19 or newer, and npm"
}


# The folder of cargo's output.
target_folder() {
  (cd "$KEELSON_ROOT" && cargo metadata --format-version 1 --no-deps --locked | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
}

# The release binary: KEELSON_BINARY, and the folder of cargo's output, KEELSON_TARGET.
need_binary() {
  say "building keelson (the first time takes about half an hour on two cores)"
  (cd "$KEELSON_ROOT" && cargo build --release --locked --bin keelson) || die "keelson did not compile"
  KEELSON_TARGET=$(target_folder)
  KEELSON_BINARY=$KEELSON_TARGET/release/keelson
  [ -x "$KEELSON_BINARY" ] || die "cargo left no binary at $KEELSON_BINARY"
}

# A kubectl of 1.32 or newer: what is on the PATH, else the pinned one, built or downloaded.
need_kubectl() {
  command -v kubectl >/dev/null && return
  local built arch v=v1.35.4
  say "getting kubectl"
  if command -v go >/dev/null && built=$("$KEELSON_ROOT/bench/peers/build" kubectl); then
    ln -sf "$built" /usr/local/bin/kubectl
    return
  fi
  case $(uname -m) in x86_64) arch=amd64 ;; aarch64) arch=arm64 ;; *) die "no kubectl on the PATH: install one of 1.32 to 1.35" ;; esac
  packages curl
  local url=https://dl.k8s.io/release/$v/bin/linux/$arch/kubectl part
  part=$(mktemp)
  if curl -fsSL --retry 2 -o "$part" "$url" && echo "$(curl -fsSL "$url.sha256")  $part" | sha256sum -c --quiet; then
    install -m 0755 "$part" /usr/local/bin/kubectl
    rm -f "$part"
  else
    rm -f "$part"
    die "no kubectl on the PATH, and none could be built (go is missing) or downloaded: install one of 1.32 to 1.35"
  fi
}
