# Rearranges the machine code of a release's binary with BOLT, so that the code that runs often lies together.
# docs/decisions/0048-the-published-build.md has the reasons.
# shellcheck shell=bash

# Sets LLVM_BOLT_DIRECTORY to the directory of llvm-bolt, merge-fdata and llvm-strip.
need_bolt() {
  local major_version
  [ -z "${LLVM_BOLT_DIRECTORY:-}" ] || return 0
  major_version=$(llvm_major_version)
  (packages "bolt-$major_version" "llvm-$major_version") ||
    die "BOLT is needed: set LLVM_BOLT_DIRECTORY to the directory of llvm-bolt, merge-fdata and llvm-strip"
  # BOLT finds its runtime library only by its real path.
  LLVM_BOLT_DIRECTORY=/usr/lib/llvm-$major_version/bin
}

# need_layout_profile BINARY: sets KEELSON_LAYOUT_PROFILE to the path of a new profile of the binary, unless it names one already.
need_layout_profile() {
  local instrumented=$1-instrumented/keelson
  local counts=$KEELSON_TARGET/layout-counts
  [ -z "${KEELSON_LAYOUT_PROFILE:-}" ] || return 0
  as_build_user mkdir -p "${instrumented%/*}"
  as_build_user "$LLVM_BOLT_DIRECTORY/llvm-bolt" "$1" -o "$instrumented" --instrument \
    --instrumentation-file="$counts/counts" --instrumentation-file-append-pid || die "BOLT could not instrument the binary"
  run_training "$instrumented" "$counts"
  KEELSON_LAYOUT_PROFILE=$KEELSON_TARGET/keelson.fdata
  as_build_user "$LLVM_BOLT_DIRECTORY/merge-fdata" -o "$KEELSON_LAYOUT_PROFILE" "$counts"/*.fdata ||
    die "the profile of the layout could not be merged"
  rm -rf "${instrumented%/*}" "$counts"
}

# arrange_code BINARY: rearranges a binary that has its symbols and relocations, and sets KEELSON_BINARY to the stripped result.
# The result with symbols, for a profiler, lies beside it as keelson-with-symbols.
arrange_code() {
  local directory=$1-arranged
  need_bolt
  need_layout_profile "$1"
  [ -f "$KEELSON_LAYOUT_PROFILE" ] || die "KEELSON_LAYOUT_PROFILE names $KEELSON_LAYOUT_PROFILE, which is no file"
  as_build_user mkdir -p "$directory"
  # The entry points of ring's hand-written assembly stay as they are: BOLT cannot tell where some of them end.
  as_build_user "$LLVM_BOLT_DIRECTORY/llvm-bolt" "$1" -o "$directory/keelson-with-symbols" --data "$KEELSON_LAYOUT_PROFILE" \
    --reorder-blocks=ext-tsp --reorder-functions=cdsort --split-functions --split-all-cold --split-eh --skip-funcs='ring_core_.*' ||
    die "BOLT could not arrange the binary"
  KEELSON_BINARY=$directory/keelson
  as_build_user "$LLVM_BOLT_DIRECTORY/llvm-strip" "$directory/keelson-with-symbols" -o "$KEELSON_BINARY" ||
    die "the binary could not be stripped"
}

# need_arranged_binary LIBRARIES [COMPILER OPTION]...: as need_published_binary, and on x86-64 it also arranges the code.
need_arranged_binary() {
  # The gain was measured, and the result tested, only there.
  if [[ $(host_triple) != x86_64-* ]]; then
    need_published_binary "$@"
    return
  fi
  need_bolt
  need_published_binary "$@" -C strip=none -C link-arg=-Wl,--emit-relocs
  arrange_code "$KEELSON_BINARY"
}
