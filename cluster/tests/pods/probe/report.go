package main

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// Longer files are reported by their hash.
const maxShownBytes = 600

// Mounts that the runtime makes by itself.
var runtimeMount = regexp.MustCompile(`^/(proc|sys)(/|$)|^/dev(/pts|/mqueue|/console)?$`)

func read(path string) string {
	content, _ := os.ReadFile(path)
	return string(content)
}

func report() {
	fact("args", fmt.Sprintf("%q", os.Args))
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		fact("env "+name, value)
	}
	directory, _ := os.Getwd()
	fact("directory", directory)
	hostname, _ := os.Hostname()
	fact("hostname", hostname)
	fact("first process", os.Getpid() == 1)
	for line := range strings.Lines(read("/proc/self/status")) {
		name, value, _ := strings.Cut(line, ":")
		value = strings.Join(strings.Fields(value), " ")
		switch name {
		case "Uid", "Gid", "Groups", "NoNewPrivs":
			fact(name, value)
		case "CapEff", "Seccomp":
			fact("machine "+name, value)
		}
	}
	reportMounts()
}

// PROBE_HOST lists the mounts of the machine's own directories, whose content is not the kubelet's work.
func reportMounts() {
	hosts := strings.Fields(os.Getenv("PROBE_HOST"))
	for line := range strings.Lines(read("/proc/self/mountinfo")) {
		before, after, _ := strings.Cut(line, " - ")
		mount, filesystem := strings.Fields(before), strings.Fields(after)
		path := strings.ReplaceAll(mount[4], `\040`, " ")
		isBelow := func(host string) bool { return strings.HasPrefix(path, host+"/") }
		if runtimeMount.MatchString(path) || slices.ContainsFunc(hosts, isBelow) {
			continue
		}
		flags := []string{mount[5][:2]}
		for _, propagation := range mount[6:] {
			flags = append(flags, strings.TrimRight(propagation, ":0123456789"))
		}
		if filesystem[0] == "tmpfs" || filesystem[0] == "hugetlbfs" {
			flags = append(flags, filesystem[0])
			fact("machine mount "+path, filesystem[len(filesystem)-1])
		}
		fact("mount "+path, strings.Join(flags, " "))
		if path != "/" && !slices.Contains(hosts, path) {
			reportFiles(path)
		}
	}
}

func reportFiles(root string) {
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
		info, err := os.Lstat(path)
		if err != nil {
			return nil
		}
		stat := info.Sys().(*syscall.Stat_t)
		text := fmt.Sprintf("%o %d:%d", stat.Mode, stat.Uid, stat.Gid)
		if target, err := os.Readlink(path); err == nil {
			text += " -> " + target
		} else if info.Mode().IsRegular() {
			text += " " + describe(path)
		}
		fact("file "+path, text)
		return nil
	})
}

// describe returns a file's content in a form that is the same in every cluster.
func describe(path string) string {
	content, err := os.ReadFile(path)
	parts := strings.Split(string(content), ".")
	switch {
	case err != nil:
		return "(unreadable)"
	case strings.HasPrefix(parts[0], "-----BEGIN CERTIFICATE"):
		return "(certificate)"
	case len(parts) == 3 && strings.HasPrefix(parts[0], "eyJ"):
		var claims struct {
			Aud      []string
			Sub      string
			Exp, Iat int64
			Bound    struct{ Pod struct{ Name string } } `json:"kubernetes.io"`
		}
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		if err := json.Unmarshal(payload, &claims); err != nil {
			return err.Error()
		}
		return fmt.Sprintf("(token of %s, pod %s, for %v, %d s)", claims.Sub, claims.Bound.Pod.Name, claims.Aud, claims.Exp-claims.Iat)
	case path == "/etc/resolv.conf":
		// The stock kubelet merges options in a map, so their order is random.
		before, after, _ := strings.Cut(string(content), "options ")
		return fmt.Sprint(before, "options ", slices.Sorted(strings.FieldsSeq(after)))
	case len(content) > maxShownBytes:
		return fmt.Sprintf("(%d bytes, %.4x)", len(content), sha256.Sum256(content))
	}
	return string(content)
}
