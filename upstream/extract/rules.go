package main

import (
	"go/scanner"
	"go/token"
	"os"
	"slices"
	"strings"
)

// ruleFiles hold behaviour that changes without a gate, and that no fact describes.
var ruleFiles = []string{
	"kubernetes/pkg/api/*/*.go",
	"kubernetes/pkg/apis/*/v[0-9]/defaults.go",
	"kubernetes/pkg/apis/*/v[0-9]/zz_generated.validations.go",
	"kubernetes/pkg/apis/*/validation/*.go",
	"kubernetes/pkg/printers/internalversion/printers.go",
	"kubernetes/pkg/registry/*/*/strategy.go",
	"kubernetes/pkg/scheduler/framework/plugins/*/*.go",
	"kubernetes/plugin/pkg/admission/*/admission.go",
	"kubernetes/plugin/pkg/auth/authorizer/node/*.go",
	"apiextensions-apiserver/pkg/apis/apiextensions/validation/*.go",
	"apiserver/pkg/apis/flowcontrol/bootstrap/*.go",
	"apiserver/pkg/cel/library/*.go",
	"pod-security-admission/policy/*.go",
}

// changedRules returns those files that are new, or differ in more than their comments.
func changedRules(before, after *release) []string {
	var changed []string
	for _, pattern := range ruleFiles {
		for _, name := range after.glob(pattern) {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			old, err := os.ReadFile(before.path(name))
			if err != nil || !slices.Equal(tokens(old), tokens(after.read(name))) {
				changed = append(changed, name)
			}
		}
	}
	return changed
}

func tokens(source []byte) []string {
	var reader scanner.Scanner
	reader.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	var all []string
	for {
		_, kind, text := reader.Scan()
		if kind == token.EOF {
			return all
		}
		all = append(all, kind.String()+text)
	}
}
