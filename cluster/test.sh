#!/usr/bin/env bash
# Runs the tests: units and properties, then real clients against real containers. It installs what is missing.
#
# Usage: cluster/test.sh [--all [PART]... | --list]
#
#   --all           run these tests, and then every part of the long ones
#   --all PART...   run only these parts; the tests that run without --all are the part `default`
#   --list          print the parts, which cluster/tests/parts.txt defines
#
# Run it as root, as a user who may use sudo, or under sudo. It compiles as that user, and runs the tests as root.
# The last line says how many tests passed and failed. KEELSON_SEED chooses other samples and property cases.
set -euo pipefail
# shellcheck source=cluster/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=cluster/scripts/test_parts.sh
. "$KEELSON_ROOT/cluster/scripts/test_parts.sh"

case ${1:-} in
  '') parts=(default) ;;
  --all)
    parts=("${@:2}")
    [ ${#parts[@]} != 0 ] || mapfile -t parts < <(part_names)
    ;;
  --list) describe_parts && exit ;;
  -h | --help) sed -n '2,/^set /s/^# \?//p' "$0" && exit ;;
  *) die "usage: $0 [--all [PART]... | --list]" ;;
esac
for part in "${parts[@]}"; do
  [[ $'\n'$(part_names)$'\n' == *$'\n'$part$'\n'* ]] || die "there is no part '$part': $0 --list prints them"
done

# The jq condition that selects the datastore's server and its command line.
IS_DATASTORE='.name | startswith("keelson-kvstore")'

# Prints a --test option for each suite of the packages that the jq condition $1 selects.
suites() {
  run_cargo metadata --format-version 1 --no-deps --locked |
    jq -er ".packages[] | select($1) | .targets[] | select(.kind == [\"test\"]) | \"--test=\" + .name"
}

# Runs tests, and writes their output to standard output. The arguments are those of `cargo test`.
run_tests() {
  # A shell's background job ignores SIGINT, and so would everything that it starts; the tests end programs by it.
  # Without sudo's variables, the clusters of the tests write no kubeconfig for the user.
  env --default-signal=INT,QUIT --unset=SUDO_USER cargo test "${TEST_BUILD_OPTIONS[@]}" --no-fail-fast \
    --config "target.'cfg(all())'.runner = ['$KEELSON_ROOT/cluster/tests/timed']" "$@" 2>&1
}

# Runs the console's tests, and ends with a result line in cargo's form. The arguments select files.
run_console_tests() {
  env --unset=SUDO_USER console/test.sh "$@" 2>&1 | awk '{ print } /^ +[0-9]+ (passed|failed)/ { count[$2] = $1 }
    END { print "test result: console.", count["passed"] + 0, "passed;", count["failed"] + 0, "failed" }'
}

# Runs tests with the datastore in the form that this machine's cores do not give it: with one thread, or with several.
run_with_other_datastore_threads() {
  KEELSON_DATASTORE_THREADS=$(($(nproc) > 2 ? 1 : 3)) run_tests "$@"
}

# Runs the default tests that use the lab, and then the datastore's suites except blackbox. The arguments are --skip options.
# A lab has priority over other processes, and beside it the members of a datastore could miss their heartbeats.
run_lab_and_datastore_tests() {
  local lane_status=0
  local datastore_suites
  mapfile -t datastore_suites < <(suites "$IS_DATASTORE" | grep -vx -e --test=blackbox)
  run_tests --test=machines -- --exact "$@" || lane_status=1
  run_console_tests logic.spec safety.spec || lane_status=1
  run_tests "${datastore_suites[@]}" -- --exact "$@" || lane_status=1
  # The part datastore-threads also repeats the comparisons with etcd, and the tests of damaged files.
  run_with_other_datastore_threads --test=server --test=ports -- --skip=etcd --skip=damage --skip=repair:: "$@" || lane_status=1
  return "$lane_status"
}

