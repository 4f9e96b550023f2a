package main

import (
	"go/ast"
	"log"
	"regexp"
	"strconv"

	"go.yaml.in/yaml/v3"
)

func extractAdmissionPlugins(source *release) []fact {
	file, plugins := source.load("kubernetes/pkg/kubeapiserver/options").literal("AllOrderedPlugins")
	isOn := map[string]bool{}
	for node := range ast.Preorder(file.File) {
		if assignment, isAssignment := node.(*ast.AssignStmt); isAssignment && lastName(assignment.Lhs[0]) == "defaultOnPlugins" {
			for _, plugin := range assignment.Rhs[0].(*ast.CallExpr).Args {
				isOn[file.mustText(plugin)] = true
			}
		}
	}
	if len(isOn) == 0 {
		log.Fatalf("found no default admission plugins in %s: upstream has moved them", source.version)
	}
	var facts []fact
	for _, expression := range plugins {
		plugin := fact{name: file.mustText(expression)}
		plugin.mark("on", isOn[plugin.name])
		facts = append(facts, plugin)
	}
	return facts
}

// stringConstants returns the values of a package that only declares names.
func stringConstants(names *goPackage) []fact {
	var facts []fact
	for _, constant := range names.values {
		facts = append(facts, fact{name: constant.file.mustText(constant.value)})
	}
	return sorted(facts)
}

func extractControllers(source *release) []fact {
	return stringConstants(source.load("kubernetes/cmd/kube-controller-manager/names"))
}

func extractSchedulerPlugins(source *release) []fact {
	return stringConstants(source.load("kubernetes/pkg/scheduler/framework/plugins/names"))
}

func extractRuntimeCalls(source *release) []fact {
	var facts []fact
	definition := string(source.read("cri-api/pkg/apis/runtime/v1/api.proto"))
	for _, call := range regexp.MustCompile(`(?m)^\s*rpc\s+(\w+)`).FindAllStringSubmatch(definition, -1) {
		facts = append(facts, fact{name: call[1]})
	}
	return sorted(facts)
}

// extractConformance counts specs, because their names are sentences.
func extractConformance(source *release) []fact {
	var specs []struct{ File string }
	must(source, yaml.Unmarshal(source.read("kubernetes/test/conformance/testdata/conformance.yaml"), &specs))
	counts := map[string]int{}
	for _, spec := range specs {
		counts[spec.File]++
		counts["all"]++
	}
	var facts []fact
	for file, count := range counts {
		facts = append(facts, fact{file, []string{"specs=" + strconv.Itoa(count)}})
	}
	manifest := string(source.read("kubernetes/test/utils/image/manifest.go"))
	images := regexp.MustCompile(`configs\[(\w+)\] = Config\{[\w.]+, "([^"]+)", "([^"]+)"\}`)
	for _, image := range images.FindAllStringSubmatch(manifest, -1) {
		facts = append(facts, fact{"image/" + image[1], []string{"name=" + image[2] + ":" + image[3]}})
	}
	return sorted(facts)
}
