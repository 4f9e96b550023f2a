package main

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	// Between two observations of a pod.
	interval = 2 * time.Second
	// How long the stock kubelet's result must stand still to be recorded.
	stillness = 12 * time.Second
)

// Judge records the stock kubelet's answers, or compares Keelson's with them.
type Judge struct {
	// How long a differing result may stand still before it counts.
	patience time.Duration
	known    Patterns

	mutex sync.Mutex
	facts int
	// How often each pattern of differences.txt excused a fact.
	excused map[string]int
	// The steps in which each other difference was seen.
	failures map[string][]string
}

// watch observes until isDone accepts an observation, which has not changed for the given time, or until the timeout.
func watch(observe func() Observation, isDone func(o Observation, still time.Duration) bool) (Observation, bool) {
	began := time.Now()
	last, changed := "", began
	for {
		time.Sleep(interval)
		o := observe()
		if text := o.String(); text != last {
			last, changed = text, time.Now()
		}
		if done := isDone(o, time.Since(changed)); done || time.Since(began) > timeout {
			return o, done
		}
	}
}

// isStarting says whether a pod is Pending for no reason but a slow machine.
func isStarting(o Observation) bool {
	return o["pod"]["status.phase"] == "Pending" && !strings.Contains(o.String(), "event Warning")
}

func record(step Step, observe func() Observation) Observation {
	until := regexp.MustCompile(step.Until)
	o, isSettled := watch(observe, func(o Observation, still time.Duration) bool {
		return still >= stillness && until.MatchString(o.String()) && (step.Until != "" || !isStarting(o))
	})
	if !isSettled {
		panic(fmt.Sprintf("no lasting result that matches %q:\n%s", step.Until, o))
	}
	return o
}

// compare waits until two observations in a row agree with the stock one, and notes the differences otherwise.
func (j *Judge) compare(title string, stock Observation, isSameMachine bool, observe func() Observation) {
	ours, _ := watch(observe, func(o Observation, still time.Duration) bool {
		for _, line := range differences(stock, o, isSameMachine) {
			if j.known.find(title+" "+line) == nil {
				return still >= j.patience
			}
		}
		return still >= interval
	})
	for _, line := range differences(stock, ours, isSameMachine) {
		if pattern := j.known.find(title + " " + line); pattern != nil {
			j.locked(func() { j.excused[pattern.String()]++ })
		} else {
			j.fail(title, line)
		}
	}
	j.locked(func() { j.facts += len(differences(stock, nil, isSameMachine)) })
}

func (j *Judge) locked(change func()) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	change()
}

func (j *Judge) fail(title, line string) {
	j.locked(func() { j.failures[line] = append(j.failures[line], title) })
}

// report prints each difference once, and returns whether all are known.
func (j *Judge) report(cases int) bool {
	known, byTitles := 0, map[string][]string{}
	for _, pattern := range keys(j.excused) {
		fmt.Printf("known %4d  %s\n", j.excused[pattern], pattern)
		known += j.excused[pattern]
	}
	for _, line := range keys(j.failures) {
		titles := j.failures[line]
		heading := fmt.Sprintf("%s (%d in all)", strings.Join(titles[:min(len(titles), 4)], " "), len(titles))
		byTitles[heading] = append(byTitles[heading], line)
	}
	for _, heading := range keys(byTitles) {
		fmt.Printf("%s\n  %s\n", heading, strings.Join(byTitles[heading], "\n  "))
	}
	fmt.Printf("%d pods, %d facts compared, %d known differences, %d others\n", cases, j.facts, known, len(j.failures))
	return len(j.failures) == 0
}
