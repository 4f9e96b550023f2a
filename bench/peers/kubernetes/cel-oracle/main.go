// Command cel-oracle evaluates expressions with the CEL environment of Kubernetes and with Keelson's, and prints those
// whose type, value, cost or failure differs. machinery/cel/compare builds and runs it.
//
// Usage: cel-oracle EVALUATOR CEL-SPEC-FOLDER GENERATED-COUNT
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/apiserver/pkg/cel/library"
)

// answer is a line of output of machinery/cel/examples/evaluate.rs.
type answer struct {
	Issues, Error, Type, Value string
	Actual                     uint64
}

// summary leaves out the wording of errors, and the estimated cost, which depends on a schema.
// machinery/cel/tests/expressions.txt holds both.
func (a answer) summary() string {
	switch {
	case a.Issues != "":
		return "does not compile"
	case a.Error != "":
		return a.Type + " fails"
	}
	return fmt.Sprintf("%s = %s, cost %d", a.Type, a.Value, a.Actual)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func show(value ref.Val) string {
	var parts []string
	switch v := value.(type) {
	case types.Null:
		return "null"
	case types.Uint:
		return fmt.Sprintf("%du", v)
	case types.Double:
		return fmt.Sprintf("%vd", float64(v))
	case types.String:
		return strconv.Quote(string(v))
	case *types.Optional:
		if v.HasValue() {
			return "some(" + show(v.GetValue()) + ")"
		}
		return "none"
	case traits.Mapper:
		for it := v.Iterator(); it.HasNext() == types.True; {
			key := it.Next()
			parts = append(parts, show(key)+": "+show(v.Get(key)))
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, ", ") + "}"
	case traits.Lister:
		for it := v.Iterator(); it.HasNext() == types.True; {
			parts = append(parts, show(it.Next()))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}
	return fmt.Sprint(value.Value())
}

func evaluate(env *cel.Env, expression string) answer {
	ast, issues := env.Compile(expression)
	if issues.Err() != nil {
		return answer{Issues: issues.String()}
	}
	kind, costs := cel.FormatCELType(ast.OutputType()), &library.CostEstimator{}
	program, err := env.Program(ast, cel.CostTracking(costs))
	if err != nil {
		return answer{Type: kind, Error: err.Error()}
	}
	value, details, err := program.Eval(cel.NoVars())
	if err != nil {
		return answer{Type: kind, Error: err.Error()}
	}
	return answer{Type: kind, Value: show(value), Actual: *details.ActualCost()}
}

// compare returns the number of differences.
func compare(evaluator, title string, expressions []string) (differences int) {
	var input bytes.Buffer
	for _, e := range expressions {
		fmt.Fprintf(&input, "{\"schema\":{\"type\":\"object\"},\"self\":{},\"expr\":%s}\n", must(json.Marshal(e)))
	}
	command := exec.Command(evaluator)
	command.Stdin, command.Stderr = &input, os.Stderr
	output := json.NewDecoder(bytes.NewReader(must(command.Output())))
	env := environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion()).StoredExpressionsEnv()
	compiled := 0
	for _, e := range expressions {
		var ours answer
		must(0, output.Decode(&ours))
		theirs := evaluate(env, e)
		if theirs.Issues == "" {
			compiled++
		}
		if ours.summary() != theirs.summary() {
			differences++
			fmt.Printf("%s\n  Keelson: %s\n  Go:      %s\n", e, ours.summary(), theirs.summary())
		}
	}
	fmt.Printf("%s: %d expressions, %d compile, %d differ\n", title, len(expressions), compiled, differences)
	return differences
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: cel-oracle EVALUATOR CEL-SPEC-FOLDER GENERATED-COUNT")
	}
	differences := compare(os.Args[1], "cel-spec", specExpressions(os.Args[2]))
	differences += compare(os.Args[1], "generated", generatedExpressions(must(strconv.Atoi(os.Args[3]))))
	os.Exit(min(differences, 1))
}
