#!/usr/bin/env bash
# Runs the tests: units and properties, then the end-to-end flows with real clients against real containers.
# Usage: cluster/test.sh [--all]
# --all adds the tests in cluster/tests/long.txt, and runs generated tests in full. The last line names how many passed
# and failed.
set -uo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"
mapfile -t long < <(grep -v '^\(#\|$\)' "$KEELSON_ROOT/cluster/tests/long.txt")
case $* in
  '') chosen=(--exact "${long[@]/#/--skip=}") ;;
  --all) chosen=() && export KEELSON_TEST_ALL=1 ;;
  *) die "usage: $0 [--all]" ;;
esac
export PROPTEST_RNG_SEED=${KEELSON_SEED:-1}
need_root
node_packages
build_packages
packages curl jq openssl strace e2fsprogs dpkg-dev faketime procps chromium
need_cargo
say "building the real peers (once)"
need_peers
cd "$KEELSON_ROOT" || exit
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

# Prints a --test option for each suite of the packages that the jq condition $1 selects.
suites() {
  cargo metadata --format-version 1 --no-deps --locked |
    jq -er ".packages[] | select($1) | .targets[] | select(.kind == [\"test\"]) | \"--test=\" + .name"
}

run() {
  # A shell's background job ignores SIGINT, and so would everything it starts; the tests end programs by it.
  env --default-signal=INT,QUIT cargo test --workspace --locked --no-fail-fast "$@" 2>&1
}

run_timed() {
  run --config "target.'cfg(all())'.runner = ['$KEELSON_ROOT/cluster/tests/timed']" "$@" -- "${chosen[@]}"
}

# Ends with a result line in cargo's form.
run_console() {
  console/test.sh 2>&1 | awk '{ print } /^ +[0-9]+ (passed|failed)/ { count[$2] = $1 }
    END { print "test result: console.", count["passed"] + 0, "passed;", count["failed"] + 0, "failed" }'
}


# Prints "SECONDS NAME" for each test of a log.
durations() {
  sed -nE 's/^test (.*) \.\.\. (ok|FAILED) [<(]([0-9.]+) ?s[>)]$/\3 \1/p' "$1"
}

run_all() {
  local built cluster consistency others other_form beside status=0
  mapfile -t cluster < <(suites '.name == "keelson"')
  mapfile -t consistency < <(suites '.name == "keelson-jepsen"')
  mapfile -t others < <(suites '.name != "keelson" and .name != "keelson-jepsen"')
  say "building the tests"
  cargo test --workspace --locked --no-run || return
  # The programs that the consistency tests run: copies, since one of those tests builds a variant in the same place.
  built=$(target_folder)/debug
  install -D -t "$built/tested" "$built/keelson" "$built/keelson-kvstore" || return
  export KEELSON_BIN=$built/tested/keelson KEELSON_KVSTORE_BIN=$built/tested/keelson-kvstore

  # Most suites wait for half of their time, so two run at once.
  say "running the tests; the output of the cluster's suites follows the others'"
  run_timed "${cluster[@]}" >"$logs/cluster" &
  beside=$!
  run_timed --lib --bins "${others[@]}" | tee "$logs/others" || status=1
  # The datastore once more, in the form that this machine's cores do not give it.
  other_form=(--test=server --test=ports)
  [ -z "${KEELSON_TEST_ALL:-}" ] || mapfile -t other_form < <(suites '.name | startswith("keelson-kvstore")')
  KEELSON_DATASTORE_THREADS=$(($(nproc) > 2 ? 1 : 3)) run_timed "${other_form[@]}" | tee -a "$logs/others" || status=1
  run --doc | tee "$logs/doc" || status=1
  run_console | tee "$logs/console" || status=1

  wait "$beside" || status=1
  cat "$logs/cluster"
  # These run alone: on a busy machine too little happens to be judged.
  say "running the consistency tests"
  run_timed "${consistency[@]}" | tee "$logs/consistency" || status=1
  return "$status"
}

run_all
status=$?
out=$logs/.all
cat "$logs"/* >"$out" 2>/dev/null
say "the 20 slowest tests, in seconds"
durations "$out" | sort -rn | awk 'NR <= 20 { seconds = $1; $1 = ""; printf "%6.1f%s\n", seconds, $0 }'
if [ ${#chosen[@]} = 0 ] && printf '%s\n' "${long[@]}" | grep -vxFf <(durations "$out" | cut -d ' ' -f 2-); then
  say "cluster/tests/long.txt has the names above, but no such test ran"
  status=1
fi
# Why each test failed stands again at the end, where the tail of a log shows it.
[ "$status" = 0 ] || grep -a -A 14 "^thread '.* panicked at " "$out" | grep -av '^ *\([0-9]*: \|at \)' | cut -c 1-700
[ "$status" = 0 ] || grep -as -A 14 '^  [0-9]*) tests/' "$logs/console" | cut -c 1-700

passed=$(awk '/^test result:/{p+=$4} END{print p+0}' "$out")
failed=$(awk '/^test result:/{f+=$6} END{print f+0}' "$out")
# A build that broke or a run that died has no result line of its own: it counts as a failure.
[ "$status" = 0 ] || [ "$failed" != 0 ] || failed=1
[ "$passed" != 0 ] || failed=$((failed + 1))
echo "$passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$status" = 0 ]
