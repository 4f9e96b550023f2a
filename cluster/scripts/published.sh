# Builds the binary of a release: with link-time optimization, and guided by a profile of its own execution.
# docs/decisions/0048-the-published-build.md has the reasons.
# shellcheck shell=bash

# published_cargo COMPILER_FLAGS SUBCOMMAND [OPTION]...: runs cargo on keelson in the profile `published`.
# The flags are separated by \x1f, so that a path may contain spaces. A named target keeps them from the build scripts.
published_cargo() {
  CARGO_ENCODED_RUSTFLAGS=$1 run_cargo "$2" --profile published --target "$(host_triple)" --locked \
    -p keelson --bin keelson "${@:3}" || die "keelson did not compile"
  KEELSON_TARGET=$(target_folder)
  KEELSON_BINARY=$KEELSON_TARGET/$(host_triple)/published/keelson
}

host_triple() {
  (cd "$KEELSON_ROOT" && as_build_user rustc --print host-tuple)
}

llvm_major_version() {
  (cd "$KEELSON_ROOT" && as_build_user rustc --version --verbose | sed -nE 's/^LLVM version: ([0-9]+).*/\1/p')
}

# Sets LLVM_PROFDATA to the program that merges profiles. It must come from the same major version of LLVM as the compiler.
need_llvm_profdata() {
  local libraries major_version
  [ -z "${LLVM_PROFDATA:-}" ] || return 0
  libraries=$(cd "$KEELSON_ROOT" && as_build_user rustc --print target-libdir)
  LLVM_PROFDATA=$libraries/../bin/llvm-profdata
  [ ! -x "$LLVM_PROFDATA" ] || return 0
  major_version=$(llvm_major_version)
  LLVM_PROFDATA=llvm-profdata-$major_version
  command -v "$LLVM_PROFDATA" >/dev/null || (packages "llvm-$major_version") ||
    die "llvm-profdata $major_version is needed: run \`rustup component add llvm-tools\`, or set LLVM_PROFDATA"
}

# run_training BINARY COUNTS_DIRECTORY: empties the directory, and runs an instrumented binary that writes its counts there.
run_training() {
  packages curl jq
  run_cargo build --release --locked -p keelson-bench-kv -p keelson-bench-apiserver -p keelson-bench-scale ||
    die "the load did not compile"
  rm -rf "$2"
  as_build_user mkdir "$2"
  as_build_user "$KEELSON_ROOT/bench/training/run" "$1" "$KEELSON_TARGET/release" "$2" || die "the training failed"
}

# Builds a keelson that counts what it executes, and sets KEELSON_BINARY to its path.
build_instrumented_binary() {
  # The names in a profile depend on cargo's profile, so that stays the same. The counts do not depend on the linking.
  # RocksDB links only without its unused functions, which rustc would keep in an instrumented program.
  published_cargo $'-Cprofile-generate\x1f-Clinker-plugin-lto=no\x1f-Clto=off' \
    rustc -- -C link-arg=-Wl,--gc-sections
}

# Sets KEELSON_PROFILE to the path of a new profile, unless it names one already.
need_execution_profile() {
  local counts
  [ -z "${KEELSON_PROFILE:-}" ] || return 0
  need_llvm_profdata
  build_instrumented_binary
  counts=$KEELSON_TARGET/published-counts
  run_training "$KEELSON_BINARY" "$counts"
  KEELSON_PROFILE=$KEELSON_TARGET/keelson.profdata
  # A sparse profile leaves out the functions that never ran. The compiler would take them for rare, and make them slower.
  as_build_user "$LLVM_PROFDATA" merge --sparse --output "$KEELSON_PROFILE" "$counts" || die "the profile could not be merged"
  export KEELSON_PROFILE
}

# need_published_binary LIBRARIES [COMPILER OPTION]...: builds the binary of a release, and sets KEELSON_BINARY to its path.
# These system libraries are linked statically. For other libraries, only the last crate is compiled and linked again.
need_published_binary() {
  local library directory profile
  need_execution_profile
  KEELSON_TARGET=$(target_folder)
  # The other crates ask for shared libraries, so the linker must find the static ones first.
  directory=$KEELSON_TARGET/static-$(cksum <<<"$1" | cut -d ' ' -f 1)
  as_build_user mkdir -p "$directory"
  for library in $1; do
    as_build_user ln -sf "$(c++ -print-file-name="$library")" "$directory"
  done
  [ -f "$KEELSON_PROFILE" ] || die "KEELSON_PROFILE names $KEELSON_PROFILE, which is no file"
  # Cargo notices another profile by its name.
  profile=$KEELSON_TARGET/keelson-$(cksum <"$KEELSON_PROFILE" | cut -d ' ' -f 1).profdata
  [ -f "$profile" ] || as_build_user cp "$KEELSON_PROFILE" "$profile"
  published_cargo "-Cprofile-use=$profile" rustc -- -L "native=$directory" "${@:2}"
}
