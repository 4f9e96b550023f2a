# Checks that this machine can build Keelson and run containers, and installs the system's packages for both.
# shellcheck shell=bash

# The memory that the build needs: one piece of RocksDB takes 3 GB to compile.
BUILD_MEMORY_MIB_MIN=3500

# Ends the script with the reason, and with what this machine can run instead.
cannot_run_containers() {
  cat >&2 <<END
keelson: you cannot run containers on this machine: $1.
A cluster with real pods needs root on Linux: in a virtual machine, on hardware, or in a container with --privileged.
These need only Rust and g++, and no privileges:
  a cluster with simulated nodes     cargo build && target/debug/keelson test up
  the datastore, in place of etcd    cargo run -- kvstore --data-dir /tmp/keelson-datastore
  the tests of every component       cargo test --workspace
END
  exit 1
}

# Fails unless root may create what containers consist of. It needs no package, and changes nothing that lasts.
check_container_support() {
  local output controller
  [ "$(uname -s)" = Linux ] || die "Keelson runs only on Linux, and this is $(uname -s): use a Linux virtual machine"
  output=$(unshare --mount --net --pid --fork true 2>&1) ||
    cannot_run_containers "root may not create namespaces here ($output)"
  for controller in cpu memory pids; do
    if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
      [ -w /sys/fs/cgroup ] || cannot_run_containers "/sys/fs/cgroup is read-only"
      grep -qw "$controller" /sys/fs/cgroup/cgroup.controllers ||
        cannot_run_containers "the cgroup controller $controller is not enabled"
    else
      [ -f "/sys/fs/cgroup/$controller/cgroup.procs" ] ||
        cannot_run_containers "the cgroup controller $controller is not mounted below /sys/fs/cgroup"
      [ -w "/sys/fs/cgroup/$controller" ] || cannot_run_containers "/sys/fs/cgroup/$controller is read-only"
    fi
  done
  grep -qw overlay /proc/filesystems || modprobe overlay 2>/dev/null ||
    cannot_run_containers "the kernel has no overlayfs (CONFIG_OVERLAY_FS)"
}

# Fails unless the kernel has what the pod network needs. It needs the programs of node_packages.
check_network_support() {
  local output
  output=$(unshare --net ip link add type veth 2>&1) ||
    cannot_run_containers "the kernel cannot create veth interfaces (CONFIG_VETH): $output"
  output=$(unshare --net nft 'add table inet check; add chain inet check nat { type nat hook prerouting priority dstnat; }' 2>&1) ||
    cannot_run_containers "the kernel cannot translate addresses with nftables (CONFIG_NFT_NAT): ${output%%$'\n'*}"
}

# Prints the MiB of memory and swap that this process may use.
memory_mib() {
  local mib file limit
  mib=$(awk '/^(MemTotal|SwapTotal):/ { sum += $2 } END { printf "%d", sum / 1024 }' /proc/meminfo)
  # In a container, the root of the hierarchy has the container's limit.
  for file in /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; do
    limit=$(cat "$file" 2>/dev/null) || continue
    if [[ $limit =~ ^[0-9]+$ ]] && ((limit / 1048576 < mib)); then
      mib=$((limit / 1048576))
    fi
  done
  echo "$mib"
}

# Fails unless the file system of a directory, which need not exist yet, has this much free space.
# Usage: check_free_space DIRECTORY GIB PURPOSE REMEDY
check_free_space() {
  local directory=$1
  local free_mib
  while [ ! -d "$directory" ]; do directory=$(dirname "$directory"); done
  free_mib=$(df --output=avail --block-size=1M "$directory" | tail -n 1)
  ((free_mib >= $2 * 1024)) || die "$3 needs $2 GiB in $1, where $((free_mib)) MiB are free: $4"
}

# Fails unless memory and disk suffice for a build. A build that has been made before needs little more space.
# Usage: check_build_resources PRODUCT GIB, where PRODUCT is a path below cargo's output that the build creates.
check_build_resources() {
  local target=${CARGO_TARGET_DIR:-$KEELSON_ROOT/target}
  local memory
  check_free_space /var/lib/keelson 1 "a cluster" "free some space"
  if [ -e "$target/$1" ]; then
    check_free_space "$target" 1 "the build" "free some space, or run cargo clean"
    return
  fi
  memory=$(memory_mib)
  ((memory >= BUILD_MEMORY_MIB_MIN)) ||
    die "the build needs $BUILD_MEMORY_MIB_MIN MiB of memory, and this machine has $memory MiB: add swap, or install a release that was built elsewhere (docs/getting-started/install.md)"
  check_free_space "$target" "$2" "the build" "free some space, or set CARGO_TARGET_DIR to a directory on another disk"
  check_free_space "$KEELSON_CACHE" 2 "the cache" "free some space, or set KEELSON_CACHE to a directory on another disk"
}

# Installs those Debian packages that are missing.
packages() {
  local package log
  local missing=()
  for package; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing+=("$package")
  done
  [ ${#missing[@]} = 0 ] && return
  command -v apt-get >/dev/null || die "missing: ${missing[*]}; install them with this system's package manager"
  say "installing ${missing[*]}"
  # The index may be absent or stale on a new machine, so it is updated first.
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
  packages g++ make pkg-config curl xz-utils
}
