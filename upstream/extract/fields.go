package main

import (
	"go/ast"
	"maps"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const definitionsPackage = "apiextensions-apiserver/pkg/apis/apiextensions/v1"

// machineryPackages have the API's types that are not in the module k8s.io/api.
var machineryPackages = []string{
	definitionsPackage,
	"apimachinery/pkg/api/resource",
	"apimachinery/pkg/apis/meta/v1",
	"apimachinery/pkg/runtime",
	"apimachinery/pkg/util/intstr",
	"kube-aggregator/pkg/apis/apiregistration/v1",
}

// extractFields describes all stable types, and the given beta kinds with the types that those hold.
func extractFields(source *release, betaKinds []string) []fact {
	packages := slices.Clone(machineryPackages)
	for _, file := range source.glob("api/*/v*/generated.proto") {
		packages = append(packages, path.Dir(file))
	}
	messages := map[string]*message{}
	pending := slices.Clone(betaKinds)
	for _, packagePath := range packages {
		for _, found := range readMessages(source, packagePath) {
			name := fullName(packagePath, found.name)
			messages[name] = found
			if stableVersion.MatchString(packagePath) || slices.Contains(machineryPackages, packagePath) {
				pending = append(pending, name)
			}
		}
	}
	wanted := map[string]bool{}
	for ; len(pending) > 0; pending = pending[1:] {
		if name := pending[0]; messages[name] != nil && !wanted[name] {
			wanted[name] = true
			for _, field := range messages[name].fields {
				pending = append(pending, field.valueType)
			}
		}
	}
	var facts []fact
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		facts = append(facts, describeMessage(source, name, messages[name])...)
	}
	return facts
}

// structTag returns the comma-separated parts of a field's tag. There is at least one.
func structTag(field *ast.Field, key string) []string {
	if field.Tag == nil {
		return []string{""}
	}
	return strings.Split(reflect.StructTag(must(strconv.Unquote(field.Tag.Value))).Get(key), ",")
}

func describeMessage(source *release, name string, described *message) []fact {
	declaration := source.load(described.packagePath).types[described.name]
	if underlying, isDerived := declaration.file.namedType(declaration.Type); isDerived {
		declaration = underlying
	}
	head := fact{name: name}
	head.set("map", append(described.marks["structType"], described.marks["mapType"]...)...)
	byTag := map[string]*ast.Field{}
	if structure, isStruct := declaration.Type.(*ast.StructType); isStruct {
		for _, field := range structure.Fields.List {
			if tag := structTag(field, "protobuf"); len(tag) > 1 {
				byTag[tag[1]] = field
			} else {
				head.mark("typemeta", lastName(field.Type) == "TypeMeta")
			}
		}
	}
	facts := []fact{head}
	for _, field := range described.fields {
		facts = append(facts, describeField(name, field, declaration.file, byTag[field.tag]))
	}
	return facts
}

// describeField joins what protobuf and Go say. Types that encode themselves, such as Time, have no goField.
func describeField(typeName string, field messageField, file *goFile, goField *ast.Field) fact {
	if goField == nil {
		goField = &ast.Field{Names: []*ast.Ident{ast.NewIdent(field.name)}}
	}
	json := structTag(goField, "json")
	isInlined := json[0] == "" && len(goField.Names) == 0 && strings.Contains(field.valueType, ".")
	if json[0] == "" || json[0] == "-" {
		json = []string{field.name, "omitempty"}
	}
	goType := goField.Type
	pointer, isPointer := goType.(*ast.StarExpr)
	if isPointer {
		goType = pointer.X
	}
	omitsEmpty := slices.Contains(json[1:], "omitempty")

	described := fact{name: typeName + "/" + json[0]}
	described.set("tag", field.tag)
	described.set("type", field.valueType)
	described.set("shape", field.shape)
	described.mark("inline", isInlined)
	described.mark("pointer", isPointer)
	described.mark("omitempty", omitsEmpty)
	described.mark("omitzero", slices.Contains(json[1:], "omitzero"))
	described.mark("required", field.marks["optional"] == nil && (field.marks["required"] != nil || !omitsEmpty))
	if shown, isNamed := showType(file, goType); isNamed {
		described.set("go", shown)
	}
	described.set("list", field.marks["listType"]...)
	described.set("keys", field.marks["listMapKey"]...)
	described.set("map", append(field.marks["mapType"], field.marks["structType"]...)...)
	described.set("merge", field.marks["patchMergeKey"]...)
	described.set("patch", field.marks["patchStrategy"]...)
	for _, value := range field.marks["default"] {
		if constant, isReference := strings.CutPrefix(value, "ref("); isReference {
			value = strconv.Quote(file.mustText(ast.NewIdent(strings.TrimSuffix(constant, ")"))))
		}
		described.set("default", value)
	}
	described.set("enum", enumValues(file, goType)...)
	described.set("gate", field.marks["featureGate"]...)
	return described
}

// showType returns a type as Go's errors print it, and whether it has a name that protobuf does not show.
func showType(file *goFile, goType ast.Expr) (string, bool) {
	switch goType := goType.(type) {
	case *ast.ArrayType:
		item, isNamed := showType(file, goType.Elt)
		return "[]" + item, isNamed
	case *ast.MapType:
		key, isKeyNamed := showType(file, goType.Key)
		value, isValueNamed := showType(file, goType.Value)
		return "map[" + key + "]" + value, isKeyNamed || isValueNamed
	}
	declaration, isDeclared := file.namedType(goType)
	if !isDeclared {
		return lastName(goType), false
	}
	_, isStruct := declaration.Type.(*ast.StructType)
	return declaration.file.Name.Name + "." + declaration.Name.Name, !isStruct
}

// enumValues returns the constants of a type, or of its items, if that is marked as an enumeration.
func enumValues(file *goFile, goType ast.Expr) []string {
	switch goType := goType.(type) {
	case *ast.ArrayType:
		return enumValues(file, goType.Elt)
	case *ast.MapType:
		return enumValues(file, goType.Value)
	}
	declaration, isDeclared := file.namedType(goType)
	lines := strings.Split(declaration.comment, "\n")
	if !isDeclared || !(slices.Contains(lines, "+enum") || slices.Contains(lines, "+k8s:enum")) {
		return nil
	}
	var values []string
	for _, constant := range declaration.file.owner.values {
		if constant.typeName == declaration.Name.Name {
			values = append(values, strings.ReplaceAll(constant.file.mustText(constant.value), " ", "%20"))
		}
	}
	slices.Sort(values)
	return slices.Compact(values)
}
