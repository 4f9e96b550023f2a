package main

import (
	"go/ast"
	"log"
	"path"
	"regexp"
	"slices"
	"strings"
)

const serverOptions = "apiserver/pkg/server/options/"

var loggingFlagFiles = []string{"component-base/logs/api/v1/options.go"}
var serverFlagFiles = []string{serverOptions + "serving.go", "component-base/metrics/options.go", "component-base/compatibility/registry.go"}
var electedFlagFiles = []string{serverOptions + "auth*n.go", "component-base/config/options/*.go"}

// flagFiles are the files that define each component's flags.
var flagFiles = map[string][]string{
	"kube-apiserver": slices.Concat(loggingFlagFiles, serverFlagFiles, []string{
		"kubernetes/cmd/kube-apiserver/app/options/*.go",
		"kubernetes/pkg/controlplane/apiserver/options/*.go",
		"kubernetes/pkg/kubeapiserver/options/*.go",
		"kubernetes/plugin/pkg/admission/defaulttolerationseconds/*.go",
		serverOptions + "admission.go",
		serverOptions + "api_enablement.go",
		serverOptions + "audit.go",
		serverOptions + "authentication.go",
		serverOptions + "egress_selector.go",
		serverOptions + "etcd.go",
		serverOptions + "feature.go",
		serverOptions + "server_run_options.go",
		serverOptions + "tracing.go",
	}),
	"kube-controller-manager": slices.Concat(loggingFlagFiles, serverFlagFiles, electedFlagFiles, []string{
		"kubernetes/cmd/kube-controller-manager/app/options/*.go",
		"controller-manager/options/*.go",
		"controller-manager/pkg/leadermigration/options/*.go",
		"cloud-provider/options/kubecloudshared.go",
		"cloud-provider/options/cloudprovider.go",
	}),
	"kube-scheduler": slices.Concat(loggingFlagFiles, serverFlagFiles, electedFlagFiles, []string{
		"kubernetes/cmd/kube-scheduler/app/options/*.go",
	}),
	"kubelet":    slices.Concat(loggingFlagFiles, []string{"kubernetes/cmd/kubelet/app/options/options.go"}),
	"kube-proxy": slices.Concat(loggingFlagFiles, []string{"kubernetes/cmd/kube-proxy/app/*.go"}),
}

var flagDefinition = regexp.MustCompile(`^(\w*)VarP?$`)

func extractFlags(source *release) []fact {
	var facts []fact
	for component, patterns := range flagFiles {
		for _, pattern := range patterns {
			for _, name := range source.glob(pattern) {
				if file := source.load(path.Dir(name)).files[path.Base(name)]; file != nil {
					facts = append(facts, flagsOfFile(component, file)...)
				}
			}
		}
	}
	// The API server shares a file with these, but does not delegate its authentication.
	delegated := regexp.MustCompile(`^kube-apiserver/authentication-(kubeconfig|skip-lookup|tolerate-lookup-failure)$`)
	return sorted(slices.DeleteFunc(facts, func(flag fact) bool { return delegated.MatchString(flag.name) }))
}

func flagsOfFile(component string, file *goFile) []fact {
	var facts []fact
	for node := range ast.Preorder(file.File) {
		call, isCall := node.(*ast.CallExpr)
		if !isCall || len(call.Args) < 3 {
			continue
		}
		// Go's own package takes the name first.
		if function, isQualified := call.Fun.(*ast.SelectorExpr); isQualified && lastName(function.X) == "flag" {
			if name, isConstant := file.text(call.Args[0]); isConstant {
				facts = append(facts, fact{name: component + "/" + name})
			}
		}
		method := flagDefinition.FindStringSubmatch(lastName(call.Fun))
		// A wrapper passes on its parameter `name`, and defines no flag itself.
		if method == nil || lastName(call.Args[1]) == "name" {
			continue
		}
		for _, name := range flagNames(file, call.Args[1]) {
			flag := fact{name: component + "/" + strings.ReplaceAll(name, "_", "-")}
			flag.set("type", strings.ToLower(method[1]))
			facts = append(facts, flag)
		}
	}
	return facts
}

// flagNames evaluates the name of a flag. Each flag of an audit backend is defined once for both backends.
func flagNames(file *goFile, expression ast.Expr) []string {
	if call, isCall := expression.(*ast.CallExpr); isCall && lastName(call.Fun) == "Sprintf" {
		format := file.mustText(call.Args[0])
		if !strings.HasPrefix(format, "audit-%s") {
			log.Fatalf("%s: cannot tell which flags %q names", file.owner.path, format)
		}
		return []string{strings.Replace(format, "%s", "log", 1), strings.Replace(format, "%s", "webhook", 1)}
	}
	return []string{file.mustText(expression)}
}

func extractConfigurationKeys(source *release) []fact {
	kubelet := source.load("kubelet/config/v1beta1").types["KubeletConfiguration"]
	proxy := source.load("kube-proxy/config/v1alpha1").types["KubeProxyConfiguration"]
	return sorted(append(configurationKeys("kubelet/", kubelet), configurationKeys("kube-proxy/", proxy)...))
}

// configurationKeys returns the keys of a struct, and those of the structs of the same package in it.
func configurationKeys(prefix string, declaration typeDeclaration) []fact {
	structure, isStruct := declaration.Type.(*ast.StructType)
	if !isStruct {
		return nil
	}
	var facts []fact
	for _, field := range structure.Fields.List {
		key := structTag(field, "json")[0]
		goType := field.Type
		if pointer, isPointer := goType.(*ast.StarExpr); isPointer {
			goType = pointer.X
		}
		var nested []fact
		if inner, isDeclared := declaration.file.namedType(goType); isDeclared && inner.file.owner == declaration.file.owner {
			nested = configurationKeys(prefix+key+".", inner)
		}
		if key != "" && len(nested) == 0 {
			facts = append(facts, fact{name: prefix + key})
		}
		facts = append(facts, nested...)
	}
	return facts
}
