#!/usr/bin/env bash
# Runs every test: units and properties, then the end-to-end flows with real clients against real containers.
# The last line names how many passed and failed.
set -uo pipefail
. "$(dirname "$0")/lib.sh"
need_root
node_packages
build_packages
packages curl openssl strace e2fsprogs dpkg-dev
need_cargo
say "building the real peers (once)"
need_peers
cd "$KEELSON_ROOT"
out=$(mktemp)
trap 'rm -f "$out"' EXIT
say "building the tests"
if cargo test --workspace --locked --no-run; then
  # The programs that the consistency tests run: copies, since one of those tests builds a variant in the same place.
  built=$(target_folder)/debug
  install -D -t "$built/tested" "$built/keelson" "$built/keelson-kvstore"
  export KEELSON_BIN=$built/tested/keelson KEELSON_KVSTORE_BIN=$built/tested/keelson-kvstore
fi
say "running the tests"
# A shell's background job ignores SIGINT, and so would everything it starts; the tests end programs by it.
env --default-signal=INT,QUIT cargo test --workspace --locked --no-fail-fast 2>&1 | tee "$out"
status=${PIPESTATUS[0]}
# Why each test failed stands again at the end, where the tail of a log shows it.
[ "$status" = 0 ] || grep -a -A 14 "^thread '.* panicked at " "$out" | grep -av '^ *\([0-9]*: \|at \)' | cut -c 1-700
passed=$(awk '/^test result:/{p+=$4} END{print p+0}' "$out")
failed=$(awk '/^test result:/{f+=$6} END{print f+0}' "$out")
# A build that broke or a run that died has no result line of its own: it counts as a failure.
[ "$status" = 0 ] || [ "$failed" != 0 ] || failed=1
[ "$passed" != 0 ] || failed=$((failed + 1))
echo "$passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$status" = 0 ]
