# Shared by `run` and `conformance`: a cluster on the machine `node` of a lab that ends with the script.
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
lab=ingress-$$
work=$(mktemp -d)
trap '"$here/../../cluster/lab" destroy "$lab"; rm -rf "$work"' EXIT

# on MACHINE COMMAND...
on() { "$here/../../cluster/lab" exec "$lab" "$@"; }

# start_cluster KEELSON [FLAG]...
start_cluster() {
  KEELSON_BIN=$(realpath "$1") "$here/../../cluster/lab" create "$lab" --owner $$ node client >&2
  on node keelson up "${@:2}" >&2
  on node kubectl config view --raw --flatten >"$work/kubeconfig"
}

# import_image STATIC-PROGRAM NAME...
import_image() {
  local folder names digest
  folder=$(mktemp -d -p "$work") names=$(printf '"%s",' "${@:2}")
  install -m 755 "$1" "$folder/program"
  tar -C "$folder" -cf "$folder/layer.tar" program
  digest=$(sha256sum "$folder/layer.tar" | cut -d' ' -f1)
  printf '{"architecture":"%s","os":"linux","config":{"Entrypoint":["/program"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$(go env GOARCH)" "$digest" >"$folder/config.json"
  printf '[{"Config":"config.json","RepoTags":[%s],"Layers":["layer.tar"]}]' "${names%,}" >"$folder/manifest.json"
  tar -C "$folder" -cf "$folder/image.tar" manifest.json config.json layer.tar
  on node keelson images import "$folder/image.tar" >&2
}