run_default_part() {
  local cluster_suites consistency_suites other_suites skipped cluster_job lab_job
  mapfile -t cluster_suites < <(suites '.name == "keelson"' | grep -vx -e --test=machines)
  mapfile -t consistency_suites < <(suites '.name == "keelson-jepsen"')
  mapfile -t other_suites < <(suites ".name != \"keelson\" and .name != \"keelson-jepsen\" and ($IS_DATASTORE | not)")
  mapfile -t skipped < <(long_tests | sed 's/^/--skip=/')

  # Most suites wait for much of their time, so three run at once.
  phase "running the tests; the output of the cluster's and the datastore's suites follows the others'"
  run_lab_and_datastore_tests "${skipped[@]}" >"$logs/lab" &
  lab_job=$!
  run_tests "${cluster_suites[@]}" -- --exact "${skipped[@]}" >"$logs/cluster" &
  cluster_job=$!
  run_tests --lib --bins "${other_suites[@]}" -- --exact "${skipped[@]}" | tee "$logs/others" || status=1
  wait "$cluster_job" || status=1
  wait "$lab_job" || status=1
  cat "$logs/cluster" "$logs/lab"

  # This suite runs alone: beside the others, the requests of its many members time out on a slow machine.
  phase "running the datastore's tests from outside"
  run_tests --test=blackbox -- --exact "${skipped[@]}" | tee "$logs/blackbox" || status=1

  # These run alone: on a busy machine too little happens to be judged.
  phase "running the consistency tests"
  run_tests "${consistency_suites[@]}" -- --exact "${skipped[@]}" | tee "$logs/consistency" || status=1
}

run_datastore_threads_part() {
  local datastore_suites
  mapfile -t datastore_suites < <(suites "$IS_DATASTORE")
  phase "running the part datastore-threads"
  run_with_other_datastore_threads "${datastore_suites[@]}" | tee "$logs/part-datastore-threads" || status=1
}

run_unprivileged_part() {
  phase "running the part unprivileged"
  run_cargo test --workspace --locked --no-run || die "the tests did not compile without the feature system-tests"
  cargo test --workspace --locked --no-fail-fast \
    --config "target.'cfg(all())'.runner = ['$KEELSON_ROOT/cluster/tests/unprivileged']" 2>&1 |
    tee "$logs/part-unprivileged" || status=1
}

run_console_part() {
  phase "running the part console"
  run_console_tests | tee "$logs/part-console" || status=1
}

# Builds the optimized binary, and checks that it runs and knows its profile.
check_optimized_binary() {
  need_binary release && "$KEELSON_BINARY" version -o json | jq -e .optimized
}

# run_command_part PART COMMAND: runs a part that consists of one command, and counts that as one test.
run_command_part() {
  local result="1 passed; 0 failed"
  phase "running the part $1"
  if ! ("$2"); then
    result="0 passed; 1 failed"
    status=1
  fi
  echo "test result: $1. $result" | tee "$logs/part-$1"
}

# Runs a set of upstream's end-to-end specs. The part `specs-oldest` has the conformance specs of the oldest version.
run_specs_part() {
  local options=(--newest --set "${1#specs-}")
  local log=$logs/part-$1
  local counts
  [ "$1" != specs-oldest ] || options=()
  phase "running the part $1"
  packages python3
  KUBECTL='' bench/conformance/run --keelson "$KEELSON_BIN" "${options[@]}" | tee "$log" || status=1
  counts=$(sed -nE 's/.* ([0-9]+) Passed \| ([0-9]+) Failed.*/\1 passed; \2 failed/p' "$log")
  echo "test result: $1. ${counts:-0 passed; 1 failed}" | tee -a "$log"
}

run_listed_part() {
  local names
  mapfile -t names < <(tests_of_part "$1")
  phase "running the part $1"
  KEELSON_TEST_ALL=1 run_tests --lib --bins --tests -- --exact "${names[@]}" | tee "$logs/part-$1" || status=1
}

