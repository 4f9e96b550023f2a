package main

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// Where a case's $HOST directory lies.
const hostRoot = "/var/lib/cases/"

// Case is a pod and what happens to it. It has a namespace of its own, with the objects of `fixtures`. In its text, $NS
// stands for that namespace and $HOST for an empty directory on the node.
type Case struct {
	// The first step's actions precede the pod.
	Step
	// Whether it is among the few that every test run plays.
	Quick    bool
	Metadata meta.ObjectMeta
	// The first container, whose name is "c". A container without an image gets the probe's.
	C     core.Container
	Spec  core.PodSpec
	Steps []Step

	name, file string
}

// Step is some actions, in the order of the fields, and then one observation.
type Step struct {
	// A script to run on the node.
	Host string
	// Objects to create. Their apiVersion is v1 unless they name one.
	Create []object
	// RESOURCE/NAME to delete. The pod is pods/p.
	Delete string
	// Strategic merge patches, by RESOURCE/NAME[/SUBRESOURCE].
	Patch map[string]object
	// Whether the kubelet is killed here, and started again after Runtime.
	Restart bool
	// A script to run in the container "c".
	Exec string
	// A call to the runtime: {stop,remove}-{container,sandbox}.
	Runtime string

	// A script for the container "c", whose output is observed.
	Look string
	// Queries for the log of "c", whose responses are observed.
	Logs []string
	// A regular expression that the stock kubelet's observation must match before it is recorded.
	Until string
}

const fixtures = `
- {kind: ConfigMap, metadata: {name: conf}, data: {a: one, b.conf: "two\n"}}
- {kind: Secret, metadata: {name: secret}, stringData: {user: ann, password: pass1}}`

func (c *Case) namespace() string { return "case-" + c.name }

func (c *Case) restarts() bool {
	return slices.ContainsFunc(c.Steps, func(step Step) bool { return step.Restart })
}

func (c *Case) pod() *core.Pod {
	pod := (&core.Pod{ObjectMeta: c.Metadata, Spec: c.Spec}).DeepCopy()
	pod.Name, pod.Spec.NodeName = cmp.Or(pod.Name, "p"), nodeName
	// It keeps the last status of a deleted pod readable.
	pod.Finalizers = []string{"example.com/observed"}
	pod.Spec.Containers = append([]core.Container{c.C}, pod.Spec.Containers...)
	for _, container := range containers(&pod.Spec) {
		container.Name = cmp.Or(container.Name, "c")
		container.Image = cmp.Or(container.Image, registryHost+"/probe:1")
	}
	return pod
}

func containers(spec *core.PodSpec) (all []*core.Container) {
	for _, list := range [][]core.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	return all
}

// readCases reads cases/*.yaml. A name that begins with a dot only holds anchors.
func readCases() (cases []*Case) {
	for _, path := range must(filepath.Glob("cases/*.yaml")) {
		var file object
		check(yaml.Unmarshal(must(os.ReadFile(path)), &file))
		for _, name := range slices.Sorted(maps.Keys(file)) {
			if strings.HasPrefix(name, ".") {
				continue
			}
			c := &Case{file: strings.TrimSuffix(filepath.Base(path), ".yaml")}
			c.name = c.file + "-" + name
			text := bytes.ReplaceAll(must(yaml.Marshal(file[name])), []byte("$NS"), []byte(c.namespace()))
			text = bytes.ReplaceAll(text, []byte("$HOST"), []byte(hostRoot+c.namespace()))
			if err := yaml.UnmarshalStrict(text, c); err != nil {
				panic(fmt.Errorf("%s: %w", c.name, err))
			}
			var objects []object
			check(yaml.Unmarshal([]byte(fixtures), &objects))
			c.Create = append(objects, c.Create...)
			cases = append(cases, c)
		}
	}
	return cases
}
