# Finds Rust, Go, Node and kubectl, and downloads those that are missing or too old.
# shellcheck shell=bash
# privileges.sh sets the variables about the build user.
# shellcheck disable=SC2154

RUST_VERSION_MIN=1.95
GO_VERSION_MIN=1.26
NODE_VERSION_MIN=20.19
KUBECTL_VERSION_MIN=1.32

has_user_path=false

# Adds the places of the build user's tools to the PATH.
use_build_user_path() {
  ! "$has_user_path" || return 0
  has_user_path=true
  local user_path
  user_path=$(build_user_path)
  # The first entry is rustup's. Its toolchain is usually newer than the distribution's.
  PATH=${CARGO_HOME:-$build_user_home/.cargo}/bin:${user_path:+$user_path:}$PATH:/usr/local/go/bin:/usr/sbin:/sbin
  # find refuses -execdir with a relative entry, and root must not run programs from the working directory.
  PATH=$(tr : '\n' <<<"$PATH" | grep '^/' | paste -sd :)
}

# Succeeds if the first version number that a command prints is at least VERSION.
# Usage: has_version VERSION COMMAND...
has_version() {
  local output
  output=$(cd "$KEELSON_ROOT" && as_build_user "${@:2}" 2>/dev/null) || return 1
  [[ $output =~ [0-9]+\.[0-9]+(\.[0-9]+)? ]] || return 1
  printf '%s\n' "$1" "${BASH_REMATCH[0]}" | sort --check=quiet --version-sort
}

# Puts the pinned version of a tool first on the PATH.
use_pinned_tool() {
  local directory
  directory=$(as_build_user "$KEELSON_ROOT/cluster/scripts/download-tool" "$1") || return
  PATH=$directory:$PATH
}

need_cargo() {
  use_build_user_path
  if ! has_version "$RUST_VERSION_MIN" rustc --version || ! has_version "$RUST_VERSION_MIN" cargo --version; then
    use_pinned_tool rust || die "Rust $RUST_VERSION_MIN or newer is needed: https://rustup.rs"
  fi
}

need_go() {
  use_build_user_path
  if ! has_version "$GO_VERSION_MIN" go version; then
    use_pinned_tool go || die "Go $GO_VERSION_MIN or newer is needed to build etcd, kubectl and the other real peers"
    # It would lead the new compiler to the old standard library.
    unset GOROOT
  fi
  if "$drops_privileges"; then
    # The tests run Go as root, and must find the packages that the build user has compiled.
    GOCACHE=$(as_build_user go env GOCACHE)
    GOPATH=$(as_build_user go env GOPATH)
    export GOCACHE GOPATH
  fi
}

need_node() {
  use_build_user_path
  if ! has_version "$NODE_VERSION_MIN" node --version || ! command -v npm >/dev/null; then
    use_pinned_tool node || die "Node $NODE_VERSION_MIN or newer is needed for the console's tests"
  fi
}

# Installs /usr/local/bin/kubectl, unless the build user has a kubectl that is new enough.
need_kubectl() {
  local present directory source
  use_build_user_path
  ! has_version "$KUBECTL_VERSION_MIN" kubectl version --client || return 0
  present=$(command -v kubectl) || true
  if directory=$(as_build_user "$KEELSON_ROOT/cluster/scripts/download-tool" kubectl); then
    source=$directory/kubectl
  elif has_version "$GO_VERSION_MIN" go version; then
    say "building kubectl from its Go module instead"
    source=$(as_build_user "$KEELSON_ROOT/bench/peers/build" --quick kubectl) || die "kubectl did not build"
  else
    die "kubectl $KUBECTL_VERSION_MIN or newer is needed: https://kubernetes.io/docs/tasks/tools/"
  fi
  if [ -n "$present" ]; then
    # The user may need the old one for other clusters.
    say "$present is older than $KUBECTL_VERSION_MIN, and was left alone. For this cluster, use $source"
  else
    install -D -m 0755 "$source" /usr/local/bin/kubectl
    say "installed /usr/local/bin/kubectl"
  fi
}
