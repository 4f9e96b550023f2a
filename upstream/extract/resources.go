package main

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"log"
	"path"
	"regexp"
	"strings"
)

// A resource is an entry of a discovery document.
type resource struct {
	Name, Kind, StorageVersionHash string
	Namespaced                     bool
	Verbs, ShortNames, Categories  []string

	groupVersion string
	// storedAs is the group and version in which the datastore holds its objects.
	storedAs string
}

var stableVersion = regexp.MustCompile(`(^|/)v\d+$`)

// discover reads the discovery documents that a release records of a server with every API enabled.
func discover(source *release) []resource {
	var resources []resource
	byHash := map[string]string{}
	for _, name := range source.glob("kubernetes/api/discovery/api*__v*.json") {
		var document struct {
			GroupVersion string
			Resources    []resource
		}
		must(name, json.Unmarshal(source.read(name), &document))
		group, version := path.Split(document.GroupVersion)
		for _, entry := range document.Resources {
			entry.groupVersion = document.GroupVersion
			resources = append(resources, entry)
			// Definitions are stored as v1beta1, which is no longer served.
			for _, stored := range []string{version, "v1beta1"} {
				hash := sha256.Sum256([]byte(strings.TrimSuffix(group, "/") + "/" + stored + "/" + entry.Kind))
				byHash[base64.StdEncoding.EncodeToString(hash[:8])] = group + stored
			}
		}
	}
	for index, entry := range resources {
		resources[index].storedAs = byHash[entry.StorageVersionHash]
		if entry.StorageVersionHash != "" && resources[index].storedAs == "" {
			log.Fatalf("%s of %s is stored in an unknown version", entry.Name, source.version)
		}
	}
	return resources
}

func extractResources(source *release) []fact {
	var facts []fact
	for _, entry := range discover(source) {
		described := fact{name: entry.groupVersion + "/" + entry.Name}
		described.mark("on", stableVersion.MatchString(entry.groupVersion))
		described.set("kind", entry.Kind)
		described.mark("namespaced", entry.Namespaced)
		described.set("stored", entry.storedAs)
		described.set("verbs", entry.Verbs...)
		described.set("short", entry.ShortNames...)
		described.set("categories", entry.Categories...)
		facts = append(facts, described)
	}
	return sorted(facts)
}

// storedBetaKinds returns the beta types in which any release stores a kind that is stable in any release.
func storedBetaKinds(releases []*release) []string {
	var resources []resource
	for _, source := range releases {
		resources = append(resources, discover(source)...)
	}
	isStable := map[string]bool{}
	for _, entry := range resources {
		if stableVersion.MatchString(entry.groupVersion) {
			isStable[path.Dir(entry.groupVersion)+entry.Kind] = true
		}
	}
	var kinds []string
	for _, entry := range resources {
		if strings.Contains(entry.storedAs, "beta") && isStable[path.Dir(entry.storedAs)+entry.Kind] {
			group, _, _ := strings.Cut(path.Dir(entry.storedAs), ".")
			kind := "api." + group + "." + path.Base(entry.storedAs) + "." + entry.Kind
			kinds = append(kinds, kind, kind+"List")
		}
	}
	return kinds
}
