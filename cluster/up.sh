#!/usr/bin/env bash
# Starts a cluster on this machine: checks the machine, installs what is missing, compiles, and runs `keelson up`.
#
# Usage: cluster/up.sh [--quick] [--no-start] [FLAG OF keelson up]...
#
#   --quick      compile without optimization. That is for trying Keelson, and cluster/test.sh reuses the build.
#                Run the script again without it to upgrade the cluster in place.
#   --no-start   only install keelson and kubectl, for example before `keelson join`.
#
# Run it as root, as a user who may use sudo, or under sudo. It compiles as that user.
set -euo pipefail
# shellcheck source=cluster/lib.sh
. "$(dirname "$0")/lib.sh"

installed=/usr/local/bin/keelson
profile=release
build_gib=4
starts_cluster=true
up_flags=()
for argument; do
  case $argument in
    --quick) profile=debug build_gib=6 ;;
    --no-start) starts_cluster=false ;;
    -h | --help) sed -n '2,/^set /s/^# \?//p' "$0" && exit ;;
    *) up_flags+=("$argument") ;;
  esac
done
"$starts_cluster" || [ ${#up_flags[@]} = 0 ] || die "--no-start starts no cluster, so ${up_flags[*]} would have no effect"

# Copies the binary, so that root does not run a file that the next build replaces or that the user can write.
install_binary() {
  if [ -L "$installed" ] || ! cmp -s "$KEELSON_BINARY" "$installed"; then
    install -D -m 0755 "$KEELSON_BINARY" "$installed.part"
    mv "$installed.part" "$installed"
  fi
}

# Hands each cluster that runs an earlier build over to the installed binary. Its pods keep running.
upgrade_running_clusters() {
  local lock name
  for lock in /run/keelson/*/up.lock; do
    name=$(basename "${lock%/*}")
    case $(readlink "/proc/$(cat "$lock" 2>/dev/null)/exe") in
      # Up to version 0.2.0, this script installed a link into cargo's output.
      "$installed (deleted)" | "$KEELSON_TARGET"/release/keelson*)
        say "upgrading the cluster $name in place"
        "$installed" upgrade --name "$name"
        ;;
    esac
  done
}

become_root "$@"
root_path=$PATH

phase "[1/4] checking this machine"
use_build_user_path
check_container_support
if [ "$profile" = debug ] && [ -x "$installed" ] && ! "$installed" version -o json | grep -Eq '"optimized": ?false'; then
  die "--quick would replace the optimized $installed, and slow down its clusters: leave --quick out, or delete that file first"
fi
check_build_resources "$profile/keelson" "$build_gib"

phase "[2/4] installing what is missing"
node_packages
check_network_support
build_packages
need_cargo
if "$starts_cluster"; then
  need_kubectl
else
  # A worker needs none, so the installation goes on.
  (need_kubectl) || say "continuing without kubectl"
fi

phase "[3/4] compiling, as $build_user"
[ "$profile" = debug ] || say "the first optimized build takes 10 to 45 minutes on two cores; --quick is much faster"
with_heartbeat "still compiling; RocksDB (librocksdb-sys) alone takes several minutes, once for each machine" need_binary "$profile"

install_binary
end_phase
PATH=$root_path
if ! "$starts_cluster"; then
  say "installed $installed in $(format_duration "$SECONDS")"
  exit
fi

say "[4/4] starting the cluster, after $(format_duration "$SECONDS")"
upgrade_running_clusters
exec "$installed" up "${up_flags[@]}"
