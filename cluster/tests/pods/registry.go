package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path"
	"runtime"
	"strings"
	"sync"
	"time"
)

const registryHost = "localhost:5000"

type object = map[string]any

// The images that are on the node before any pod, by how their configuration differs from the probe's.
var preloaded = map[string]object{
	"probe":        {},
	"pause":        {"Cmd": []string{"pause"}, "User": "65535:65535"},
	"numeric-user": {"User": "1000:2000"},
	"named-user":   {"User": "app"},
	"settings":     {"Cmd": []string{"from", "image"}, "Env": []string{"PATH=/bin", "A=image", "B=image"}, "WorkingDir": "/tmp"},
	"no-command":   {"Entrypoint": nil},
	"stop-signal":  {"StopSignal": "SIGUSR1"},
}

// layer returns a root with busybox and the probe.
func layer(probe string) []byte {
	var buffer bytes.Buffer
	archive := tar.NewWriter(&buffer)
	add := func(header tar.Header, content []byte) {
		header.Size = int64(len(content))
		check(archive.WriteHeader(&header))
		must(archive.Write(content))
	}
	add(tar.Header{Name: "bin/", Mode: 0o755}, nil)
	add(tar.Header{Name: "etc/", Mode: 0o755}, nil)
	add(tar.Header{Name: "tmp/", Mode: 0o1777}, nil)
	add(tar.Header{Name: "etc/passwd", Mode: 0o644}, []byte("root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n"))
	add(tar.Header{Name: "etc/group", Mode: 0o644}, []byte("root:x:0:\napp:x:1000:\nextra:x:50:app\n"))
	add(tar.Header{Name: "probe", Mode: 0o755}, must(os.ReadFile(probe)))
	add(tar.Header{Name: "busybox", Mode: 0o755}, must(os.ReadFile(must(exec.LookPath("busybox")))))
	for applet := range strings.FieldsSeq(string(must(exec.Command("busybox", "--list").Output()))) {
		add(tar.Header{Name: "bin/" + applet, Typeflag: tar.TypeSymlink, Linkname: "/busybox"}, nil)
	}
	check(archive.Close())
	return buffer.Bytes()
}

// serveRegistry serves a distinct image under every name but "missing". Names below "private/" need the login ann:pass1.
func serveRegistry(probe string) {
	var blobs sync.Map
	store := func(kind string, content []byte) object {
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256(content))
		blobs.Store(digest, content)
		return object{"mediaType": "application/vnd.oci.image." + kind, "digest": digest, "size": len(content)}
	}
	root := store("layer.v1.tar", layer(probe))
	handle := func(w http.ResponseWriter, r *http.Request) {
		name, digest := strings.TrimPrefix(path.Dir(path.Dir(r.URL.Path)), "/v2/"), path.Base(r.URL.Path)
		if user, password, _ := r.BasicAuth(); strings.HasPrefix(name, "private/") && user+":"+password != "ann:pass1" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if strings.Contains(r.URL.Path, "/manifests/") && name != "missing" {
			config := object{"Entrypoint": []string{"/probe"}, "Env": []string{"PATH=/bin"}, "Labels": object{"name": name}}
			maps.Copy(config, preloaded[name])
			image := object{"architecture": runtime.GOARCH, "os": "linux", "config": config, "rootfs": object{"type": "layers", "diff_ids": []any{root["digest"]}}}
			manifest := store("manifest.v1+json", must(json.Marshal(object{
				"schemaVersion": 2, "config": store("config.v1+json", must(json.Marshal(image))), "layers": []any{root},
			})))
			digest = manifest["digest"].(string)
			w.Header().Set("Content-Type", manifest["mediaType"].(string))
		}
		content, exists := blobs.Load(digest)
		if !exists {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Docker-Content-Digest", digest)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content.([]byte)))
	}
	listener := must(net.Listen("tcp", registryHost))
	go func() { check(http.Serve(listener, http.HandlerFunc(handle))) }()
}