# Fails if parts.txt names a test that does not exist, which no part would then miss.
check_listed_tests() {
  local unknown
  run_tests --lib --bins --tests -- --list | sed -n 's/: test$//p' >"$logs/.names" || die "the tests could not be listed"
  unknown=$(listed_tests | grep -vxFf "$logs/.names") || return 0
  die "cluster/tests/parts.txt names tests that do not exist: $unknown"
}

# Prints the slowest tests, the reasons of the failures, the time of each phase, and the counts.
report() {
  local all=$logs/.all
  local passed failed
  cat "$logs"/* >"$all"
  say "the 20 slowest tests, in seconds"
  sed -nE 's/^test (.*) \.\.\. (ok|FAILED) <([0-9.]+)s>$/\3 \1/p; s/^time (.*) <([0-9.]+)s>$/\2 \1/p' "$all" |
    sort -rn | awk 'NR <= 20 { seconds = $1; $1 = ""; printf "%6.1f%s\n", seconds, $0 }'
  # The reasons stand again at the end, where the tail of a log shows them.
  if [ "$status" != 0 ]; then
    grep -a -A 14 "^thread '.* panicked at " "$all" | grep -av '^ *\([0-9]*: \|at \)' | cut -c 1-700 || true
    grep -a -A 14 '^  [0-9]*) tests/' "$all" | cut -c 1-700 || true
  fi
  print_phase_times
  passed=$(awk '/^test result:/ { sum += $4 } END { print sum + 0 }' "$all")
  failed=$(awk '/^test result:/ { sum += $6 } END { print sum + 0 }' "$all")
  # A run that died has no result line of its own, and counts as a failure. So does a run without any test.
  if [ "$failed" = 0 ] && { [ "$status" != 0 ] || [ "$passed" = 0 ]; }; then
    failed=1
  fi
  echo "$passed passed, $failed failed"
  [ "$failed" = 0 ]
}

clean_up() {
  rm -rf "$logs"
  # Some tests compile, and they run as root.
  return_to_build_user "$KEELSON_ROOT" "${target:-}" "$KEELSON_CACHE" "${CARGO_HOME:-}" "${GOCACHE:-}" "${GOPATH:-}"
}

become_root "$@"
cd "$KEELSON_ROOT"
export PROPTEST_RNG_SEED=${KEELSON_SEED:-1}
logs=$(mktemp -d)
status=0
trap clean_up EXIT

phase "checking this machine"
use_build_user_path
check_container_support
check_build_resources debug/keelson-jepsen 12

phase "installing what is missing"
node_packages
check_network_support
build_packages
packages jq openssl strace e2fsprogs dpkg-dev faketime procps chromium sudo
need_cargo
need_console_modules

phase "building the real peers: etcd, kubectl and Kubernetes' control plane"
if [ "${parts[*]}" = default ]; then
  need_peers "${DEFAULT_PART_PEERS[@]}"
else
  need_peers
fi

phase "building the tests"
target=$(target_folder)
with_heartbeat "still compiling" run_cargo test "${TEST_BUILD_OPTIONS[@]}" --no-run || die "the tests did not compile"
# The consistency tests run copies of the programs, because one of those tests builds a variant in the same place.
as_build_user install -D -t "$target/debug/tested" "$target/debug/keelson" "$target/debug/keelson-kvstore"
export KEELSON_BIN=$target/debug/tested/keelson
export KEELSON_KVSTORE_BIN=$target/debug/tested/keelson-kvstore
check_listed_tests

for part in "${parts[@]}"; do
  case $part in
    default) run_default_part ;;
    unprivileged) run_unprivileged_part ;;
    optimized) run_command_part "$part" check_optimized_binary ;;
    code-layout) run_command_part "$part" cluster/tests/code-layout/run ;;
    console) run_console_part ;;
    datastore-threads) run_datastore_threads_part ;;
    specs-*) run_specs_part "$part" ;;
    *) run_listed_part "$part" ;;
  esac
done
report
