package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// The value of a fact that is not there.
const absent = "(none)"

// Facts describe a pod or a container. Keys that begin with "machine " depend on the machine's size, kernel or runtime.
type Facts map[string]string

// Observation has the facts of "pod" and of each "container NAME".
type Observation map[string]Facts

// Answers has the observation after each step of each case.
type Answers map[string][]Observation

func keys[M ~map[string]V, V any](all ...M) []string {
	var names []string
	for _, m := range all {
		names = slices.AppendSeq(names, maps.Keys(m))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// String lists the facts as lines of "SUBJECT: KEY = VALUE".
func (o Observation) String() string {
	var text strings.Builder
	for _, subject := range keys(o) {
		for _, key := range keys(o[subject]) {
			fmt.Fprintf(&text, "%s: %s = %s\n", subject, key, o[subject][key])
		}
	}
	return text.String()
}

// differences returns lines of "SUBJECT: KEY: STOCK => OURS".
func differences(stock, ours Observation, isSameMachine bool) (lines []string) {
	for _, subject := range keys(stock, ours) {
		for _, key := range keys(stock[subject], ours[subject]) {
			want, got := cmp.Or(stock[subject][key], absent), cmp.Or(ours[subject][key], absent)
			if want != got && (isSameMachine || !strings.HasPrefix(key, "machine ")) {
				lines = append(lines, fmt.Sprintf("%s: %s: %s => %s", subject, key, want, got))
			}
		}
	}
	return lines
}

// delta returns the lines that turn one set of facts into another.
func delta(from, to Facts) (lines []string) {
	for _, key := range keys(from, to) {
		if from[key] != to[key] {
			lines = append(lines, "  "+key+" = "+cmp.Or(to[key], absent)+"\n")
		}
	}
	return lines
}

// writeAnswers stores each subject as "CASE/STEP/SUBJECT like EARLIER", with the facts in which it differs from that one.
func writeAnswers(path, machine string, answers Answers) {
	var text strings.Builder
	text.WriteString("# Recorded by `run --record` on: " + machine + "\n")
	written := Observation{}
	for _, name := range keys(answers) {
		for step, observation := range answers[name] {
			for _, subject := range keys(observation) {
				title := fmt.Sprintf("%s/%d/%s", name, step, subject)
				like, lines := "", delta(nil, observation[subject])
				for _, earlier := range keys(written) {
					if shorter := delta(written[earlier], observation[subject]); len(shorter) < len(lines) {
						like, lines = " like "+earlier, shorter
					}
				}
				written[title] = observation[subject]
				text.WriteString(title + like + "\n" + strings.Join(lines, ""))
			}
		}
	}
	check(os.WriteFile(path, []byte(text.String()), 0o644))
}

// readAnswers reads what writeAnswers wrote. A missing file has no answers.
func readAnswers(path string) (answers Answers, machine string) {
	answers = Answers{}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return answers, ""
	}
	check(err)
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	_, machine, _ = strings.Cut(lines[0], ": ")
	read, facts := Observation{}, Facts{}
	for _, line := range lines[1:] {
		if fact, isFact := strings.CutPrefix(line, "  "); isFact {
			key, value, _ := strings.Cut(fact, " = ")
			if facts[key] = value; value == absent {
				delete(facts, key)
			}
			continue
		}
		title, like, _ := strings.Cut(line, " like ")
		facts = Facts{}
		maps.Copy(facts, read[like])
		read[title] = facts
		parts := strings.Split(title, "/")
		steps := answers[parts[0]]
		if parts[1] == fmt.Sprint(len(steps)) {
			steps = append(steps, Observation{})
		}
		steps[len(steps)-1][parts[2]] = facts
		answers[parts[0]] = steps
	}
	return answers, machine
}

// Patterns are the regular expressions of a file, in which comments give their reasons.
type Patterns []*regexp.Regexp

func readPatterns(path string) (patterns Patterns) {
	for line := range strings.SplitSeq(string(must(os.ReadFile(path))), "\n") {
		if line != "" && !strings.HasPrefix(line, "#") {
			patterns = append(patterns, regexp.MustCompile(line))
		}
	}
	return patterns
}

func (p Patterns) find(text string) *regexp.Regexp {
	for _, pattern := range p {
		if pattern.MatchString(text) {
			return pattern
		}
	}
	return nil
}
