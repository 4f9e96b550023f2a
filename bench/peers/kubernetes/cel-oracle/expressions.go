package main

import (
	"log"
	"math/rand"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

var exprField = regexp.MustCompile(`\bexpr:((?:\s*(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'))+)`)

// specExpressions reads the expressions of the conformance data of google/cel-spec, except those about protobuf
// messages, which Keelson's CEL does not have.
func specExpressions(module string) (all []string) {
	for _, file := range must(filepath.Glob(filepath.Join(module, "tests/simple/testdata/*.textproto"))) {
		for _, match := range exprField.FindAllSubmatch(must(os.ReadFile(file)), -1) {
			var text wrapperspb.StringValue
			must(0, prototext.Unmarshal(append([]byte("value:"), match[1]...), &text))
			if !strings.Contains(text.Value, "google.protobuf.") && !strings.Contains(text.Value, "TestAllTypes") {
				all = append(all, text.Value)
			}
		}
	}
	if len(all) == 0 {
		log.Fatalf("%s has no conformance data", module)
	}
	return all
}

// grammar has, for each type, its literals and the forms that produce it, separated by " ; ". $X is a part of type X.
var grammar = map[string][2]string{
	"$B": {"true ; false", "($B && $B) ; ($B || $B) ; (!$B) ; ($I < $I) ; ($D >= $I) ; ($S == $S) ; ($I in $L) ; " +
		"$S.startsWith($S) ; $S.contains($S) ; $S.matches('^a.*') ; $L.all(x, x > $I) ; $L.exists(x, x == $I) ; " +
		"$L.isSorted() ; sets.contains($L, $L) ; isQuantity($S) ; isIP($S) ; isURL($S) ; ($L == $L)"},
	"$I": {"0 ; 1 ; 2 ; (-7) ; 9223372036854775807", "($I + $I) ; ($I - $I) ; ($I * $I) ; ($I / $I) ; ($I % $I) ; " +
		"size($S) ; size($L) ; int($D) ; int($S) ; $L[$I] ; $L.sum() ; $L.max() ; $S.indexOf($S) ; ($B ? $I : $I) ; " +
		"{$S: $I}[?$S].orValue($I) ; quantity($S).asInteger() ; duration($S).getSeconds()"},
	"$D": {"0.0 ; 1.5 ; (-2.25) ; 1e100", "($D + $D) ; ($D * $D) ; ($D / $D) ; double($I) ; double($S)"},
	"$S": {"'' ; 'a' ; ' Ab,c ' ; 'äöü' ; '12' ; '5m' ; '192.0.2.1'", "($S + $S) ; string($I) ; string($D) ; " +
		"$S.lowerAscii() ; $S.trim() ; $S.substring($I) ; $S.replace($S, $S) ; $S.split($S).join($S) ; " +
		"$S.charAt($I) ; '%s-%d'.format([$S, $I]) ; $S.find('[a-z]+') ; ($B ? $S : $S)"},
	"$L": {"[1] ; [3, 1, 2] ; [0, 0]", "[$I, $I] ; ($L + $L) ; $L.map(x, x + $I) ; $L.filter(x, x != $I) ; " +
		"$L.sort() ; $L.distinct() ; $L.reverse() ; $L.slice($I, $I)"},
}

var part = regexp.MustCompile(`\$[BIDSL]`)

func expand(random *rand.Rand, kind string, depth int) string {
	forms := strings.Split(grammar[kind][min(depth, 1)], " ; ")
	return part.ReplaceAllStringFunc(forms[random.Intn(len(forms))], func(inner string) string {
		return expand(random, inner, random.Intn(depth))
	})
}

// generatedExpressions returns the same well-typed expressions in every run.
func generatedExpressions(count int) (all []string) {
	random, kinds := rand.New(rand.NewSource(1)), []string{"$B", "$I", "$D", "$S", "$L"}
	for i := range count {
		all = append(all, expand(random, kinds[i%len(kinds)], 4))
	}
	return all
}
