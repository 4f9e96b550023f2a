package main

import (
	"fmt"
	"log"
	"slices"
	"strings"
)

// A fact is what one release says about one named thing. No part of it has white space, so it cannot hold a sentence.
type fact struct {
	name       string
	attributes []string
}

// mark adds an attribute without a value, if the condition holds.
func (f *fact) mark(attribute string, condition bool) {
	if condition {
		f.attributes = append(f.attributes, attribute)
	}
}

// set adds an attribute, unless its value is empty.
func (f *fact) set(attribute string, values ...string) {
	value := strings.Join(values, ",")
	f.mark(attribute+"="+value, value != "")
}

func (f fact) String() string {
	line := strings.Join(append([]string{f.name}, f.attributes...), " ")
	if len(strings.Fields(line)) != len(f.attributes)+1 {
		log.Fatalf("a name or a value has white space: %q", line)
	}
	return line
}

// sorted orders facts by name, and keeps the first of each name.
func sorted(facts []fact) []fact {
	slices.SortStableFunc(facts, func(a, b fact) int { return strings.Compare(a.name, b.name) })
	return slices.CompactFunc(facts, func(a, b fact) bool { return a.name == b.name })
}

// mergeReleases returns one line for each run of minor versions in which a fact is the same. A run that reaches the
// newest release has no end, so a new release changes only the lines of what it has changed.
func mergeReleases(firstMinor int, byRelease [][]fact) string {
	var names []string
	lines := map[string][]string{}
	for index, facts := range byRelease {
		for position, current := range facts {
			if lines[current.name] == nil {
				lines[current.name] = make([]string, len(byRelease))
				place := 0
				if position > 0 {
					place = slices.Index(names, facts[position-1].name) + 1
				}
				names = slices.Insert(names, place, current.name)
			}
			lines[current.name][index] = current.String()
		}
	}
	var text strings.Builder
	for _, name := range names {
		history := lines[name]
		first := 0
		for last, line := range history {
			isNewest := last == len(history)-1
			if !isNewest && history[last+1] == line {
				continue
			}
			if line != "" && isNewest {
				fmt.Fprintf(&text, "1.%d+ %s\n", firstMinor+first, line)
			} else if line != "" {
				fmt.Fprintf(&text, "1.%d-1.%d %s\n", firstMinor+first, firstMinor+last, line)
			}
			first = last + 1
		}
	}
	return text.String()
}

// describeChanges returns a line for each fact that is new, changed or gone.
func describeChanges(before, after []fact) []string {
	remaining := map[string]fact{}
	for _, old := range before {
		remaining[old.name] = old
	}
	without := func(all, others []string) []string {
		return slices.DeleteFunc(slices.Clone(all), func(one string) bool { return slices.Contains(others, one) })
	}
	var lines []string
	for _, current := range after {
		old, existed := remaining[current.name]
		delete(remaining, current.name)
		if !existed {
			lines = append(lines, "new     "+current.String())
		} else if !slices.Equal(old.attributes, current.attributes) {
			lost := without(old.attributes, current.attributes)
			gained := without(current.attributes, old.attributes)
			lines = append(lines, fmt.Sprintf("changed %s %v -> %v", current.name, lost, gained))
		}
	}
	for _, old := range before {
		if _, isGone := remaining[old.name]; isGone {
			lines = append(lines, "gone    "+old.name)
		}
	}
	return lines
}
