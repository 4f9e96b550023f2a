# shellcheck shell=bash
# The scripts download the tools that are missing or too old. A server on loopback has archives of the makers' layouts.
machines one

step "a copy of the scripts gets the checksums of small archives"
mkdir -p clone/cluster mirror old
cp -r "$KEELSON_ROOT"/cluster/{lib.sh,scripts} clone/cluster
processor=$(uname -m)

# program PATH TEXT: writes a program that prints the text.
program() {
  mkdir -p "${1%/*}"
  printf '#!/bin/sh\necho "%s"\n' "$2" >"$1"
  chmod +x "$1"
}

: >clone/cluster/scripts/tools.txt
while read -r tool _ url checksum; do
  archive=${url##*/}
  top=${archive%.tar.*}
  case $tool in
    rust)
      program "$top/rustc/bin/rustc" 'rustc 1.95.0 (pinned)'
      program "$top/cargo/bin/cargo" 'cargo 1.95.0 (pinned)'
      program "$top/rustfmt-preview/bin/rustfmt" rustfmt
      program "$top/clippy-preview/bin/cargo-clippy" clippy
      program "$top/rust-std-$processor-unknown-linux-gnu/lib/rustlib/std" std
      program "$top/rust-docs/share/doc/index.html" unwanted
      ;;
    go) top=go && program go/bin/go 'go version go1.26.7 (pinned)' ;;
    node) program "$top/bin/node" 'v20.20.2 (pinned)' && program "$top/bin/npm" 10.8.2 ;;
    kubectl) top=kubernetes && program kubernetes/client/bin/kubectl 'Client Version: v1.35.3 (pinned)' ;;
  esac
  tar -caf "mirror/$archive" "$top"
  checker=sha$((${#checksum} * 4))sum
  echo "$tool $processor $url $("$checker" <"mirror/$archive" | cut -d ' ' -f 1)" >>clone/cluster/scripts/tools.txt
done < <(grep " $processor " "$KEELSON_ROOT/cluster/scripts/tools.txt")

# 1.100 is newer than 1.95, and 1.9 older than 1.26, although they sort the other way as text.
program old/rustc 'rustc 1.63.0' && program old/cargo 'cargo 1.63.0' && program old/go 'go version go1.9.7'
program old/node v18.19.0 && program old/npm 9.2.0 && program old/kubectl 'Client Version: v1.20.2'
program new/rustc 'rustc 1.100.0' && program new/cargo 'cargo 1.100.0'

on one <<'END'
  # Only the programs that the scripts need are on the PATH, whatever the host has installed.
  mkdir /run/bin
  for name in bash sh env id dirname uname grep tr paste sort mkdir flock nproc rm mv curl tar xz gzip sha256sum sha512sum install; do
    ln -s "$(command -v $name)" /run/bin
  done
  busybox httpd -p 127.0.0.1:8000 -h $work/mirror
  # script CACHE DIRECTORIES LINES: runs the lines with the scripts' functions, and with more directories on the PATH.
  script() {
    env -i HOME=/run/home PATH=/run/bin$2 KEELSON_CACHE=/run/$1 KEELSON_DOWNLOAD_MIRROR=http://127.0.0.1:8000/ \
      bash -ec ". $work/clone/cluster/lib.sh; $3"
  }
  all='need_cargo; need_go; need_node; cargo; rustc; go; node'

  echo "missing tools are downloaded"
  [ "$(script missing '' "$all" | grep -c '(pinned)')" = 4 ]
  test -x /run/missing/tools/rust-*/lib/rustlib/std -a -x /run/missing/tools/rust-*/bin/cargo-clippy
  test ! -e /run/missing/tools/rust-*/share
  prints 'installed /usr/local/bin/kubectl' script missing '' need_kubectl
  prints '(pinned)' /usr/local/bin/kubectl

  echo "old tools are passed over and left alone, and new ones are used"
  [ "$(script old :$work/old "$all" | grep -c '(pinned)')" = 4 ]
  prints "$work/old/kubectl is older than 1.32" script old :$work/old need_kubectl
  prints 'rustc 1.100.0' script new :$work/new 'need_cargo; rustc'
  test ! -e /run/new

  echo "a changed, cut or missing archive installs nothing"
  echo changed >>$work/mirror/$(basename $work/mirror/go*)
  truncate --size 100 $work/mirror/rust*
  rm $work/mirror/node*
  refuses 'does not have its pinned checksum' script bad '' need_go
  refuses 'does not have its pinned checksum' script bad '' need_cargo
  refuses 'could not download http://127.0.0.1:8000/node-' script bad '' need_node
  [ -z "$(ls /run/bad/tools)" ]

  echo "what is in the cache needs no server"
  [ "$(script missing '' "$all" | grep -c '(pinned)')" = 4 ]
END
