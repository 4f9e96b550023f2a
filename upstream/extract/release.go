package main

import (
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// A release is the source of one version of Kubernetes. Paths in it are import paths without `k8s.io/`.
type release struct {
	version string
	minor   int
	// modules has the directory of each module that has been downloaded.
	modules  map[string]string
	packages map[string]*goPackage
}

func newRelease(version string) *release {
	parts := regexp.MustCompile(`^1\.(\d+)\.\d+(-[a-z]+\.\d+)?$`).FindStringSubmatch(version)
	if parts == nil {
		log.Fatalf("%q is no release: write it as 1.38.0 or 1.38.0-rc.0", version)
	}
	return &release{version, must(strconv.Atoi(parts[1])), map[string]string{}, map[string]*goPackage{}}
}

// path returns where a file or package is on disk. It downloads the module if that is missing.
func (r *release) path(name string) string {
	module, rest, _ := strings.Cut(name, "/")
	// The types of definitions have moved to a module of their own, and have kept their names.
	if r.minor >= 38 && strings.HasPrefix(name+"/", definitionsPackage+"/") {
		module = "apiextensions-api"
	}
	if r.modules[module] == "" {
		r.modules[module] = r.download(module)
	}
	return filepath.Join(r.modules[module], rest)
}

func (r *release) download(module string) string {
	version := "v0" + r.version[1:]
	if module == "kubernetes" {
		version = "v" + r.version
	}
	command := exec.Command("go", "mod", "download", "k8s.io/"+module+"@"+version)
	command.Dir = "/"
	command.Env = append(os.Environ(), "GOTOOLCHAIN=local")
	// Go also fails if the module needs a newer compiler, but it has verified and unpacked the source by then.
	if output, err := command.CombinedOutput(); err != nil && !strings.Contains(string(output), "requires go >=") {
		log.Fatalf("download k8s.io/%s@%s: %v: %s", module, version, err, output)
	}
	cache := strings.TrimSpace(string(must(exec.Command("go", "env", "GOMODCACHE").Output())))
	return filepath.Join(cache, "k8s.io", module+"@"+version)
}

func (r *release) read(name string) []byte {
	return must(os.ReadFile(r.path(name)))
}

// glob returns the paths that match a pattern. At least one must.
func (r *release) glob(pattern string) []string {
	depth := strings.Count(pattern, "/")
	module, _, _ := strings.Cut(pattern, "/")
	var names []string
	for _, path := range must(filepath.Glob(r.path(pattern))) {
		segments := strings.Split(path, "/")
		names = append(names, module+"/"+strings.Join(segments[len(segments)-depth:], "/"))
	}
	if len(names) == 0 {
		log.Fatalf("%s has no %s: upstream has moved it", r.version, pattern)
	}
	return names
}
