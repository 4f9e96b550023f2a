# shellcheck shell=bash
# cluster/up.sh for each kind of user. A stand-in for cargo records who compiles, and delivers the binary of the tests.
packages sudo
build_packages
machines one

# An ordinary user may be unable to enter the directories of the clone and of the peers.
chmod 755 "${work:?}"
mkdir -p clone/cluster tools
cp -r "$KEELSON_ROOT"/cluster/{up.sh,lib.sh,scripts} clone/cluster
cp "$KEELSON_BIN" "$KUBECTL" .
mv "$(basename "$KUBECTL")" tools/kubectl
printf '#!/bin/sh\necho rustc 1.95.0\n' >tools/rustc
cat >tools/cargo <<'END'
#!/bin/sh
case $1 in
  --version) echo cargo 1.95.0 ;;
  metadata) echo "{\"target_directory\":\"$PWD/target\"}" ;;
  build)
    case $* in *--release*) profile=release ;; *) profile=debug ;; esac
    mkdir -p target/$profile
    # Bytes after its end make it another binary.
    { cat "$(dirname "$(realpath "$0")")/../keelson"; echo $profile; } >target/$profile/keelson
    chmod +x target/$profile/keelson
    ;;
esac
END
chmod +x tools/{cargo,rustc}
# A machine of the lab shares the installed packages, but not the list of them.
cp /var/lib/dpkg/status installed-packages

on one <<'END'
  install -D -m 644 $work/installed-packages /var/lib/dpkg/status
  mkdir /var/lib/home
  for user in ann bob; do
    useradd --create-home --base-dir /var/lib/home --shell /bin/bash --no-log-init $user
    cp -r $work/clone /var/lib/home/$user
    mkdir -p /var/lib/home/$user/.cargo
    ln -s $work/tools /var/lib/home/$user/.cargo/bin
    chown -hR $user: /var/lib/home/$user
  done
  echo 'ann ALL=(ALL:ALL) NOPASSWD: ALL' >/etc/sudoers.d/ann
  home=/var/lib/home/ann
  clean=(env -i PATH=/usr/local/bin:/usr/bin:/bin)
  # as USER LINE: runs a line in the user's clone, with no more than a login's variables.
  as() {
    setpriv --reuid $1 --regid $1 --init-groups "${clean[@]}" HOME=/var/lib/home/$1 bash -c "cd ~/clone && $2"
  }
  # refuses_before_compiling TEXT COMMAND...
  refuses_before_compiling() {
    local began=$SECONDS
    refuses "$@"
    ((SECONDS - began < 10))
    [ -z "$(find /var/lib/home -name target)" ]
  }
  with_mounts() { unshare --mount "${clean[@]}" PATH=/usr/bin:/bin:/usr/sbin sh -c "$1 && $home/clone/cluster/up.sh --quick"; }

  echo "a machine that cannot build or run says so first"
  refuses_before_compiling 'you are not root' as bob 'cluster/up.sh --quick'
  refuses_before_compiling 'cargo run -- kvstore' as bob 'cluster/up.sh --quick'
  refuses_before_compiling 'root may not create namespaces' setpriv --bounding-set -sys_admin "${clean[@]}" $home/clone/cluster/up.sh
  refuses_before_compiling 'cgroup' with_mounts 'mount -t tmpfs none /sys/fs/cgroup'
  refuses_before_compiling 'the build needs 6 GiB' with_mounts 'mount -t tmpfs -o size=1g none /mnt && export CARGO_TARGET_DIR=/mnt/target'
  echo 'MemTotal: 1000000 kB' >/run/meminfo
  refuses_before_compiling 'this machine has 976 MiB' with_mounts 'mount --bind /run/meminfo /proc/meminfo'

  echo "under sudo, it compiles as the user, with the user's Rust"
  prints 'installed /usr/local/bin/keelson' as ann 'sudo cluster/up.sh --quick --no-start'
  [ "$(stat -c %U $home/clone/target/debug/keelson /usr/local/bin/keelson | xargs)" = 'ann root' ]
  test ! -e /var/lib/keelson/keelson
  rm -r $home/clone/target

  echo "an ordinary user gets a cluster, a kubeconfig, and the note that the build is for trying"
  prints unoptimized as ann 'cluster/up.sh --quick'
  [ -z "$(find $home ! -user ann)" ]
  prints Ready as ann '~/.cargo/bin/kubectl get nodes'
  export KUBECONFIG=$home/.kube/config
  pod steady
  container() { kubectl get pod steady -o 'jsonpath={.status.containerStatuses[0].containerID} {..restartCount} {..running}'; }
  before=$(container)

  echo "without --quick, root upgrades that cluster in place"
  prints 'upgrading the cluster keelson in place' "${clean[@]}" HOME=$HOME PATH=$work/tools:/usr/bin:/bin $home/clone/cluster/up.sh
  cmp /proc/$(cat /run/keelson/keelson/up.lock)/exe $home/clone/target/release/keelson
  prints running kubectl exec steady -- echo running
  [ "$(container)" = "$before" ]

  echo "--quick does not replace an optimized binary"
  rm /usr/local/bin/keelson
  printf '#!/bin/sh\necho \x27{"optimized": true}\x27\n' | install /dev/stdin /usr/local/bin/keelson
  refuses 'would replace the optimized' as ann 'cluster/up.sh --quick'
END
