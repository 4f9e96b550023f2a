#!/usr/bin/env bash
# Runs every test: units and properties, then the end-to-end flows with real clients against real containers.
# The last line names how many passed and failed.
set -uo pipefail
. "$(dirname "$0")/lib.sh"
need_root
node_packages
build_packages
packages curl jq openssl strace e2fsprogs dpkg-dev
need_cargo
say "building the real peers (once)"
need_peers
cd "$KEELSON_ROOT"
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

# Prints a --test option for each suite of the packages that the jq condition $1 selects.
suites() {
  cargo metadata --format-version 1 --no-deps --locked |
    jq -er ".packages[] | select($1) | .targets[] | select(.kind == [\"test\"]) | \"--test=\" + .name"
}

# Always the whole workspace: with fewer packages, dependencies get other features and are compiled again.
run() {
  # A shell's background job ignores SIGINT, and so would everything it starts; the tests end programs by it.
  env --default-signal=INT,QUIT cargo test --workspace --locked --no-fail-fast "$@" 2>&1
}

run_all() {
  local built cluster consistency others beside status=0
  cluster=$(suites '.name == "keelson"') &&
    consistency=$(suites '.name == "keelson-jepsen"') &&
    others=$(suites '.name != "keelson" and .name != "keelson-jepsen"') || return
  say "building the tests"
  cargo test --workspace --locked --no-run || return
  # The programs that the consistency tests run: copies, since one of those tests builds a variant in the same place.
  built=$(target_folder)/debug
  install -D -t "$built/tested" "$built/keelson" "$built/keelson-kvstore" || return
  export KEELSON_BIN=$built/tested/keelson KEELSON_KVSTORE_BIN=$built/tested/keelson-kvstore

  # Most suites wait for half of their time, so two run at once.
  say "running the tests; the output of the cluster's suites follows the others'"
  run $cluster >"$logs/cluster" &
  beside=$!
  run --lib --bins $others | tee "$logs/others" || status=1
  run --doc | tee "$logs/doc" || status=1
  wait "$beside" || status=1
  cat "$logs/cluster"
  # These run alone: on a busy machine too little happens to be judged.
  say "running the consistency tests"
  run $consistency | tee "$logs/consistency" || status=1
  return "$status"
}

run_all
status=$?
out=$logs/.all
cat "$logs"/* >"$out" 2>/dev/null
# Why each test failed stands again at the end, where the tail of a log shows it.
[ "$status" = 0 ] || grep -a -A 14 "^thread '.* panicked at " "$out" | grep -av '^ *\([0-9]*: \|at \)' | cut -c 1-700
passed=$(awk '/^test result:/{p+=$4} END{print p+0}' "$out")
failed=$(awk '/^test result:/{f+=$6} END{print f+0}' "$out")
# A build that broke or a run that died has no result line of its own: it counts as a failure.
[ "$status" = 0 ] || [ "$failed" != 0 ] || failed=1
[ "$passed" != 0 ] || failed=$((failed + 1))
echo "$passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$status" = 0 ]
