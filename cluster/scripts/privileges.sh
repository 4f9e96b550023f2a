# Decides who does what. A script runs as root, and downloads and compiles as the build user.
# The build user is the user who called sudo. Without one, or if that user cannot write to the clone, it is root.
# shellcheck shell=bash

build_user=$(id -un 2>/dev/null || id -u)
build_user_home=${HOME:-/root}
drops_privileges=false

# Runs a command as the build user.
as_build_user() {
  if "$drops_privileges"; then
    setpriv --reuid "$build_user" --regid "$(id -g "$build_user")" --init-groups \
      env HOME="$build_user_home" USER="$build_user" LOGNAME="$build_user" "$@"
  else
    "$@"
  fi
}

if [ "$(id -u)" = 0 ] && [ "${SUDO_USER:-root}" != root ] &&
  setpriv --reuid "$SUDO_USER" --regid "$(id -g "$SUDO_USER")" --init-groups test -w "$KEELSON_ROOT" 2>/dev/null; then
  build_user=$SUDO_USER
  build_user_home=$(getent passwd "$build_user" | cut -d : -f 6)
  drops_privileges=true
  # The tests run cargo as root, and must find the toolchain and the crates of the build.
  export RUSTUP_HOME=${RUSTUP_HOME:-$build_user_home/.rustup}
  export CARGO_HOME=${CARGO_HOME:-$build_user_home/.cargo}
fi

# Fails unless the script runs as root.
need_root() {
  [ "$(id -u)" = 0 ] && return
  die "run this as root (sudo $0): it installs packages and starts containers, which need mounts, cgroups, network namespaces and nftables rules"
}

# Starts the script again under sudo, unless it runs as root. So the password is needed once, and not after a long build.
# Usage: become_root "$@"
become_root() {
  [ "$(id -u)" != 0 ] || return 0
  command -v sudo >/dev/null || cannot_run_containers "you are not root, and sudo is not installed"
  say "using sudo to install packages and to run containers; compiling runs as $build_user"
  sudo true || cannot_run_containers "you are not root, and sudo did not grant the privileges of root"
  exec sudo --preserve-env --set-home env KEELSON_USER_PATH="$PATH" "$BASH" "$0" "$@"
}

# Prints the PATH of the build user, which sudo has replaced.
build_user_path() {
  if [ -n "${KEELSON_USER_PATH:-}" ]; then
    echo "$KEELSON_USER_PATH"
  elif "$drops_privileges"; then
    # A profile may print something too, so the PATH has the last line.
    # shellcheck disable=SC2016
    as_build_user timeout 5 bash -lc 'printf "\n%s\n" "$PATH"' </dev/null 2>/dev/null | tail -n 1 || true
  fi
}

# Gives the build user the files that root has created below these directories.
# Usage: return_to_build_user DIRECTORY...
return_to_build_user() {
  "$drops_privileges" || return 0
  local directory
  for directory; do
    [ ! -d "$directory" ] || find "$directory" -xdev -user root -execdir chown --no-dereference "$build_user:" {} +
  done
}
