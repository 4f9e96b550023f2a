package main

import (
	"go/ast"
	"slices"
	"strconv"
	"strings"
)

// gateTables are the packages whose gates the five components register.
var gateTables = []string{
	"kubernetes/pkg/features",
	"client-go/features",
	"component-base/logs/api/v1",
	"component-base/metrics/features",
	"component-base/zpages/features",
}

func extractGates(source *release) []fact {
	dependencies := map[string][]string{}
	file, rows := source.load(gateTables[0]).literal("defaultKubernetesFeatureGateDependencies")
	for _, row := range rows {
		pair := row.(*ast.KeyValueExpr)
		gate := file.mustText(pair.Key)
		for _, needed := range pair.Value.(*ast.CompositeLit).Elts {
			dependencies[gate] = append(dependencies[gate], file.mustText(needed))
		}
		slices.Sort(dependencies[gate])
	}
	var facts []fact
	for _, packagePath := range gateTables {
		for _, file := range source.load(packagePath).files {
			for node := range ast.Preorder(file.File) {
				for _, row := range gateRows(node) {
					gate := describeGate(file, row.(*ast.KeyValueExpr))
					gate.set("needs", dependencies[gate.name]...)
					facts = append(facts, gate)
				}
			}
		}
	}
	return sorted(facts)
}

// gateRows returns the rows of a node that is a map from gates to their stages.
func gateRows(node ast.Node) []ast.Expr {
	if literal, isLiteral := node.(*ast.CompositeLit); isLiteral {
		if table, isMap := literal.Type.(*ast.MapType); isMap && lastName(table.Value) == "VersionedSpecs" {
			return literal.Elts
		}
	}
	return nil
}

// describeGate returns the last stage of a gate that applies to the file's release without further flags.
func describeGate(file *goFile, row *ast.KeyValueExpr) fact {
	minor := file.owner.release.minor
	minorOf := func(version ast.Expr) int {
		if version == nil {
			return 0
		}
		return must(strconv.Atoi(strings.Split(file.mustText(version), ".")[1]))
	}
	var current map[string]ast.Expr
	for _, element := range row.Value.(*ast.CompositeLit).Elts {
		stage := map[string]ast.Expr{}
		for _, member := range element.(*ast.CompositeLit).Elts {
			pair := member.(*ast.KeyValueExpr)
			stage[lastName(pair.Key)] = pair.Value
		}
		// By default, a release stays compatible with the one before it.
		if minorOf(stage["Version"]) <= minor && minorOf(stage["MinCompatibilityVersion"]) < minor {
			current = stage
		}
	}
	gate := fact{name: file.mustText(row.Key)}
	gate.mark("on", lastName(current["Default"]) == "true")
	gate.mark("locked", lastName(current["LockToDefault"]) == "true")
	gate.set("stage", strings.ToLower(lastName(current["PreRelease"])))
	return gate
}
