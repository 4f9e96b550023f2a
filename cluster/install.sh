#!/bin/sh
# Installs a release of Keelson and what the machine lacks, then starts a cluster or joins one. On a machine that runs
# Keelson it upgrades. All work is in functions, so a download that breaks off runs nothing.
set -eu

usage() {
  cat <<'END'
Usage: install.sh [SOURCE] [--no-start] [FLAG OF `keelson up`]...

SOURCE is the directory or URL of a release (default: the directory of this script).
A machine joins if /etc/keelson/config.yaml or the flags have `server` and `token`, or with KEELSON_URL and KEELSON_TOKEN.
END
}

die() { echo "install.sh: $*" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }
has_apt() { has apt-get && [ -s /var/lib/dpkg/status ]; }

fetch() {
  case $release in
    http://* | https://*)
      if has curl; then curl -fsSL --retry 3 -o "$work/$1" "$release/$1"; else wget -qO "$work/$1" "$release/$1"; fi ;;
    *) cp "${release#file://}/$1" "$work/$1" ;;
  esac || die "cannot get $release/$1: name the directory or URL of a release"
}

# Fetches the file with this ending, verifies it, and sets $file.
fetch_verified() {
  line=$(grep -E "^[0-9a-f]{64}  keelson_[0-9A-Za-z.+~-]+_$arch\.$1\$" "$work/SHA256SUMS" | tail -n 1)
  [ -n "$line" ] || die "$release has no .$1 for $arch"
  fetch "${line##* }"
  file=$work/${line##* }
  (cd "$work" && echo "$line" | sha256sum -c - >/dev/null 2>&1) || die "the checksum of ${line##* } is wrong; nothing was installed"
}

install_packages() {
  if has_apt; then
    # A machine's first boot may still hold the lock, and one without a network may have all that it needs.
    set -- apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=600 "$@"
    export DEBIAN_FRONTEND=noninteractive
    "$@" 2>/dev/null || { apt-get update -qq && "$@"; }
  elif has dnf; then
    dnf install -y -q "$@"
  else
    die "install these with the system's package manager, and run this again: $*"
  fi </dev/null
}

install_tarball() {
  fetch_verified tar.gz
  program=/usr/local/bin/keelson
  mkdir -p /usr/local/bin
  tar -xzOf "$file" bin/keelson >"$program.part"
  chmod 755 "$program.part"
  missing=$("$program.part" packages) || { rm "$program.part" && die "the program does not run on this machine"; }
  # shellcheck disable=SC2086
  [ -z "$missing" ] || install_packages $missing
  tar -C /usr/local --no-overwrite-dir -xzf "$file" share
  sync "$program.part"
  if [ "$(sha256sum <"$program.part")" = "$(sha256sum 2>/dev/null <"$program")" ]; then rm "$program.part" && return; fi
  mv "$program.part" "$program"
  for lock in /run/keelson/*/up.lock; do
    case $(readlink "/proc/$(cat "$lock" 2>/dev/null)/exe") in
      "$program (deleted)") "$program" upgrade --name "$(basename "${lock%/*}")" ;;
    esac
  done
}

main() {
  release=$(dirname "$0")
  case ${1:-} in
    -h | --help) usage && exit ;;
    '' | -*) ;;
    *) release=${1%/} && shift ;;
  esac
  [ "$(id -u)" = 0 ] || die "run this as root"
  case $(uname -sm) in
    'Linux x86_64') arch=amd64 ;;
    'Linux aarch64') arch=arm64 ;;
    *) die "there is no release for $(uname -sm)" ;;
  esac
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  fetch SHA256SUMS
  if has_apt && [ ! -e /usr/local/bin/keelson ]; then
    fetch_verified deb
    install_packages "$file"
    program=/usr/bin/keelson
  else
    install_tarball
  fi
  echo "installed $("$program" --version) as $program"
  [ "${1:-}" != --no-start ] || return 0
  KEELSON_URL=${KEELSON_URL:-${K3S_URL:-}} KEELSON_TOKEN=${KEELSON_TOKEN:-${K3S_TOKEN:-}} "$program" up "$@"
}

main "$@"
