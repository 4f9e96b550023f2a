// Runs pods on the machine's kubelet, and records what becomes of them or compares it with the record. `run` starts it.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

var (
	isRecording = flag.Bool("record", false, "store the answers of the stock kubelet")
	isQuick     = flag.Bool("quick", false, "only the cases that are marked quick")
	only        = flag.String("only", "", "only the cases whose names match this regular expression")
	manifests   = flag.String("manifests", "", "take the pod templates of this directory's manifests as the cases")
	answersDir  = flag.String("answers", "stock", "the directory of the stock kubelet's answers")
	parallel    = flag.Int("parallel", 16, "pods at a time")
	patience    = flag.Duration("patience", 90*time.Second, "how long a differing result may stand still before it counts")

	kubeconfig   = flag.String("kubeconfig", "", "set by run")
	socket       = flag.String("socket", "", "set by run")
	probe        = flag.String("probe", "", "set by run")
	stopKubelet  = flag.String("stop", "", "set by run")
	startKubelet = flag.String("start", "", "set by run")
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func allCases() []*Case {
	if *manifests != "" {
		return readTemplates(*manifests)
	}
	cases := readCases()
	if unset := unsetFields(cases); len(unset) > 0 {
		log.Fatalf("no case sets %v: add one, or give the reason in unset-fields.txt", unset)
	}
	return cases
}

func main() {
	flag.Parse()
	all, wanted := allCases(), regexp.MustCompile(*only)
	cases := slices.DeleteFunc(slices.Clone(all), func(c *Case) bool { return *isQuick && !c.Quick || !wanted.MatchString(c.name) })
	if len(cases) == 0 {
		log.Fatal("no case is selected")
	}
	serveRegistry(*probe)
	node := connect(*kubeconfig, *socket)
	machine := node.machine()
	judge := &Judge{patience: *patience, known: readPatterns("differences.txt"), excused: map[string]int{}, failures: map[string][]string{}}

	path := func(file string) string { return filepath.Join(*answersDir, file+".txt") }
	stored, recordedOn := map[string]Answers{}, map[string]string{}
	for _, c := range cases {
		if stored[c.file] == nil {
			stored[c.file], recordedOn[c.file] = readAnswers(path(c.file))
			if recordedOn[c.file] != machine && !*isRecording {
				fmt.Printf("%s is not from %q: the facts that depend on the machine are left out\n", path(c.file), machine)
			}
		}
	}

	playAll(cases, func(c *Case, outage *Outage) {
		defer func() {
			if failure := recover(); failure != nil {
				judge.fail(c.name, fmt.Sprint(failure))
			}
		}()
		var recorded []Observation
		node.play(c, outage, func(index int, step Step, observe func() Observation) {
			if *isRecording {
				recorded = append(recorded, record(step, observe))
			} else if stock := stored[c.file][c.name]; len(stock) == 1+len(c.Steps) {
				judge.compare(fmt.Sprint(c.name, "/", index), stock[index], recordedOn[c.file] == machine, observe)
			} else {
				panic("the stock kubelet's answers are missing: use --record")
			}
		})
		if *isRecording {
			judge.locked(func() { stored[c.file][c.name] = recorded })
		}
	})

	if *isRecording {
		for file, answers := range stored {
			for name := range answers {
				if !slices.ContainsFunc(all, func(c *Case) bool { return c.name == name }) {
					delete(answers, name)
				}
			}
			writeAnswers(path(file), machine, answers)
		}
	}
	if !judge.report(len(cases)) {
		os.Exit(1)
	}
}

// playAll plays the cases that leave the kubelet running, and then the others together.
func playAll(cases []*Case, play func(*Case, *Outage)) {
	var restarting []*Case
	var group errgroup.Group
	group.SetLimit(*parallel)
	for _, c := range cases {
		if c.restarts() {
			restarting = append(restarting, c)
		} else {
			group.Go(func() error { play(c, nil); return nil })
		}
	}
	check(group.Wait())
	group.SetLimit(-1)
	outage := newOutage(len(restarting), *stopKubelet, *startKubelet)
	for _, c := range restarting {
		group.Go(func() error { play(c, outage); return nil })
	}
	check(group.Wait())
}
