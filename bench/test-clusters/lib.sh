# shellcheck shell=bash
# What the scripts that run other projects' suites share.

export CGO_ENABLED=0 GOGC=400 GOWORK=off
# These are the flags of the quick peers, whose compiled packages are then reused.
# shellcheck disable=SC2034
QUICK_GO_FLAGS=(-mod=mod -vet=off -trimpath '-gcflags=all=-N -l -dwarf=false' -gcflags=std=-dwarf=false -ldflags=-w)

# copy_module MODULE@VERSION DIRECTORY: Go's own copy is read-only, and its scripts cannot be executed.
copy_module() {
  local source
  source=$(cd / && go mod download -json "$1" | jq -er .Dir)
  cp -rT --no-preserve=mode "$source" "$2"
  find "$2" -name '*.sh' -exec chmod +x {} +
}
