package main

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	core "k8s.io/api/core/v1"
)

// Of a longer value, the ends and a hash are kept.
const maxValueBytes = 700

// What differs between two runs of one kubelet. A pattern is tried only on texts that have its hint, for speed.
var masks = []struct {
	hint        string
	pattern     *regexp.Regexp
	replacement string
}{
	{"", regexp.MustCompile(`[0-9a-f]{64}`), "ID"},
	{"kube-api-access-", regexp.MustCompile(`kube-api-access-\w{5}`), "kube-api-access"},
	{"..2", regexp.MustCompile(`\.\.2\d{3}_[\d_]+\.\d+`), "..TIME"},
	{"T", regexp.MustCompile(`2\d{3}-\d\d-\d\dT[\d:.]+(Z|\+00:00)`), "TIME"},
	{"10.244.", regexp.MustCompile(`10\.244\.\d+\.\d+`), "POD-IP"},
	{"ulled", regexp.MustCompile(`in \S+ \(\S+ including waiting\). Image size: \d+`), "in TIME. Image size: N"},
	{"back-off", regexp.MustCompile(`back-off \w+ `), "back-off TIME "},
	{"used: ", regexp.MustCompile(`used: \d+, capacity: \d+`), "used: N, capacity: N"},
}

// Facts that depend on the machine, though the probe or the runtime does not say so.
var machineKey = regexp.MustCompile(`^env NODE_|^cri\..*(oom_score_adj|swap|unified|hugepage_limits|masked_paths|apparmor)`)

// normalizer turns what was observed into single lines that are the same in every run.
type normalizer struct{ names *strings.Replacer }

func newNormalizer(pod *core.Pod, node core.NodeStatus) normalizer {
	return normalizer{strings.NewReplacer(string(pod.UID), "UID", pod.Namespace, "NS", node.Addresses[0].Address, "HOST-IP")}
}

func (n normalizer) value(text string) string {
	text = n.names.Replace(text)
	for _, mask := range masks {
		if strings.Contains(text, mask.hint) {
			text = mask.pattern.ReplaceAllString(text, mask.replacement)
		}
	}
	if len(text) > maxValueBytes {
		text = fmt.Sprintf("%s (%d bytes, %.4x) %s", text[:60], len(text), sha256.Sum256([]byte(text)), text[len(text)-60:])
	}
	quoted := strings.ReplaceAll(strconv.Quote(text), `\"`, `"`)
	if text == "" || strings.TrimSpace(text) != text {
		return quoted
	}
	return quoted[1 : len(quoted)-1]
}

func (n normalizer) facts(raw Facts) Facts {
	facts := Facts{}
	for key, value := range raw {
		if machineKey.MatchString(key) {
			key = "machine " + key
		}
		facts[n.value(key)] = n.value(value)
	}
	return facts
}
